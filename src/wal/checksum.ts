/**
 * The CRC-32 of log records, frames and snapshots.
 *
 * Most records and frames are short, and a call of zlib with a view of the bytes costs more than computing
 * their checksum here. A long payload is part of several checksums: of the frame for each follower, and of
 * the record. It is read only once, because a CRC is linear. That of `a` followed by `b` is
 * `crc(a) · x^(8 · b.length) + crc(b)`, modulo the polynomial.
 */
import * as zlib from 'node:zlib';

const SHORT_BYTES_MAX = 256;
/** From this size on, a payload is neither copied into frames nor read for each checksum. */
export const LONG_PAYLOAD_BYTES: number = 4 * 1024;
/** The bits of a CRC are reversed: the highest is the coefficient of x^0. */
const POLYNOMIAL = 0xedb88320;
const X_TO_THE_8 = 0x0080_0000;

/** Four tables of 256 entries. Table n holds the CRC of a byte that n zero bytes follow. */
const TABLES = new Int32Array(4 * 256);
for (let at = 0; at < TABLES.length; at++) {
  let crc = at < 256 ? at : (TABLES[at - 256] as number);
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
  TABLES[at] = crc;
}

/** Returns `zlib.crc32(bytes.subarray(start, end), initial)`. The range must be within `bytes`. */
export function crc32(bytes: Uint8Array, start: number, end: number, initial: number): number {
  if (end - start > SHORT_BYTES_MAX) return zlib.crc32(bytes.subarray(start, end), initial);
  let crc = ~initial;
  let at = start;
  for (; at + 4 <= end; at += 4)
    crc =
      (TABLES[768 + ((crc ^ (bytes[at] as number)) & 0xff)] as number) ^
      (TABLES[512 + (((crc >>> 8) ^ (bytes[at + 1] as number)) & 0xff)] as number) ^
      (TABLES[256 + (((crc >>> 16) ^ (bytes[at + 2] as number)) & 0xff)] as number) ^
      (TABLES[(crc >>> 24) ^ (bytes[at + 3] as number)] as number);
  for (; at < end; at++) crc = (crc >>> 8) ^ (TABLES[(crc ^ (bytes[at] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

/** Returns the product of two polynomials, modulo that of the CRC. */
function multiply(left: number, right: number): number {
  let product = 0;
  for (let rest = left | 0, factor = right | 0; rest !== 0; rest <<= 1) {
    product ^= factor & (rest >> 31);
    factor = (factor >>> 1) ^ (POLYNOMIAL & -(factor & 1));
  }
  return product;
}

/** Element n is x^(8 · 2^n). */
const POWERS = new Int32Array(32).fill(X_TO_THE_8);
for (let at = 1; at < POWERS.length; at++)
  POWERS[at] = multiply(POWERS[at - 1] as number, POWERS[at - 1] as number);

/** Returns the CRC-32 of two concatenated byte strings from their own, and the length of the second. */
export function combineCrc32(first: number, second: number, secondBytes: number): number {
  let shifted = first;
  for (let rest = secondBytes, at = 0; rest !== 0; rest >>>= 1, at++)
    if ((rest & 1) !== 0) shifted = multiply(shifted, POWERS[at] as number);
  return (shifted ^ second) >>> 0;
}

const payloadChecksums = new WeakMap<Uint8Array, number>();

/** Returns `zlib.crc32(payload, initial)` for the payload of a log entry, whose bytes never change. */
export function crc32OfPayload(payload: Uint8Array, initial: number): number {
  if (payload.length < LONG_PAYLOAD_BYTES) return crc32(payload, 0, payload.length, initial);
  let checksum = payloadChecksums.get(payload);
  if (checksum === undefined) payloadChecksums.set(payload, (checksum = zlib.crc32(payload)));
  return combineCrc32(initial, checksum, payload.length);
}
