/**
 * Decides what happens when keys and values exceed their memory limit: `maxmemory`, or the heap capacity of
 * the smallest node.
 *
 * If the policy allows it, keys are evicted. The leader chooses them from its own access statistics, and the
 * log carries their names, so every node evicts the same keys at the same log position. As in Redis, the
 * leader samples a few random keys (`maxmemory-samples`) and picks the best candidate under the policy. Keys
 * are evicted by the entries that need the memory, so usage can exceed the limit by the content of one or two
 * entries.
 *
 * If nothing may be evicted, the leader rejects commands that need memory before they reach the log. Scripts,
 * and commands that use little memory and may be needed to free some, are accepted until the heap's reserve,
 * or its pages, are used up. What an accepted request may allocate is limited by the allowance in its entry:
 * see `store/budget.ts`.
 */
import type { NodeCapacity } from '../../memory/node-capacity.ts';
import {
  type Allowance,
  allowanceFor,
  REQUEST_BYTES_MAX,
  REQUEST_BYTES_MIN,
  requestBytes,
  UNLIMITED,
} from '../../store/budget.ts';
import { mayGrow } from '../../store/command.ts';
import { runsWritingScript } from '../../store/commands/on-behalf.ts';
import { settingError } from '../../store/commands/settings.ts';
import { evictionPolicy, excessBytes, mayEvict } from '../../store/replicated/memory.ts';
import { Random } from '../../store/base/random.ts';
import { settings, type EvictionPolicy } from '../../store/replicated/settings.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { KeyUse } from '../../store/store-state.ts';
import type { Request } from './request.ts';
import { outOfMemory } from '../errors.ts';

/**
 * Maximum keys that one entry may evict. An entry with many requests may evict two per request, if that is
 * more.
 */
const KEYS_MAX = 1000;
/** Samples in a row without a new key after which the search ends. */
const EMPTY_SAMPLES_MAX = 16;

/** How much data a heap can hold. */
export type HeapLimits = Pick<
  NodeCapacity,
  'limit' | 'reserve' | 'outOfPages' | 'offHeap' | 'deletedOffHeap'
>;

export interface EvictionOptions {
  readonly store: StateMachine;
  /** The heap capacity of this process; without it the only limit is `maxmemory`. */
  readonly heap: HeapLimits | null;
  /** The nodes with the smallest capacity. */
  readonly smallest: () => readonly string[];
  /** Bytes of pending requests, most of which become data. */
  readonly pendingBytes: () => number;
}

export class Eviction {
  readonly #options: EvictionOptions;
  readonly #random = new Random();
  /**
   * The write number at which all sampled keys were in locked slots. Eviction pauses until the next write.
   */
  #pausedAt = -1;

  constructor(options: EvictionOptions) {
    this.#options = options;
    this.#random.seed(1, 1);
  }

  /** Bytes that keys and values may take. */
  get limit(): number {
    const maxmemory = Number(this.#options.store.setting('maxmemory'));
    return Math.min(this.#heapLimit, maxmemory === 0 ? Infinity : maxmemory);
  }

  get #heapLimit(): number {
    const { store, heap, pendingBytes } = this.#options;
    // At least 1, because a limit of 0 would mean unlimited.
    return heap === null ? Infinity : Math.max(1, heap.limit(store.bytes + pendingBytes()));
  }

  /** Whether keys have to be evicted, and may be. */
  get due(): boolean {
    const { store } = this.#options;
    return this.#excess() > 0 && mayEvict(store, store.meta) && store.writeNumber !== this.#pausedAt;
  }

  #excess(): number {
    const { store } = this.#options;
    return Math.max(excessBytes(store, store.meta), this.#beyondHeap(0));
  }

  /** Bytes by which the heap limit would be exceeded if `more` bytes were added. */
  #beyondHeap(more: number): number {
    const { store, heap, pendingBytes } = this.#options;
    if (heap === null) return -Infinity;
    const counted = store.bytes + pendingBytes();
    return counted + more - heap.limit(counted);
  }

  /**
   * Returns the resource limit for the requests of an entry; null if there is none. `expected`: bytes by
   * which the data will have grown by then.
   */
  allowance(expected = 0): Allowance | null {
    const { store, heap, pendingBytes } = this.#options;
    if (heap === null) return null;
    const ceiling = this.#heapLimit + heap.reserve - expected;
    const deleted = heap.deletedOffHeap(store.bytes);
    return allowanceFor(store.bytes, pendingBytes(), ceiling - deleted, heap.offHeap - deleted);
  }

  /**
   * Bytes that a read may allocate. Even an overfull node grants the reserve, so that its keys can be listed.
   */
  get readBytes(): number {
    const { store, heap } = this.#options;
    const reserve = Math.min(heap?.reserve ?? 0, REQUEST_BYTES_MAX);
    return Math.floor(Math.max(reserve, requestBytes(this.allowance() ?? UNLIMITED, store.bytes)));
  }

  /** Returns the error for a request of `bytes` that there is no memory for; otherwise `null`. */
  memoryError(request: Request, bytes: number): string | null {
    if (request.kind !== 'command' && request.kind !== 'transaction') return null;
    if (request.kind === 'command' && !request.command.write) return null;
    const { store, heap } = this.#options;
    const { meta } = store;
    if (request.kind === 'command' && request.command.name === 'config|set')
      return this.#maxmemoryError(request.args);
    const beyondHeap = this.#beyondHeap(bytes);
    if (beyondHeap <= 0 && excessBytes(store, meta) <= 0) return null;
    const calls = request.kind === 'command' ? [request] : request.calls;
    // In a transaction, earlier commands may change what a later one adds.
    const grows =
      request.kind === 'command'
        ? mayGrow(request.command, request.args, store.databases.at(request.database ?? 0))
        : calls.some(({ command }) => command.flags.includes('denyoom'));
    const evicts = mayEvict(store, meta);
    // Eviction may not keep up with incoming writes. The pages that it frees count as used until V8 collects
    // them.
    const exhausted = heap !== null && (beyondHeap > heap.reserve || (heap.outOfPages && !evicts));
    // Every node has to hold the arguments, even those of a request that frees memory.
    if (exhausted)
      return grows ||
        bytes > REQUEST_BYTES_MIN ||
        calls.some((call) => call.command.takesLittle === true || runsWritingScript(call))
        ? outOfMemory()
        : null;
    return grows && !evicts ? outOfMemory() : null;
  }

  /** Returns the error for a `maxmemory` that exceeds the capacity of the nodes; otherwise `null`. */
  #maxmemoryError(args: readonly string[]): string | null {
    const at = args.findIndex(
      (arg, index) => index >= 2 && index % 2 === 0 && arg.toLowerCase() === 'maxmemory',
    );
    const parsed = at === -1 ? undefined : settings.get('maxmemory')?.parse(args[at + 1] ?? '');
    const limit = Math.floor(this.#heapLimit);
    if (parsed === undefined || !('value' in parsed) || Number(parsed.value) <= limit) return null;
    return settingError(
      args[at] ?? '',
      `there is memory for ${limit} bytes of keys and values; for more, give ${this.#options.smallest().join(', ')} a larger --memory`,
    );
  }

  /**
   * Returns the keys to evict with an entry of `requests` requests; none while memory is within the limit.
   */
  choose(requests: number): KeyUse[] {
    const { store } = this.#options;
    const { meta } = store;
    let excess = this.#excess();
    if (excess <= 0 || !mayEvict(store, meta)) return [];
    const policy = evictionPolicy(meta);
    const samples = Number(store.setting('maxmemory-samples'));
    const most = Math.max(KEYS_MAX, 2 * requests);
    const chosen = new Map<string, KeyUse>();
    for (let vain = 0; excess > 0 && chosen.size < most && vain < EMPTY_SAMPLES_MAX; ) {
      const found = store.sampleKeys(policy.startsWith('volatile') ? 'expiring' : 'all', samples, () =>
        this.#random.next(),
      );
      let worst: KeyUse | undefined;
      for (const use of found)
        if (
          !chosen.has(nameOf(use)) &&
          (worst === undefined || evictionScore(policy, use) < evictionScore(policy, worst))
        )
          worst = use;
      if (worst === undefined) vain += 1;
      else {
        vain = 0;
        chosen.set(nameOf(worst), worst);
        excess -= worst.bytes;
      }
    }
    if (chosen.size === 0 && store.shard.transactions.size > 0) this.#pausedAt = store.writeNumber;
    return [...chosen.values()];
  }
}

function nameOf({ database, key }: KeyUse): string {
  return `${database} ${key}`;
}

/** Keys with the lowest score are evicted first. */
function evictionScore(policy: EvictionPolicy, { idleSeconds, frequency, expiresAt }: KeyUse): number {
  switch (policy) {
    case 'volatile-lru':
    case 'allkeys-lru':
      return -idleSeconds;
    case 'volatile-lfu':
    case 'allkeys-lfu':
      return frequency;
    case 'volatile-ttl':
      return expiresAt;
    case 'volatile-random':
    case 'allkeys-random':
    case 'noeviction':
      return 0;
  }
}
