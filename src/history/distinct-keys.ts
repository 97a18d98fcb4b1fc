/**
 * Counts distinct keys in bounded memory. It keeps a hash of each key. Whenever there are too many, it keeps
 * only the half that a further bit of the hash selects, and the count becomes an estimate within about 1 %.
 */
import { fnv1a } from '../store/base/fnv.ts';
import { absorb, finish } from '../store/base/word-hash.ts';

export const EXACT_KEYS_MAX: number = 2 ** 17;
const WORD = 2 ** 32;

export class DistinctKeys {
  /** An open-addressing table of 52-bit hashes, at most half full. 0 is an empty slot. */
  #slots = new Float64Array(4);
  #size = 0;
  /** A hash is kept if these of its upper 20 bits are 0. */
  #mask = 0;

  get count(): number {
    return this.#size * (this.#mask + 1);
  }

  get isExact(): boolean {
    return this.#mask === 0;
  }

  add(key: string): void {
    const upper = finish(fnv1a(key)) >>> 12;
    if ((upper & this.#mask) !== 0) return;
    this.#insert(upper * WORD + (finish(absorb(0, key)) >>> 0) || 1);
    if (2 * this.#size <= this.#slots.length) return;
    const old = this.#slots;
    if (this.#size > EXACT_KEYS_MAX) this.#mask = 2 * this.#mask + 1;
    this.#slots = new Float64Array(Math.min(2 * old.length, 2 * EXACT_KEYS_MAX));
    this.#size = 0;
    for (const hash of old) if (hash !== 0 && ((hash / WORD) & this.#mask) === 0) this.#insert(hash);
  }

  #insert(hash: number): void {
    const slots = this.#slots;
    let at = hash & (slots.length - 1);
    while (slots[at] !== 0 && slots[at] !== hash) at = (at + 1) & (slots.length - 1);
    if (slots[at] === 0) this.#size++;
    slots[at] = hash;
  }
}
