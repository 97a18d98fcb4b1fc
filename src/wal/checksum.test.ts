import { createHash } from 'node:crypto';
import * as zlib from 'node:zlib';
import { expect, test } from 'vitest';
import { combineCrc32, crc32, crc32OfPayload, LONG_PAYLOAD_BYTES } from './checksum.ts';

test.each([0, 1, 0x8000_0000, 0xffff_ffff])('equals the CRC-32 of zlib, starting from %i', (initial) => {
  const bytes = createHash('shake128', { outputLength: 400 }).update(`${initial}`).digest();
  for (let start = 0; start < 5; start++)
    for (let end = start; end <= bytes.length; end++)
      expect(crc32(bytes, start, end, initial)).toBe(zlib.crc32(bytes.subarray(start, end), initial));
});

test.each([0, 1, 255, LONG_PAYLOAD_BYTES - 1, LONG_PAYLOAD_BYTES, 60_001, 2 ** 24 - 1])(
  'the checksum of %i bytes can be reused after any other bytes',
  (length) => {
    const bytes = createHash('shake128', { outputLength: length }).update(`${length}`).digest();
    for (const initial of [0, 1, 0x8000_0000, 0xdead_beef, 0xffff_ffff]) {
      const expected = zlib.crc32(bytes.length === 0 ? '' : bytes, initial);
      expect(combineCrc32(initial, zlib.crc32(bytes), length)).toBe(expected);
      expect(crc32OfPayload(bytes, initial)).toBe(expected);
    }
  },
);
