import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FRAME, FrameReader, FrameWriter } from './protocol.ts';

test('frames arrive as they were written, however the bytes are divided', async () => {
  const outputs = fc.array(fc.tuple(fc.integer({ min: 1, max: 3 }), fc.nat(70_000), fc.boolean()), {
    maxLength: 6,
  });
  await fc.assert(
    fc.property(outputs, fc.integer({ min: 13, max: 40_000 }), (written, chunkBytes) => {
      const [expected, received] = [
        ['', '', '', ''],
        ['', '', '', ''],
      ] as [string[], string[]];
      const reader = new FrameReader(({ type, attempt, first, second, flags, payload }) => {
        received[attempt] +=
          payload.toString() + (type === FRAME.checkpoint ? `[${first} ${second} ${flags}]` : '');
      });
      const writer = new FrameWriter(
        () => {},
        (bytes) => {
          for (let at = 0; at < bytes.length; at += chunkBytes) {
            const chunk = Buffer.from(bytes.subarray(at, at + chunkBytes));
            reader.push(chunk, chunk.length);
            chunk.fill(0);
          }
        },
      );
      written.forEach(([attempt, length, hasCheckpoint], at) => {
        writer.addBytes(FRAME.output, attempt, Buffer.alloc(length, String(at)));
        if (hasCheckpoint) writer.addCheckpoint(attempt, 2 ** 40 + at, at, 2);
        expected[attempt] += String(at).repeat(length) + (hasCheckpoint ? `[${2 ** 40 + at} ${at} 2]` : '');
      });
      writer.flush();
      expect(received.join() === expected.join()).toBe(true);
    }),
  );
});

test('replies of megabytes pass through one small buffer', () => {
  const buffers = new Set<ArrayBufferLike>();
  let sentBytes = 0;
  const writer = new FrameWriter(
    () => {},
    (bytes) => {
      buffers.add(bytes.buffer);
      sentBytes += bytes.length;
    },
  );
  for (let turn = 0; turn < 3; turn++) {
    writer.addBytes(FRAME.output, 1, Buffer.alloc(3_000_000));
    writer.flush();
  }
  expect(sentBytes).toBeGreaterThan(9_000_000);
  expect([...buffers].map(({ byteLength }) => byteLength < 2 ** 20)).toEqual([true]);
});
