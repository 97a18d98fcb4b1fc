/** Joins running clusters into one with several shards, through the HTTP API of the first. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { MoveStatus, ShardsStatus } from '../src/server/shards/admin/status-types.ts';
import { parseRanges, type Ranges } from '../src/store/slots/ranges.ts';
import { until } from './processes.ts';
import { ask, type Running } from './systems.ts';

/** Adds the shards `s2`, `s3`…, and gives every shard an equal share of the slots. */
export async function joinShards(main: Running, ...others: readonly Running[]): Promise<void> {
  await ask(main.leader, 'CONFIG', 'SET', 'cross-slot-requests', 'no');
  for (const [at, { leader }] of others.entries())
    await requestShards(main, '', { name: `s${at + 2}`, url: leader.url });
  await migrate(main, '/rebalance', {});
}

export async function slotsOfShards(main: Running): Promise<Ranges[]> {
  return (await requestShards<ShardsStatus>(main, '')).shards.map(({ slots }) => parseRanges(slots) ?? []);
}

/** Starts migrations, and waits for their end. `path` is relative to `/v1/shards`. */
export async function migrate(main: Running, path: string, body: object): Promise<MoveStatus[]> {
  const { moves } = await requestShards<{ moves: readonly { id: string }[] }>(main, path, body);
  return until('the migrations end', async () => {
    // Each poll costs every shard a ReadIndex round.
    await sleep(500);
    const ended = (await requestShards<ShardsStatus>(main, '')).moves.filter(
      ({ id, endedAt }) => endedAt > 0 && moves.some((move) => move.id === id),
    );
    return ended.length === moves.length ? ended : null;
  });
}

async function requestShards<Result>(main: Running, path: string, body?: object): Promise<Result> {
  const post = body && {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const response = await fetch(`${main.leader.url}/v1/shards${path}`, post);
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as Result;
}
