/** The data limit relies on the store's estimate of the heap, until the next collection corrects it. */
import { getHeapStatistics } from 'node:v8';
import { expect, test } from 'vitest';
import { collect } from '../../../src/memory/heap.ts';
import { BlockPages } from '../../../src/store/keyspace/block-pages.ts';
import { Harness, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { moveBlocksTo } from '../../../src/store/types/block.ts';

const STREAMS = 10_000;

function liveBytes(): number {
  collect();
  return getHeapStatistics().used_heap_size;
}

test.each([1, 2, 5])('the estimate for streams of %i entries is close to their heap', (entries) => {
  moveBlocksTo(new BlockPages());
  const harness = new Harness();
  const before = liveBytes();
  for (let key = 0; key < STREAMS; key++)
    for (let id = 1; id <= entries; id++) harness.run('XADD', `key:${key}`, `${id}-0`, 'f', 'v');
  harness.payloads.length = 0;
  const heap = liveBytes() - before;
  const { bytes, uncountedBytes } = harness.store.databases.at(0);
  expect((bytes + uncountedBytes) / heap).toSatisfy((ratio) => ratio > 0.85 && ratio < 1.15);

  expect(restored(snapshotOf(harness.store, 64)).databases.at(0).uncountedBytes).toBe(uncountedBytes);
  for (let key = 0; key < STREAMS; key++) harness.run('DEL', `key:${key}`);
  expect(harness.store.databases.at(0).uncountedBytes).toBe(0);
});
