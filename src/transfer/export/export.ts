/**
 * `kvorum export redis://… --follow`: keeps Redis current by value. The cluster tracks the names of changed
 * keys, and this process copies their dumps. Commands can't be replayed instead: the log holds scripts,
 * relative TTLs and random choices, and not their effects.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { itemsOf } from '../../resp-client/replies.ts';
import { ALL_DATABASES } from '../../store/shard/transfer.ts';
import type { Attempt } from '../attempt.ts';
import { transferCall } from '../cluster/copier.ts';
import { DataSet } from '../data/data-set.ts';
import { RedisWriter } from './redis-writer.ts';
import { startExport } from './start.ts';

const ROUND_MS = 10;
const CHECK_MS = 250;

/** Runs until it fails, or the attempt ends. */
export async function runExport(attempt: Attempt): Promise<void> {
  const { redis, copier, link, reporter, signal } = attempt;
  const audit = await startExport(attempt);
  const target = DataSet.ofRedis(redis, (node) => audit.counting(node.ask));
  const writer = await RedisWriter.open(DataSet.ofCluster(link), target, reporter);
  // After an import from a Redis Cluster, a primary may lack the libraries of the others.
  await writer.copyLibraries();
  await audit.check();
  let [after, copiedUpTo, checkedAt] = [0, performance.now() as number | null, performance.now()];
  let reported = 0;
  const behindMs = (): number | null => (copiedUpTo === null ? null : performance.now() - copiedUpTo);
  for (;;) {
    const startedAt = performance.now();
    const [last, ...changes] = itemsOf(await transferCall(link, 'CHANGES', String(after)));
    const keys = new Map<number, string[]>();
    const copyKeys = async (): Promise<void> => {
      for (const [database, names] of keys) await writer.copy(database, names);
      keys.clear();
    };
    for (const [number, subject, name] of changes as [number, string, string][]) {
      if (subject === 'script') await writer.copyLibraries();
      else if (subject === 'database') {
        if (name === ALL_DATABASES) copier.behindMs = () => null;
        await copyKeys();
        await writer.copyDatabases(name === ALL_DATABASES ? null : Number(name));
      } else if (keys.get(Number(subject))?.push(name) === undefined) keys.set(Number(subject), [name]);
      after = number;
    }
    await copyKeys();
    if (changes.length > 0 || startedAt - checkedAt > CHECK_MS) {
      checkedAt = startedAt;
      await audit.check();
    }
    copier.behindMs = behindMs;
    // Not awaited, so that the copy continues while `kvorum compare` pauses the writes of the cluster.
    if (copier.isIdle) {
      void audit.save().catch(copier.fail);
      if (after > reported) void copier.commit([], 'changes', String((reported = after))).catch(copier.fail);
    }
    if (changes.length > 0 && after !== last) continue;
    copiedUpTo = startedAt;
    // Large keys that change all the time then take at most half of the leader's time.
    const restMs = copier.cutover === '' ? Math.min(1000, performance.now() - startedAt) : 0;
    await sleep(Math.max(ROUND_MS, restMs), null, { signal });
  }
}
