/** The order in which entries are evicted. */
import type { StateMachine } from '../store/state-machine.ts';
import type { Eviction } from './options.ts';

export interface EvictionOrder {
  /** Notes a read or write of the key. */
  used(key: string): void;
  /** Notes that the key no longer exists. */
  gone(key: string): void;
  /** Notes that all keys are gone. */
  cleared(): void;
  /** Returns the key to evict next; undefined if no key may be evicted. */
  next(): string | undefined;
}

/** Returns the order for an eviction; null for `none`. */
export function evictionOrder(eviction: Eviction, machine: StateMachine): EvictionOrder | null {
  switch (eviction) {
    case 'none':
      return null;
    case 'lru':
      return new LeastRecentlyUsed();
    case 'lfu':
      return new LeastFrequentlyUsed();
    case 'random':
      return { ...careless, next: () => machine.sampleKeys('all', 1, Math.random)[0]?.key };
    case 'ttl':
      return { ...careless, next: () => machine.dueKeys(Number.MAX_SAFE_INTEGER, 1)[0] };
  }
}

const careless = { used(): void {}, gone(): void {}, cleared(): void {} };

/** Exact LRU: a `Set` keeps the order in which keys were added. */
class LeastRecentlyUsed implements EvictionOrder {
  readonly #keys = new Set<string>();

  used(key: string): void {
    this.#keys.delete(key);
    this.#keys.add(key);
  }

  gone(key: string): void {
    this.#keys.delete(key);
  }

  cleared(): void {
    this.#keys.clear();
  }

  next(): string | undefined {
    return first(this.#keys);
  }
}

/**
 * Exact LFU in O(1). Keys are grouped by their number of uses. In a group, the key that reached the number
 * first is evicted first. An evicted key that returns starts again at one use.
 */
class LeastFrequentlyUsed implements EvictionOrder {
  readonly #uses = new Map<string, number>();
  readonly #keys = new Map<number, Set<string>>();
  /** No key has fewer uses than this number. */
  #least = 1;

  used(key: string): void {
    const uses = this.#uses.get(key) ?? 0;
    if (uses > 0) this.#leave(key, uses);
    else this.#least = 1;
    this.#uses.set(key, uses + 1);
    const there = this.#keys.get(uses + 1);
    if (there === undefined) this.#keys.set(uses + 1, new Set([key]));
    else there.add(key);
    if (this.#least === uses && !this.#keys.has(uses)) this.#least = uses + 1;
  }

  gone(key: string): void {
    const uses = this.#uses.get(key);
    if (uses === undefined) return;
    this.#uses.delete(key);
    this.#leave(key, uses);
  }

  cleared(): void {
    this.#uses.clear();
    this.#keys.clear();
    this.#least = 1;
  }

  next(): string | undefined {
    if (this.#uses.size === 0) return undefined;
    let there = this.#keys.get(this.#least);
    // Only happens after the last key with the lowest number was removed.
    if (there === undefined) {
      this.#least = Math.min(...this.#keys.keys());
      there = this.#keys.get(this.#least);
    }
    return there === undefined ? undefined : first(there);
  }

  #leave(key: string, uses: number): void {
    const there = this.#keys.get(uses);
    there?.delete(key);
    if (there?.size === 0) this.#keys.delete(uses);
  }
}

function first(keys: ReadonlySet<string>): string | undefined {
  for (const key of keys) return key;
  return undefined;
}
