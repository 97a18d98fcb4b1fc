/**
 * The values that `get` has returned, by the caller's key. V8 remembers the hash of a string, whereas the
 * store hashes every character again, which is most of the cost of a read in a small store.
 */
import type { Bytes } from '../common/text.ts';

/** About 5 MB. A full cache takes no further keys, so its benefit fades as the store grows. */
const KEYS_MAX = 128 * 1024;
/** In a larger store, the misses would cost more than the hits save. */
const STORE_KEYS_MAX = 3 * KEYS_MAX;

export class TextCache {
  readonly #texts = new Map<Bytes, string>();

  get(key: Bytes): string | undefined {
    return this.#texts.size === 0 ? undefined : this.#texts.get(key);
  }

  /** Key and text must be ASCII, and must not expire. */
  add(key: string, text: string, storeKeys: number): void {
    if (storeKeys > STORE_KEYS_MAX) this.clear();
    else if (this.#texts.size < KEYS_MAX) this.#texts.set(key, text);
  }

  changed(key: string): void {
    if (this.#texts.size > 0) this.#texts.delete(key);
  }

  clear(): void {
    if (this.#texts.size > 0) this.#texts.clear();
  }
}
