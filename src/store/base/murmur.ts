/**
 * MurmurHash64A, the 64-bit hash of Redis's HyperLogLogs and Bloom filters, computed in halves of 32 bits.
 * With BigInts it takes twenty times as long.
 */

const FACTOR_HIGH = 0xc6a4_a793;
const FACTOR_LOW = 0x5bd1_e995;
/** `low ^= high >>> SHIFT` computes Murmur's `hash ^= hash >> 47`. */
const SHIFT = 15;

/** The upper half of `high`:`low` times Murmur's constant, modulo 2^64. Uses only 32-bit arithmetic. */
function upperProduct(high: number, low: number): number {
  const upper = low >>> 16;
  const lower = low & 0xffff;
  const middle = (Math.imul(upper, FACTOR_LOW & 0xffff) + (Math.imul(lower, FACTOR_LOW & 0xffff) >>> 16)) | 0;
  const carry = (middle & 0xffff) + Math.imul(lower, FACTOR_LOW >>> 16);
  const ofLows = (Math.imul(upper, FACTOR_LOW >>> 16) + (middle >>> 16) + (carry >>> 16)) | 0;
  return (ofLows + Math.imul(low, FACTOR_HIGH) + Math.imul(high, FACTOR_LOW)) | 0;
}

/** Hashes byte strings. The result stays in `high` and `low` until the next call. */
export class Murmur64 {
  /** The unsigned halves of the last hash. */
  high = 0;
  low = 0;

  hash(text: string, seedHigh: number, seedLow: number): void {
    let high = upperProduct(0, text.length) ^ seedHigh;
    let low = Math.imul(text.length, FACTOR_LOW) ^ seedLow;
    const whole = text.length - (text.length % 8);
    for (let at = 0; at < whole; at += 8) {
      const word = wordAt(text, at);
      const mixedHigh = upperProduct(wordAt(text, at + 4), word);
      const mixedLow = Math.imul(word, FACTOR_LOW) ^ (mixedHigh >>> SHIFT);
      low ^= Math.imul(mixedLow, FACTOR_LOW);
      high = upperProduct(high ^ upperProduct(mixedHigh, mixedLow), low);
      low = Math.imul(low, FACTOR_LOW);
    }
    if (whole < text.length) {
      for (let at = whole; at < text.length; at++) {
        const place = at - whole;
        if (place < 4) low ^= text.charCodeAt(at) << (8 * place);
        else high ^= text.charCodeAt(at) << (8 * (place - 4));
      }
      high = upperProduct(high, low);
      low = Math.imul(low, FACTOR_LOW);
    }
    low ^= high >>> SHIFT;
    high = upperProduct(high, low);
    this.high = high >>> 0;
    this.low = (Math.imul(low, FACTOR_LOW) ^ (high >>> SHIFT)) >>> 0;
  }
}

/** Four characters from `at` on, the first one in the lowest bits. */
function wordAt(text: string, at: number): number {
  return (
    text.charCodeAt(at) |
    (text.charCodeAt(at + 1) << 8) |
    (text.charCodeAt(at + 2) << 16) |
    (text.charCodeAt(at + 3) << 24)
  );
}
