import { expect, test } from 'vitest';
import { SLOW_ROUNDS_MIN } from '../../../raft/round-pacer.ts';
import { EngineNode } from '../../testing/engine-node.ts';
import { RecordingClient, requestOf } from '../../testing/requests.ts';

test.for([
  { roundMs: 1, rounds: 1 },
  { roundMs: 20, rounds: 2 },
])('after rounds of $roundMs ms, a burst of reads has $rounds in flight', ({ roundMs, rounds }) => {
  const node = new EngineNode();
  node.hasPeers = true;
  const client = new RecordingClient();
  const readAndWait = (ms: number): void => {
    node.requests.submit('read', requestOf('GET a', client));
    node.clock.pass(ms);
  };
  for (let count = 0; count < SLOW_ROUNDS_MIN; count += 1) {
    readAndWait(roundMs);
    node.requests.readsReady(node.rounds.splice(0));
  }
  for (const ms of [0.5, 0.5, 10]) readAndWait(ms);
  expect(node.rounds).toHaveLength(rounds);
  node.run();
  expect(client.completed).toBe(SLOW_ROUNDS_MIN + 3);
});

test.each([
  [['GET a', 'GET b'], true],
  [['GET a', 'KVORUM.LOCKINFO lock'], false],
  [['KVORUM.LOCKINFO lock', 'GET a'], false],
])('whether the reads %j share the lease instead of a round', (lines, isLeased) => {
  const node = new EngineNode();
  node.hasReadLease = true;
  for (const line of lines) {
    const client = new RecordingClient();
    Object.assign(client.identity, { userName: 'default' });
    node.requests.submit('read', requestOf(line, client));
  }
  node.clock.pass(10);
  expect(node.rounds.map((id) => node.leasedRounds.has(id))).toEqual([isLeased]);
});
