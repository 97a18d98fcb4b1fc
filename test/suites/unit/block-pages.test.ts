/** Blocks in compacted pages, with the real garbage collector. */
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { collect, collectSoon, sweepAfterCollections, watchCollections } from '../../../src/memory/heap.ts';
import { meter } from '../../../src/store/base/meter.ts';
import { BlockPages } from '../../../src/store/keyspace/block-pages.ts';
import { Harness, type Reply, snapshotOf } from '../../../src/store/testing/harness.ts';
import { Block, moveBlocksTo, promoteYoungBlocks, YOUNG_BLOCKS_MAX } from '../../../src/store/types/block.ts';
import { Bytes, CHUNK_BYTES } from '../../../src/store/types/bytes.ts';
import { idOf } from '../../../src/store/types/stream-id.ts';
import { Stream } from '../../../src/store/types/stream.ts';

let pages: BlockPages;
beforeEach(() => {
  pages = new BlockPages();
  moveBlocksTo(pages);
  sweepAfterCollections(pages);
});

/** Returns every hundredth of many blocks, each filled with its index in the result. */
function scatteredBlocks(): Block[] {
  const blocks = Array.from({ length: 20_000 }, (_, at) => {
    const block = new Block(500 + 300 * (at % 3));
    block.view().fill(at % 100 === 0 ? at / 100 : 255);
    return block;
  });
  promoteYoungBlocks();
  expect(pages.bytes).toBeGreaterThan(15_000_000);
  return blocks.filter((_, at) => at % 100 === 0);
}

const isIntact = (block: Block, at: number): boolean => block.view().every((byte) => byte === at);

test('a blocking collection frees the pages between survivors in the turn that filled them', () => {
  const kept = scatteredBlocks();
  const lastPage = kept.at(-1)!.bytes;
  collect();
  expect(pages.bytes).toBeLessThan(500_000);
  expect(lastPage.length).toBe(0);
  expect(kept.every(isIntact)).toBe(true);
});

test("V8's own collections free the pages between survivors", async () => {
  watchCollections();
  const kept = scatteredBlocks();
  const bytesLeft = (): number => {
    collectSoon();
    return pages.bytes;
  };
  await expect.poll(bytesLeft).toBeLessThan(500_000);
  expect(kept.every(isIntact)).toBe(true);
});

test('forks keep the blocks that their originals have dropped', () => {
  const texts = Array.from({ length: 2 * YOUNG_BLOCKS_MAX }, (_, at) => `${at} `.repeat(500));
  const [stream, bytes] = [new Stream(), new Bytes()];
  scatteredBlocks();
  texts.forEach((text, at) => {
    stream.add(idOf(at + 1, 0), ['field'], [text]);
    bytes.write(bytes.length, text);
  });
  const [oldStream, oldBytes] = [stream.fork(), bytes.fork()];
  stream.trim({ by: 'length', lengthMax: 0, approximate: false, limit: 0 });
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) bytes.set(at, 0);
  collect();
  new Bytes().write(0, 'x'.repeat(2 * bytes.length));
  expect(texts.every((text, at) => oldStream.get(idOf(at + 1, 0))?.values[0] === text)).toBe(true);
  expect(oldBytes.toString() === texts.join('')).toBe(true);
});

test('replies and snapshots are the same if blocks move at every call of the meter', () => {
  const run = (afterRound: (round: number) => void): unknown => {
    const harness = new Harness();
    const replies: Reply[] = [];
    for (let round = 1; round <= 120; round++) {
      const [key, other] = [round % 3, (round + 1) % 3];
      const elements = Array.from({ length: 200 }, (_, at) => `${round}:${at}`).join(' ');
      for (const line of [
        `XADD s${key} ${round}-1 a ${'v'.repeat(round % 20 === 0 ? 5000 : round)}`,
        `XADD s${key} ${round}-2 b ${round}`,
        `XDEL s${key} ${Math.max(0, round - 6)}-2`,
        `XTRIM s${key} MAXLEN 25`,
        `XRANGE s${key} ${round >> 1} + COUNT 5`,
        `XINFO STREAM s${key}`,
        `SETRANGE b${key} ${round * 101} ${round}`,
        `SETRANGE short${round} ${200 - round} x`,
        `SETBIT b${key} ${round * 997} 1`,
        `BITOP XOR b b${key} b${other}`,
        `GETRANGE b ${round * 101} ${round * 101 + 9}`,
        'BITCOUNT b',
        `PFADD h${key} ${elements}`,
        `PFMERGE h h${key}`,
        'PFCOUNT h',
        `BF.MADD f${key} ${elements}`,
        `COPY ${'sbhf'[round % 4]}${key} copy${round % 8} REPLACE`,
      ])
        replies.push(harness.run(...line.split(' ')));
      afterRound(round);
    }
    return JSON.stringify([replies, harness.store.bytes, snapshotOf(harness.store)]);
  };
  moveBlocksTo(null);
  const expected = run(() => undefined);
  moveBlocksTo(pages);
  Object.assign(meter, { progress: promoteYoungBlocks, report: promoteYoungBlocks });
  onTestFinished(() => ['progress', 'report'].forEach((name) => Reflect.deleteProperty(meter, name)));
  expect(run((round) => round % 30 === 0 && collect()) === expected).toBe(true);
});

test.each([
  ['a capped stream', ['XADD', 's', 'MAXLEN', '3', '*', 'field', 'v'.repeat(1800)]],
  ['a bitmap that a script changes', ['EVAL', "redis.call('BITFIELD', 'b', 'INCRBY', 'u8', 0, 1)", '0']],
  ['a result of BITOP', ['BITOP', 'NOT', 'result', 'b']],
])('the short-lived blocks of %s take no pages', (_name, args) => {
  const harness = new Harness();
  harness.run('SETBIT', 'b', '65535', '1');
  for (let at = 0; at < 4 * YOUNG_BLOCKS_MAX; at++) harness.run(...args);
  expect(pages.bytes).toBeLessThanOrEqual(4 * CHUNK_BYTES);
});

test('a mutable string takes no memory for the rest of its last chunk', () => {
  const bytes = new Bytes();
  bytes.set(CHUNK_BYTES + 15, 1);
  promoteYoungBlocks();
  expect(pages.bytes).toBeLessThan(CHUNK_BYTES / 8);
});

test('a short chunk reads as zeros after its end, and grows without a charge', () => {
  const [bytes, neighbor] = [new Bytes(), new Bytes()];
  bytes.fork();
  for (const each of [bytes, neighbor]) each.write(0, 'x'.repeat(32));
  promoteYoungBlocks();
  bytes.grow(100);
  expect([bytes.at(32), bytes.slice(31, 34)]).toEqual([0, 'x\0\0']);
  meter.left = 0;
  onTestFinished(() => meter.turnOff());
  bytes.set(33, 1);
  expect([bytes.slice(31, 35), neighbor.toString()]).toEqual(['x\0\x01\0', 'x'.repeat(32)]);
});

test('the blocks that only a copy keeps are moved to the pages', () => {
  const harness = new Harness();
  for (let at = 0; at < 100; at++) {
    harness.run('SETBIT', 'b', `${65_535 - at}`, '1');
    harness.run('COPY', 'b', `copy:${at}`);
  }
  expect(pages.bytes).toBeGreaterThanOrEqual(100 * CHUNK_BYTES);
});
