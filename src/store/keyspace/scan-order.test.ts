import { describe, expect, test, vi } from 'vitest';
import { fnv1a } from '../base/fnv.ts';
import { Random } from '../base/random.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { StateMachine } from '../state-machine.ts';
import { call, Harness, Recorder, type Reply, restored, snapshotOf } from '../testing/harness.ts';
import { Moving } from '../testing/moving.ts';
import { isPacked, KeyTable } from './key-table.ts';
import { PackedTable } from './packed-table.ts';
import { bucketOf, RANK_COUNT, rankOf } from './scan-order.ts';

/** Returns keys of one bucket, which is then as full as in a store with 4,096 times as many. */
function keysOfBucket(bucket: number, count: number, prefix: string): string[] {
  const keys: string[] = [];
  for (let at = 0; keys.length < count; at++)
    if (bucketOf(fnv1a(prefix + at)) === bucket) keys.push(prefix + at);
  return keys;
}

const FIRST = keysOfBucket(7, 250, 'a');
const LAST = keysOfBucket(4095, 100, 'b');
const KEYS = [...FIRST, ...LAST];
/** Too long for a cell or a chain. */
const LONG = keysOfBucket(7, 3, 'l'.repeat(1024));

/** Every third value is too long for a cell. */
function filled(format: number, keys = KEYS): Harness {
  const harness = new Harness(format);
  keys.forEach((key, at) => harness.run('SET', key, 'v'.repeat(at % 3 === 0 ? 5000 : 1)));
  return harness;
}

function read(store: StateMachine, ...args: string[]): Reply {
  const recorder = new Recorder();
  store.read(call(...args).command, args, recorder, store.time);
  return recorder.replies[0] ?? null;
}

function step(store: StateMachine, cursor: string, count = 10): [string, string[]] {
  return read(store, 'SCAN', cursor, 'COUNT', String(count)) as [string, string[]];
}

test.each([true, false])('a table finds exactly the keys of a range of ranks; packed: %s', (packs) => {
  const random = new Random();
  const below = (end: number) => Math.floor(random.next() * end);
  const table = new KeyTable(false, packs);
  const held = new Set<string>();
  const keys = [...LONG, ...FIRST];
  for (let round = 0; round < 4000; round++) {
    const key = keys[below(keys.length)]!;
    const isGrowing = round % 2000 < 1000;
    if (isGrowing && !held.has(key)) table.add(key, fnv1a(key), '', 1, 0);
    if (isGrowing) held.add(key);
    else if (held.delete(key)) table.delete(table.get(key, fnv1a(key))!, fnv1a(key));
    const ends = [0, RANK_COUNT, rankOf(fnv1a(key)), rankOf(fnv1a(key)) + 1, below(RANK_COUNT)];
    const [from, to] = [ends[below(5)]!, ends[below(5)]!].sort((a, b) => a - b) as [number, number];
    const expected = [...held].filter((each) => rankOf(fnv1a(each)) >= from && rankOf(fnv1a(each)) < to);
    const found = table.entriesByRank(7, from, to).map((entry) => entry.key);
    expect(found.sort().join()).toBe(expected.sort().join());
  }
});

test('keys that are added in the order of a scan are packed', () => {
  const keys = keysOfBucket(7, 1200, 'c').sort((a, b) => rankOf(fnv1a(a)) - rankOf(fnv1a(b)));
  const table = new KeyTable(false, true);
  expect(keys.filter((key) => !isPacked(table.add(key, fnv1a(key), '', 1, 0)))).toHaveLength(0);
  expect(keys.filter((key) => table.get(key, fnv1a(key)) === undefined)).toEqual([]);
});

describe('SCAN in large buckets', () => {
  test.each([1, 10, 70])('returns each lasting key once while buckets shrink and grow: COUNT %i', (count) => {
    const harness = filled(FORMAT_MAX, [...KEYS, ...LONG]);
    const lasting = [...LONG, ...KEYS.filter((_, at) => at % 10 === 0)];
    const others = KEYS.filter((key) => !lasting.includes(key));
    const found: string[] = [];
    for (let cursor = '0', steps = 0; steps === 0 || cursor !== '0'; steps++) {
      const [next, keys] = step(harness.store, cursor, count);
      expect(keys.length).toBeLessThan(2 * count + 15);
      found.push(...keys);
      cursor = next;
      harness.runLong(steps % 2 === 0 ? ['DEL', ...others] : ['MSET', ...others.flatMap((key) => [key, ''])]);
    }
    expect(found.filter((key) => lasting.includes(key)).sort()).toEqual(lasting.sort());
  });

  test('gives the same replies on every node, wherever it stores the keys', () => {
    const { store, payloads } = filled(FORMAT_MAX);
    const heap = new StateMachine({ kind: 'heap', timed: false });
    payloads.forEach((payload, at) => heap.applyBatch(at + 1, payload));
    const others = [heap, restored(snapshotOf(store)), filled(FORMAT_MAX, KEYS.toReversed()).store];
    let cursor = '0';
    do {
      const reply = step(store, cursor);
      for (const other of others) expect(step(other, cursor)).toEqual(reply);
      [cursor] = reply;
      expect(Number(cursor)).toBeLessThan(2 ** 31);
    } while (cursor !== '0');
  });

  test('returns whole buckets before log format 8, and continues from their cursors afterwards', () => {
    expect(step(filled(FORMAT_OF.shards).store, '0')).toEqual(['4095', FIRST.toSorted()]);
    expect(step(filled(FORMAT_MAX).store, '4095', 100)).toEqual(['0', LAST.toSorted()]);
  });

  test('returns whole buckets in a cluster of several shards', () => {
    const { from } = new Moving(Object.fromEntries(KEYS.map((key) => [key, ''])), 1000);
    expect(step(from.store, '0')).toEqual(['4095', FIRST.toSorted()]);
  });

  test('continues inside a bucket on a node that has not reached format 8, except in a script', () => {
    const [cursor, keys] = step(filled(FORMAT_MAX).store, '0');
    const lagging = filled(FORMAT_OF.shards);
    expect([...keys, ...step(lagging.store, cursor)[1]].sort()).toEqual(FIRST.toSorted());
    expect(lagging.run('EVAL', "return redis.call('SCAN', ARGV[1])", '0', cursor)).toEqual(['0', []]);
  });
});

describe('RANDOMKEY in large buckets', () => {
  test('returns all unexpired keys about equally often', () => {
    const harness = filled(FORMAT_MAX, FIRST.slice(0, 60));
    for (const key of FIRST.slice(50, 60)) harness.run('PEXPIRE', key, '1');
    harness.now += 2;
    const counts = new Map<Reply, number>();
    for (let left = 10_000; left > 0; left--) {
      const key = harness.run('RANDOMKEY');
      counts.set(key, (counts.get(key) ?? 0) + 1);
    }
    expect(new Set(counts.keys())).toEqual(new Set(FIRST.slice(0, 50)));
    expect(Math.min(...counts.values())).toBeGreaterThan(140);
    expect(Math.max(...counts.values())).toBeLessThan(260);
  });

  test('reads few keys', () => {
    const harness = filled(FORMAT_MAX);
    const keyAt = vi.spyOn(PackedTable.prototype, 'keyAt');
    for (let left = 100; left > 0; left--) harness.run('RANDOMKEY');
    const { length } = keyAt.mock.calls;
    keyAt.mockRestore();
    expect(length).toBeLessThan(300);
  });

  test('chooses the same keys in a script on every node, wherever it stores them', () => {
    const harness = filled(FORMAT_MAX);
    for (let left = 50; left > 0; left--)
      expect(harness.run('EVAL', "return redis.call('DEL', redis.call('RANDOMKEY'))", '0')).toBe(1);
    const heap = new StateMachine({ kind: 'heap', timed: false });
    harness.payloads.forEach((payload, at) => heap.applyBatch(at + 1, payload));
    expect(heap.digest()).toBe(harness.store.digest());
  });
});
