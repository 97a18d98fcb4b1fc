/** Seeded names and values, so that every server receives the same data. */
import { createCipheriv } from 'node:crypto';
import { Random } from '../../src/raft/random.ts';

const ZEROS = Buffer.alloc(2 ** 20);

/** Returns eight hexadecimal digits that look random. Different numbers give different ids. */
export function idOf(number: number): string {
  return (new Random(number).next() * 2 ** 32).toString(16).padStart(8, '0');
}

/** A stream of values. It is the output of a cipher, so no compression finds a repetition in it. */
export class Content {
  readonly #cipher;
  readonly #random: Random;
  #block = Buffer.alloc(0);
  #used = 0;

  constructor(seed: number) {
    this.#cipher = createCipheriv('aes-128-ctr', Buffer.alloc(16, seed), Buffer.alloc(16));
    this.#random = new Random(seed);
  }

  /** Includes both bounds. */
  integer(min: number, max: number): number {
    return Math.floor(this.#random.between(min, max + 1));
  }

  timestamp(): string {
    return String(this.integer(1.7e12, 1.8e12));
  }

  bytes(length: number): string {
    return this.#take(length, 'latin1');
  }

  text(length: number): string {
    return this.#take(length, 'base64url').slice(0, length);
  }

  #take(length: number, encoding: BufferEncoding): string {
    if (this.#used + length > this.#block.length) {
      this.#block = this.#cipher.update(ZEROS);
      this.#used = 0;
    }
    this.#used += length;
    return this.#block.toString(encoding, this.#used - length, this.#used);
  }
}
