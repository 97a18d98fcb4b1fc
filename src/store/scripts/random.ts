/**
 * The generator behind `math.random` in Redis's scripts (drand48, with its constants), so that
 * `math.randomseed` yields the same numbers as in Redis. Multiplication is split into two halves, because a
 * double cannot hold the product of two 48-bit numbers.
 */
import { finish, mix } from '../base/word-hash.ts';

const MULTIPLIER_HIGH = 0x5_deec;
const MULTIPLIER_LOW = 0xe66d;
const INCREMENT = 0xb;
const SEED_LOW = 0x330e;
const RANGE_16 = 0x1_0000;
const RANGE_24 = 0x100_0000;
const RANGE_32 = 0x1_0000_0000;
const FEISTEL_ROUNDS = 4;
/** The largest result of `lrand48`. */
const MAX = 0x7fff_ffff;

export class RedisRandom {
  /** The 48-bit state: its upper 32 bits and its lower 16 bits. */
  #high = 0;
  #low = 0;

  /** `seed`: 32 bits. */
  seed(seed: number): void {
    this.#high = seed >>> 0;
    this.#low = SEED_LOW;
  }

  /**
   * Sets all 48 bits of the state to a permutation of `number`, which `key` selects. With one key, no two
   * numbers that are less than 2^48 apart give the same sequence. Seeds of 32 bits would repeat an id that a
   * script builds from random digits after about 80,000 calls.
   */
  seedUniquely(number: number, key: number): void {
    // A Feistel network is a permutation, whichever function mixes the halves.
    let left = Math.floor(number / RANGE_24) % RANGE_24;
    let right = number % RANGE_24;
    for (let round = 0; round < FEISTEL_ROUNDS; round++) {
      const mixed = left ^ (finish(mix(key + round, right)) >>> 8);
      left = right;
      right = mixed;
    }
    this.#high = left * 0x100 + (right >>> 16);
    this.#low = right % RANGE_16;
  }

  /** The next number in [0, 1). */
  next(): number {
    const low = this.#low * MULTIPLIER_LOW + INCREMENT;
    const carry = Math.floor(low / RANGE_16);
    // Only the lower 48 bits of the product are needed. This computes the upper 32 of those.
    const high =
      productLow32(this.#high, MULTIPLIER_LOW) +
      productLow32(this.#low, MULTIPLIER_HIGH) +
      productHigh(this.#high) +
      carry;
    this.#low = low % RANGE_16;
    this.#high = high % RANGE_32;
    return (Math.floor(this.#high / 2) % MAX) / MAX;
  }
}

/** The lower 32 bits of a product. */
function productLow32(left: number, right: number): number {
  return Math.imul(left, right) >>> 0;
}

/** The partial product of the upper halves of both factors, which is shifted left by another 16 bits. */
function productHigh(high: number): number {
  return (Math.imul(high, MULTIPLIER_HIGH) << 16) >>> 0;
}
