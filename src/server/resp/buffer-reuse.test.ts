import { expect, onTestFinished, test, vi } from 'vitest';
import { BufferPool } from '../buffer-pool.ts';
import { RequestParser } from './parser.ts';
import { RespWriter } from './writer.ts';

const SIZE = 64 * 1024;

test('spare buffers are dropped beyond the limit, and when they are not needed', () => {
  const pool = new BufferPool();
  pool.trim(4 * SIZE);
  for (const buffer of Array.from({ length: 6 }, () => pool.acquire(SIZE - 1))) pool.release(buffer);
  expect(pool.spareBytes).toBe(4 * SIZE);
  pool.trim(3 * SIZE);
  expect(pool.spareBytes).toBe(3 * SIZE);
  pool.release(pool.acquire(SIZE));
  pool.trim(Infinity);
  expect(pool.spareBytes).toBe(SIZE);
  pool.trim(Infinity);
  expect(pool.spareBytes).toBe(0);
});

test.each([20_000, 100_000, 500_000])(
  'values of %d bytes are received and sent without new buffers',
  (length) => {
    const [parser, writer] = [new RequestParser(Infinity), new RespWriter()];
    const input = Buffer.from(`*2\r\n$4\r\nECHO\r\n$${length}\r\n${'x'.repeat(length)}\r\n`.repeat(4));
    const echo = (): void => {
      for (let at = 0; at < input.length; at += SIZE) {
        parser.push(input.subarray(at, at + SIZE));
        for (let args = parser.next(); args !== null; args = parser.next()) {
          writer.bulk(args[1]!);
          writer.bulkOf(input, 0, length);
          writer.moveTo({ put() {} }, Infinity);
        }
        parser.release();
      }
    };
    echo();
    const spies = [vi.spyOn(Buffer, 'allocUnsafeSlow'), vi.spyOn(Buffer, 'concat'), vi.spyOn(Buffer, 'from')];
    onTestFinished(() => void vi.restoreAllMocks());
    echo();
    expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0]);
  },
);
