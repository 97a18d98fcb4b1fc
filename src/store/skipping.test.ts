import { expect, test } from 'vitest';
import { BatchEncoder, decodeBatch, encodeSkip, skipIn } from './encoding/batch.ts';
import { FORMAT_OF } from './entry-format.ts';
import { describeRequest, type LoggedRequest } from './skipping.ts';
import { StateMachine } from './state-machine.ts';

const command = (...args: string[]): LoggedRequest => ({ kind: 'command', once: null, args });

test.each<[LoggedRequest, string, string | null, string | null]>([
  [command('sort', 'ids', 'STORE', 'x'), 'SORT', 'ids', null],
  [command('kvorum.as', 'app', 'EVAL', 'return 1', '1', 'k'), 'EVAL', 'k', 'app'],
  [command('ACL', 'SETUSER', 'app', '>password'), 'ACL SETUSER', null, null],
  [command('SET', `\n"\xff${'k'.repeat(99)}`, 'v'), 'SET', `\\x0a\\x22\\xff${'k'.repeat(61)}...`, null],
  [
    {
      kind: 'transaction',
      once: { kind: 'session', session: 1, sequence: 1, user: 'app' },
      keepsReply: true,
      watches: [],
      calls: [['PING'], ['INCR', 'a'], ['INCR', 'b']],
    },
    'MULTI with PING INCR',
    'a',
    'app',
  ],
])(
  'describes a request by its command, key and user, without its values (case %#)',
  (request, name, key, user) => {
    expect(describeRequest(2, request)).toEqual({ position: 2, command: name, key, user });
  },
);

test('recognises a log entry that skips a request, and mistakes no other entry for one', () => {
  const target = { entry: 2 ** 40, position: 300 };
  expect(skipIn(encodeSkip(target, 1))).toEqual(target);
  expect(decodeBatch(encodeSkip(target, 1)).operations).toEqual([{ kind: 'skip', ...target }]);
  expect(skipIn(new BatchEncoder().finish(1))).toBeNull();
});

test('a blocked command is checked for skipping again when a later write wakes it', () => {
  const batch = new BatchEncoder();
  batch.format = FORMAT_OF.shards;
  batch.addWait(['BLPOP', 'queue', '0'], ['queue']);
  batch.addCommand(['RPUSH', 'queue', 'job']);
  const positions: number[] = [];
  new StateMachine().applyBatch(1, batch.finish(1), (position) => positions.push(position) > 0);
  expect(positions).toEqual([0, 1, 0]);
});
