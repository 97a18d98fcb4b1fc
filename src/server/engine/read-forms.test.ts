import { beforeEach, expect, test } from 'vitest';
import { decodeBatch } from '../../store/encoding/batch.ts';
import { EngineNode } from '../testing/engine-node.ts';
import { RecordingClient, requestOf } from '../testing/requests.ts';
import { isWrite, type Lane, type Request } from './request.ts';

const READS = [
  'SORT list DESC LIMIT 0 2',
  'SORT list BY store GET store GET #',
  'SORT list STORE',
  'SORT text',
  'GEORADIUS places 13 38 200 km WITHDIST ASC',
  'GEORADIUS places 13 38 200 km STORE',
  'GEORADIUS missing 13 38 200 km',
  'GEORADIUS text 13 38 200 km',
  'GEORADIUSBYMEMBER places store 200 km COUNT 1',
  'GEORADIUSBYMEMBER places missing 200 km',
];

let node: EngineNode;

beforeEach(() => {
  node = new EngineNode();
  for (const line of ['RPUSH list 2 3 1', 'SET text x', 'GEOADD places 13.3 38.1 store 15 37.5 port'])
    repliesTo('log', requestOf(line));
});

function repliesTo(lane: Lane, request: Request): string[] {
  const client = new RecordingClient({ errorTexts: true });
  node.requests.submit(lane, { ...request, client });
  node.run();
  return client.replies;
}

const transactionOf = (...lines: string[]): Request & { kind: 'transaction' } => {
  const calls = lines.map((line) => requestOf(line));
  return { kind: 'transaction', client: new RecordingClient(), calls, watches: [], once: null };
};

test.each(READS)('%s is a read, with the same reply and statistics as in an entry', (line) => {
  const request = requestOf(line);
  const [, , ...logged] = repliesTo('log', transactionOf('INCR n', line));
  expect([isWrite(request), isWrite(transactionOf(line))]).toEqual([false, false]);
  const { appliedIndex } = node.store;
  expect(repliesTo('read', request)).toEqual(logged);
  expect(repliesTo('read', transactionOf(line))).toEqual(['*1', ...logged]);
  expect(node.store.appliedIndex).toBe(appliedIndex);
  expect(node.activity.commands.get(request.command.name)?.calls).toBe(3);
});

test.each([
  'SORT list STORE target',
  'SORT list GET # STORE list',
  'GEORADIUS places 13 38 200 km STOREDIST target',
  'GEORADIUSBYMEMBER places port 200 km STORE target',
])('%s is a write', (line) => {
  expect([isWrite(requestOf(line)), isWrite(transactionOf(line))]).toEqual([true, true]);
});

test('a SORT without STORE is not logged beside the writes of its pipeline, unless it is idempotent', () => {
  const logged = (): unknown[] =>
    decodeBatch(node.log.at(-1)!).operations.filter(({ kind }) => kind === 'command');
  const request = requestOf('SORT list');
  expect(repliesTo('log', request)).toEqual(['*3', '1', '2', '3']);
  expect(logged()).toHaveLength(0);
  repliesTo('log', { ...request, once: { kind: 'key', key: 'k', fingerprint: 'f' } });
  expect(logged()).toHaveLength(1);
});
