import { beforeEach, expect, test } from 'vitest';
import { BACKPRESSURE, NOT_LEADER, type Outcome, REPLIED, UNKNOWN, WRONG_SHARD } from './outcome.ts';
import { Group } from './request-group.ts';

interface Named {
  readonly name: string;
  readonly client: { complete(request: Named, outcome: Outcome): void };
}

let events: string[];
let group: Group<Named>;

beforeEach(() => {
  events = [];
  group = new Group({
    handBack: (requests, { reason }) => events.push(`${requests.map(({ name }) => name).join('')} ${reason}`),
  });
});

/** Adds a request for each letter, and starts the first `count`. */
function start(names: string, count = names.length): Named[] {
  const client: Named['client'] = { complete: ({ name }, { kind }) => events.push(`${name} ${kind}`) };
  group.add(names.split('').map((name) => ({ name, client })));
  return Array.from({ length: count }, () => group.start());
}

function report(requests: Named[], ...outcomes: Outcome[]): void {
  for (const outcome of outcomes) group.report(requests.shift()!, outcome);
}

test('hands back the rest together, with the first reason, when nothing is in progress', () => {
  const requests = start('abcd', 3);
  report(requests, REPLIED, WRONG_SHARD);
  expect([events, group.isOpen]).toEqual([['a replied'], false]);
  report(requests, BACKPRESSURE);
  expect([events, group.length]).toEqual([['a replied', 'bcd wrongShard'], 0]);
});

test('does not hand back a request if a later one may have run', () => {
  report(start('abc'), NOT_LEADER, UNKNOWN, NOT_LEADER);
  expect(events).toEqual(['a notRun', 'b unknown', 'c notLeader']);
});

test('a closed group hands back what has not started, and can then be used again', () => {
  const requests = start('abc', 1);
  group.close();
  expect(events).toEqual([]);
  report(requests, REPLIED);
  start('d');
  expect([events, group.isOpen, group.length]).toEqual([['a replied', 'bc backpressure'], true, 1]);
});

test('a read is deferrable until a write is added after it', () => {
  const requests = start('ab');
  group.markWrite(0);
  expect(group.isPastWrites).toBe(false);
  report(requests, REPLIED);
  expect(group.isPastWrites).toBe(true);
  start('c');
  group.markWrite(1);
  expect(group.isPastWrites).toBe(false);
});
