import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { readAhead } from './read-ahead.ts';

const FILES = Array.from({ length: 50 }, (_, at) => at);

/** Each file has ten pieces of ten bytes, and later files arrive sooner. */
function source(broken = -1) {
  const counts = { opened: 0, open: 0, mostOpen: 0, bytes: 0 };
  async function* piecesOf(file: number) {
    try {
      for (let piece = 0; piece < 10; piece++) {
        for (let turn = file; turn < FILES.length; turn += 10) await nextTurn();
        if (file === broken) throw new Error(`file ${file} is broken`);
        counts.bytes += 10;
        yield Buffer.alloc(10, file);
      }
    } finally {
      counts.open--;
    }
  }
  const open = async (file: number) => {
    counts.opened++;
    counts.mostOpen = Math.max(counts.mostOpen, ++counts.open);
    return piecesOf(file);
  };
  return { counts, open };
}

test('files are read several at once, and arrive whole and in order', async () => {
  const { counts, open } = source();
  const all = await Array.fromAsync(readAhead(FILES, open, 8));
  expect(all.map(([file, pieces]) => [file, Buffer.concat(pieces)])).toEqual(
    FILES.map((file) => [file, Buffer.alloc(100, file)]),
  );
  expect(counts.mostOpen).toBe(8);
});

test.each([1, 250])(
  'a slow consumer holds at most %i bytes, the next file and a piece of each other',
  async (bytesMax) => {
    const { counts, open } = source();
    let consumed = 0;
    for await (const [, pieces] of readAhead(FILES, open, 8, bytesMax)) {
      for (let turn = 0; turn < 100; turn++) await nextTurn();
      expect(counts.bytes - consumed).toBeLessThanOrEqual(bytesMax + 100 + 8 * 10);
      consumed += Buffer.concat(pieces).length;
    }
    expect(consumed).toBe(5000);
  },
);

test('a broken file is an error only when its turn comes, and no file stays open', async () => {
  const { counts, open } = source(5);
  for await (const [file] of readAhead(FILES, open, 8, 250)) if (file === 4) break;
  expect(counts.open).toBe(0);
  await expect(Array.fromAsync(readAhead(FILES, open, 8))).rejects.toThrow('file 5 is broken');
  expect(counts.open).toBe(0);
});
