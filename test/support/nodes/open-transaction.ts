/** Leaves a transaction across shards open, with its coordinator down. */
import { expect } from 'vitest';
import { until } from '../wait.ts';
import { type NodeProcess, request } from './cluster.ts';
import type { Sharded } from './sharded.ts';

/**
 * Needs the shards `main` and `s2` with one node each, and slot 15495 in `s2`. Afterwards `s2` is down, and
 * slot 3300 of `main` is locked. These are the slots of the keys `a` and `b`, which both hold `before`.
 */
export async function leaveTransactionOpen(
  sharded: Sharded,
  main: NodeProcess,
  s2: NodeProcess,
): Promise<void> {
  const cluster = sharded.shards.get('main')!;
  const write = (value: string): Promise<Response> =>
    request(main, 'POST /v1/command', ['MSET', 'a', value, 'b', value]);
  const open = async (): Promise<number | undefined> => (await cluster.status(main))?.transactions?.open;
  expect(await (await write('before')).json()).toEqual({ result: 'OK' });
  await until('the first write to unlock its slots', async () => (await open()) === 0);
  // The shard of the first key is the coordinator.
  s2.process!.kill('SIGSTOP');
  const interrupted = write('after').catch(() => null);
  await until('the second write to lock its slot', async () => (await open()) === 1);
  // The manager must end first, or it would abort the transaction.
  await cluster.kill(main, 'SIGKILL');
  await sharded.shards.get('s2')!.kill(s2, 'SIGKILL');
  await interrupted;
  await cluster.launch(main);
}
