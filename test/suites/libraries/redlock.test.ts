/** redlock: several processes compete for a lock, while the leader is killed. */
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { loginOf } from '../../support/nodes/credentials.ts';
import { disconnectAfterTest, suiteInstalled } from '../../support/resources.ts';

/** The subset of redlock that is used here. The package's `exports` do not expose its types. */
interface Lock {
  readonly expiration: number;
  extend(durationMs: number): Promise<Lock>;
  release(): Promise<unknown>;
}
type Settings = Readonly<Record<string, number>>;
interface Locks {
  acquire(resources: readonly string[], durationMs: number): Promise<Lock>;
  release(lock: Lock, settings: Settings): Promise<unknown>;
  on(event: 'error', listener: (error: unknown) => void): void;
}
type Constructor = new (clients: readonly Redis[], settings: Settings) => Locks;
const { default: Redlock } = createRequire(import.meta.url)('redlock') as { default: Constructor };

/**
 * Far longer than any process holds the lock. Not too long: if the leader dies, a process may get the lock
 * without learning of it, and must then wait for the lock to expire like all others.
 */
const LOCK_MS = 5_000;
const WORK_MS = 5;
const CONTENDERS = 5;
const TURNS = 8;

const cluster = suiteInstalled();

/**
 * Returns a lock manager that uses the cluster through this node. The cluster counts as a single Redlock
 * instance, and is at least as safe as several independent Redis servers.
 */
function locksOn({ port }: NodeProcess, retryCount: number): Locks {
  const client = disconnectAfterTest(
    new Redis(port, '127.0.0.1', { ...loginOf(cluster), retryStrategy: () => 50 }),
  );
  const locks = new Redlock([client], { retryCount, retryDelay: 20, retryJitter: 20 });
  locks.on('error', () => {});
  return locks;
}

test('the holder of a lock excludes others, and can extend and release it', async () => {
  const [first, second] = cluster.nodes;
  const [mine, theirs] = [locksOn(first!, 0), locksOn(second!, 0)];
  const lock = await mine.acquire(['account:1', 'account:2'], LOCK_MS);
  await expect(theirs.acquire(['account:2'], LOCK_MS)).rejects.toThrow('unable to achieve a quorum');
  const extended = await lock.extend(2 * LOCK_MS);
  expect(extended.expiration).toBeGreaterThan(lock.expiration);
  await extended.release();
  const next = await theirs.acquire(['account:2'], LOCK_MS);
  await next.release();
});

test('a lock that is never released expires', async () => {
  const [first, second] = cluster.nodes;
  await locksOn(first!, 0).acquire(['abandoned'], 100);
  const lock = await locksOn(second!, 1000).acquire(['abandoned'], LOCK_MS);
  await lock.release();
});

test('mutual exclusion holds while the leader is killed', async () => {
  const followers = await cluster.followers();
  const inside = { now: 0, most: 0, turns: 0 };
  const halfWay = Promise.withResolvers<void>();
  const contend = async (who: number): Promise<void> => {
    const locks = locksOn(followers[who % followers.length]!, 1000);
    for (let turn = 0; turn < TURNS; turn += 1) {
      const lock = await locks.acquire(['door'], LOCK_MS);
      inside.now += 1;
      inside.most = Math.max(inside.most, inside.now);
      await sleep(WORK_MS);
      inside.now -= 1;
      inside.turns += 1;
      if (inside.turns === (CONTENDERS * TURNS) / 2) halfWay.resolve();
      // A release with an unknown outcome may have been applied. The retry then finds nothing to release.
      await locks.release(lock, { retryCount: 5 }).catch(() => {});
    }
  };
  const killed = await cluster.leader();
  const all = Promise.all(Array.from({ length: CONTENDERS }, (_, who) => contend(who)));
  await Promise.race([halfWay.promise, all]);
  await cluster.kill(killed);
  await all;
  await cluster.launch(killed);
  expect(inside).toEqual({ now: 0, most: 1, turns: CONTENDERS * TURNS });
});
