import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Spool } from './spool.ts';

const CHUNK_BYTES = 700_001;

test('returns the bytes in order while it moves between memory and files', async () => {
  const spool = new Spool();
  const reader = spool[Symbol.asyncIterator]();
  for (const count of [1, 8, 2, 100, 1]) {
    const written = Array.from({ length: count }, () => randomBytes(CHUNK_BYTES));
    for (const chunk of written) spool.write(chunk);
    const read: Buffer[] = [];
    while (!spool.isEmpty) read.push((await reader.next()).value as Buffer);
    expect(Buffer.concat(read).equals(Buffer.concat(written))).toBe(true);
    expect(spool.bytes).toBe(0);
  }
  const last = reader.next();
  spool.end();
  expect((await last).done).toBe(true);
});

test('names the directory and the remedy if a file cannot be written', () => {
  vi.stubEnv('TMPDIR', '/nonexistent');
  onTestFinished(() => void vi.unstubAllEnvs());
  const spool = new Spool();
  expect(() => {
    for (let left = 8; left > 0; left--) spool.write(Buffer.alloc(CHUNK_BYTES));
  }).toThrow(/can't be written to \/nonexistent: .*set TMPDIR/);
});
