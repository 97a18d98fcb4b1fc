/** The order in which entries are evicted. */
import { PartitionedMap } from '../store/base/partitioned-map.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { nextTurn } from '../time/real-clock.ts';
import type { Eviction } from './options.ts';
import { allKeys } from './scan.ts';

/** Number of random keys to sample before searching all keys for one that may be evicted. */
const SAMPLES_MAX = 1000;
const KEYS_PER_TURN = 4096;
/** Estimated memory of a key in the order of LRU or LFU. */
export const ORDER_BYTES_PER_KEY = 128;

export interface EvictionOrder {
  /** Records a read or write of the key. */
  used(key: string): void;
  /** Records that the key no longer exists. */
  gone(key: string): void;
  /** Records that the store has a new set of keys. Takes time for each of them, unless it was prepared. */
  replaced(): void;
  /**
   * Does the work of `replaced` ahead and in slices, for the machine whose keys the store is about to get.
   */
  prepare(source: StateMachine): Promise<void>;
  /**
   * Returns the key to evict next; undefined if no key may be evicted. `spared`: keys that must not be
   * evicted, besides leased keys and locks.
   */
  next(spared: ReadonlySet<string>): string | undefined;
}

/** Returns the order for an eviction policy; null for `none`. */
export function evictionOrder(eviction: Eviction, machine: StateMachine): EvictionOrder | null {
  switch (eviction) {
    case 'none':
      return null;
    case 'lru':
      return byUse(0, machine);
    case 'lfu':
      return byUse(1, machine);
    case 'random':
      return { ...noTracking, next: (spared) => randomKey(machine, spared) };
    case 'ttl':
      return { ...noTracking, next: (spared) => firstToExpire(machine, spared) };
  }
}

/** Drops leased keys and locks from the order when they reach its front. Their next use adds them again. */
function byUse(step: 0 | 1, machine: StateMachine): EvictionOrder {
  let order = new UseOrder(step);
  let prepared: UseOrder | null = null;
  return {
    used: (key) => order.used(key),
    gone: (key) => order.gone(key),
    replaced() {
      order = prepared ?? new UseOrder(step);
      if (prepared === null) for (const key of allKeys(machine)) order.used(key);
      prepared = null;
    },
    async prepare(source) {
      const filled = new UseOrder(step);
      let count = 0;
      for (const key of allKeys(source)) {
        filled.used(key);
        if (++count % KEYS_PER_TURN === 0) await nextTurn();
      }
      prepared = filled;
    },
    next(spared) {
      for (;;) {
        const key = order.next(spared);
        if (key === undefined || !machine.isPinned(key)) return key;
        order.gone(key);
      }
    },
  };
}

const noTracking = {
  used(): void {},
  gone(): void {},
  replaced(): void {},
  async prepare(): Promise<void> {},
};

function randomKey(machine: StateMachine, spared: ReadonlySet<string>): string | undefined {
  if (!machine.hasEvictable('size')) return undefined;
  for (let left = SAMPLES_MAX; left > 0; left--) {
    const key = machine.databases.at(0).sample('all', Math.random)?.key;
    if (key !== undefined && !spared.has(key) && !machine.isPinned(key)) return key;
  }
  for (const key of allKeys(machine)) if (!spared.has(key) && !machine.isPinned(key)) return key;
  return undefined;
}

function firstToExpire(machine: StateMachine, spared: ReadonlySet<string>): string | undefined {
  for (let count = 1; ; count *= 2) {
    const keys = machine.dueKeys(Number.MAX_SAFE_INTEGER, count);
    const key = keys.find((each) => !spared.has(each) && !machine.isPinned(each));
    if (key !== undefined || keys.length < count) return key;
  }
}

class Link {
  readonly key: string;
  uses = 0;
  before: Link = this;
  after: Link = this;

  constructor(key: string) {
    this.key = key;
  }
}

/**
 * Exact LFU and LRU in O(1). The keys form a circular linked list, ordered by use count and then by last use.
 * LRU does not count uses. An evicted key that is written again starts with a count of 0.
 */
export class UseOrder {
  readonly #step: number;
  readonly #links = new PartitionedMap<Link>();
  readonly #ring = new Link('');
  /** The last link for each use count. */
  readonly #lasts = new Map<number, Link>();

  /** `step`: the increment of the use count per use: 0 for LRU, 1 for LFU. */
  constructor(step: 0 | 1) {
    this.#step = step;
  }

  used(key: string): void {
    let link = this.#links.get(key);
    let before = this.#ring;
    if (link === undefined) this.#links.add(key, (link = new Link(key)));
    else {
      this.#unlink(link);
      before = this.#lasts.get(link.uses) ?? link.before;
      link.uses += this.#step;
    }
    link.before = this.#lasts.get(link.uses) ?? before;
    link.after = link.before.after;
    link.before.after = link;
    link.after.before = link;
    this.#lasts.set(link.uses, link);
  }

  gone(key: string): void {
    const link = this.#links.get(key);
    if (link === undefined) return;
    this.#unlink(link);
    this.#links.delete(key);
  }

  next(spared: ReadonlySet<string>): string | undefined {
    for (let link = this.#ring.after; link !== this.#ring; link = link.after)
      if (!spared.has(link.key)) return link.key;
    return undefined;
  }

  #unlink(link: Link): void {
    const { before, after, uses } = link;
    before.after = after;
    after.before = before;
    if (after !== this.#ring && after.uses === uses) return;
    if (before !== this.#ring && before.uses === uses) this.#lasts.set(uses, before);
    else this.#lasts.delete(uses);
  }
}
