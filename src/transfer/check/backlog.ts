/** Estimates how long an import may be interrupted before it has to copy everything again. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isWrite } from '../../formats/replay/checks.ts';
import { callsIn, sectionsOf } from '../redis/counters.ts';
import type { RedisNode } from '../redis/node.ts';
import type { Redis } from '../redis/redis.ts';
import type { Findings } from './findings.ts';

/** The backlog should outlast a restart of this process. */
const BACKLOG_SECONDS_MIN = 60;
const SAMPLE_MS = 2000;

type Info = ReadonlyMap<string, string>;

/** `infos`: INFO of each primary. Nothing is measured if even all their input would fit. */
export async function checkBacklog(redis: Redis, infos: readonly Info[], found: Findings): Promise<void> {
  const isBusy = (info: Info): boolean =>
    BACKLOG_SECONDS_MIN * 1024 * Number(info.get('instantaneous_input_kbps')) >
    Number(info.get('repl_backlog_size'));
  if (!infos.some(isBusy)) return;
  const seconds = Math.min(...(await redis.each(backlogSeconds)));
  if (seconds < BACKLOG_SECONDS_MIN)
    found.warnings.push(
      `repl-backlog-size holds about ${seconds.toFixed(1)} s of writes, and a longer interruption restarts the copy; raise it at Redis`,
    );
}

async function backlogSeconds(node: RedisNode): Promise<number> {
  const [before, startedAt] = [await sample(node), performance.now()];
  await sleep(SAMPLE_MS);
  const [after, seconds] = [await sample(node), (performance.now() - startedAt) / 1000];
  const growthOf = (field: string): number => Number(after.get(field)) - Number(before.get(field));
  const writeShare = (writesIn([after]) - writesIn([before])) / growthOf('total_commands_processed');
  // The offset does not count bytes until a replica has connected.
  const bytes =
    before.get('repl_backlog_active') === '1'
      ? growthOf('master_repl_offset')
      : writeShare * growthOf('total_net_input_bytes');
  return bytes > 0 ? (seconds * Number(after.get('repl_backlog_size'))) / bytes : Infinity;
}

function sample(node: RedisNode): Promise<Info> {
  return sectionsOf(node, 'stats', 'replication', 'commandstats');
}

function writesIn(infos: readonly Info[]): number {
  return Object.entries(callsIn(infos)).reduce(
    (sum, [name, count]) => sum + (isWrite(name.split('|')) ? count : 0),
    0,
  );
}
