import { buffer } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { decodeFile, FileCheck } from '../../backup/file.ts';
import { Harness, restored } from '../../store/testing/harness.ts';
import { Copies, COPIES_MAX, HOLD_MS_MAX, STALL_MS_MAX } from './copies.ts';

function node(
  round: (harness: Harness) => boolean = () => true,
  aliveBytes = 160_000,
): {
  harness: Harness;
  copies: Copies;
  pass: (ms: number) => void;
} {
  const harness = new Harness();
  for (let key = 0; key < 100; key++) harness.run('SET', `${key}`, 'old'.repeat(500));
  const timers = new Set<() => void>();
  let now = 0;
  const every = (_ms: number, run: () => void): (() => void) => {
    timers.add(run);
    return () => timers.delete(run);
  };
  const pass = (ms: number): void => {
    now += ms;
    for (const run of timers) run();
  };
  const upToDate = async (): Promise<boolean> => round(harness);
  const clock = { monotonic: () => now, every };
  return {
    harness,
    pass,
    copies: new Copies({
      store: harness.store,
      clusterId: 'c',
      clock,
      now: () => 0,
      clockTime: () => 0,
      upToDate,
      heap: () => ({ bytes: 300_000, aliveBytes }),
    }),
  };
}

test('a backup includes the writes applied during its ReadIndex round, and no later ones', async () => {
  const { harness, copies } = node((behind) => behind.run('SET', 'acknowledged', '1') !== null);
  const blocks: Buffer[] = [];
  await copies.backup(async ({ pieces }) => {
    harness.run('DEL', '7');
    for await (const block of decodeFile(new FileCheck('f', 'backup'), pieces)) blocks.push(block);
  });
  expect(restored(blocks).size).toBe(101);
});

test('a backup is rejected with CLUSTERDOWN when there is no leader', async () => {
  await expect(node(() => false).copies.backup(async () => {})).rejects.toMatchObject({
    code: 'CLUSTERDOWN',
  });
});

test('a stalled reader gets an error instead of a truncated file', async () => {
  const { copies, pass } = node();
  const reading = copies.rdb(true, async ({ pieces }) => {
    for await (const _ of pieces) pass(STALL_MS_MAX + 1);
  });
  await expect(reading).rejects.toThrow('consumed nothing');
});

test.each([
  ['overwritten', ['MSET', ...Array.from({ length: 100 }, (_, key) => [`${key}`, 'new']).flat()]],
  ['flushed', ['FLUSHALL']],
])('entries wait only briefly for an unread backup whose %s keys fill the memory', async (_how, command) => {
  const { harness, copies, pass } = node();
  await copies.backup(async ({ signal }) => {
    harness.run('SET', '0', 'new');
    pass(100);
    expect(signal.aborted).toBe(false);
    harness.run(...command);
    expect(copies.holdsEntries()).toBe(true);
    pass(HOLD_MS_MAX + 1);
    expect(copies.holdsEntries()).toBe(false);
    expect(String(signal.reason)).toContain('fill the memory');
  });
});

test('on a nearly full heap, a backup is aborted as soon as it retains an old value', async () => {
  const { harness, copies, pass } = node(undefined, 270_000);
  await copies.backup(async ({ signal }) => {
    pass(100);
    expect(signal.aborted).toBe(false);
    harness.run('SET', '0', 'new');
    pass(100);
    expect(String(signal.reason)).toContain('over 85 % of the heap is in use');
  });
});

test('entries wait until a backup has sent the old values that fill the memory', async () => {
  const { harness, copies, pass } = node();
  await copies.backup(async ({ pieces }) => {
    for (let key = 0; key < 100; key++) harness.run('SET', `${key}`, 'new');
    pass(100);
    expect(copies.holdsEntries()).toBe(true);
    await buffer(pieces);
    expect(copies.holdsEntries()).toBe(false);
  });
});

test('a backup is aborted when a snapshot from the leader replaces the data', async () => {
  const { harness, copies, pass } = node();
  const reading = copies.backup(async ({ pieces }) => {
    harness.store.emptyForRestore();
    pass(100);
    await buffer(pieces);
  });
  await expect(reading).rejects.toThrow('fallen behind');
});

test('concurrent backups for clients are limited, and do not block a scheduled backup', async () => {
  const { copies } = node();
  const { promise, resolve } = Promise.withResolvers<void>();
  const open = Array.from({ length: COPIES_MAX }, () => copies.backup(() => promise));
  await expect(copies.backup(async () => {})).rejects.toMatchObject({ code: 'BUSY' });
  await copies.scheduledBackup(async () => {});
  resolve();
  await Promise.all(open);
  await copies.backup(async () => {});
});
