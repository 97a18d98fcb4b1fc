/**
 * Room for more data in V8's heap, so that writes are refused before the heap is full: V8 ends the process
 * then. In a cluster all nodes hold the same data, so all of them would end, and again after each start.
 *
 * The heap in use says little, because it includes garbage. The measure is the memory that V8 found alive at
 * its last full collection, plus the growth of the data since. The data's own count can be too low: many
 * small values with an expiry time take twice as much. V8 collects again halfway to the end of the heap,
 * which corrects the measure. Whatever the measure, a heap that is nine tenths in use has no room.
 *
 * Buffers, and strings from 1 MB on, lie outside of the heap. V8 does not end the process for them, but the
 * operating system does. Beyond what a process needs for other things, they count as if they were in the
 * heap.
 *
 * Packed keys lie outside, too. They take room by their count, which is about their cells or more, because
 * members of older releases hold them in their heaps.
 *
 * Copies of a value share their memory until they are loaded from a snapshot. So they take room as if they
 * shared nothing. Nobody knows which copies still exist, but data whose own count fits need no such room.
 *
 * Limits are bytes by the data's own count (`StateMachine.bytes`), so that a caller only compares two
 * numbers.
 */
import {
  collect,
  collectSoon,
  heapBytes,
  heapUse,
  lastCollected,
  outsideBytes,
  PAGES_PER_BYTE,
  watchCollections,
} from './heap.ts';
import { EMPTY_NODE_BYTES } from './minimum.ts';

const MIB: number = 2 ** 20;
/**
 * Share of the heap that live objects may take. The rest is for requests, replies, and old values that a
 * snapshot still needs.
 */
export const ALIVE_MAX = 0.7;
/** Share of the heap up to which there is a reserve for writes that can't be refused. */
const RESERVE_UP_TO = 0.8;
/** Share of the heap that may be in use, garbage included. */
const USED_MAX = 0.9;
/** Share of the heap that pages may take, and that up to which there is a reserve. */
const PAGES_MAX = 0.95;
const PAGES_RESERVE_UP_TO = 0.965;
/**
 * The heap is measured again when the data have grown by this share of the room: they may take more than they
 * count.
 */
const LOOK_SHARE = 1 / 4;
/**
 * Memory outside of the heap that is not for data but for traffic to disks, clients and nodes. As a share of
 * the memory that may be alive.
 */
const OUTSIDE_SHARE = 1 / 2;
/**
 * Share of that memory that clients may hold, for a moment twice as much. The rest is for the log and the
 * other nodes.
 */
const CLIENTS_SHARE = 1 / 4;

const COLLECT_EVERY_MS = 5000;
/** With less data even a node may pause for a whole collection. */
const SHORT_PAUSE_BYTES: number = 16 * MIB;
/**
 * A program, unlike a node, collects at once when its data have grown by this share of the heap since the
 * last time.
 */
const GROWN_SHARE = 1 / 50;
/** Heap that is alive without any data, at least. */
const EMPTY_BYTES = { node: EMPTY_NODE_BYTES, program: 8 * MIB } as const;
const NOTHING_PACKED = { counted: 0, allocated: 0, used: 0 };

export class HeapRoom {
  /** Returns the most bytes of the data that may share their memory. */
  copied: () => number = () => 0;
  /** Returns the bytes of packed keys: by the data's count, of their buffers, and of their cells. */
  packed: () => Readonly<Record<'counted' | 'allocated' | 'used', number>> = () => NOTHING_PACKED;
  /** Bytes that may be alive in this process. */
  readonly bytes: number;
  readonly #heap: number;
  readonly #outsideFree: number | null;
  #smallest: number;
  /** The collection that the limit is based on, and the count of the data then. */
  #collection = -1;
  #countedThen = 0;
  #packedThen = 0;
  /** The highest count since a node has last paused to collect. */
  #countedMost = 0;
  /**
   * Bytes of data outside of the heap, without passing traffic: the lowest measure, plus the growth of the
   * data since, but never more than the first measure plus all data.
   */
  #outside: number = outsideBytes();
  readonly #outsideAtStart: number = this.#outside;
  #pages = 0;
  #limit = 0;
  #lookAt = 0;
  #askedAt = -Infinity;

  /**
   * `aliveMax`: share of the heap that live objects may take. `outsideFree`: bytes outside of the heap that
   * take no room from the data, in a program that may be paused to collect garbage; `null` in a node, where a
   * share of the smallest heap takes their place.
   */
  constructor(aliveMax: number = ALIVE_MAX, outsideFree: number | null = null) {
    watchCollections();
    const heap = heapBytes();
    this.#outsideFree = outsideFree;
    this.bytes = Math.floor(heap * aliveMax);
    this.#smallest = this.bytes;
    this.#heap = heap;
  }

  /** Bytes that may be alive in the smallest heap of all nodes, this one included: all hold the same data. */
  set smallest(bytes: number) {
    this.#smallest = bytes;
  }

  /** Bytes beyond the limit that are left for writes that can't be refused. */
  get reserve(): number {
    return (this.#smallest * (RESERVE_UP_TO - ALIVE_MAX)) / ALIVE_MAX;
  }

  /** Whether no pages were left for the reserve at the last measure. */
  get outOfPages(): boolean {
    return this.#pages >= this.#heap * PAGES_RESERVE_UP_TO;
  }

  /**
   * Call when a snapshot or digest starts, with the size of the data. Returns a function that takes the
   * current size, and tells whether that work must start over. It keeps deleted values alive, and a leader
   * that knows nothing of it would fill their memory again.
   */
  watchOldValues(countedThen: number): (counted: number) => boolean {
    const { count } = lastCollected();
    return (counted) =>
      countedThen - counted > this.reserve ||
      (lastCollected().count !== count && lastCollected().aliveBytes > this.#heap * USED_MAX);
  }

  /** Bytes that all clients together may make a server hold. */
  get forClients(): number {
    return Math.floor(this.bytes * OUTSIDE_SHARE * CLIENTS_SHARE);
  }

  /**
   * Returns the size up to which the data may grow, by their own count. `counted`: the size now. `wanted`:
   * the size asked for.
   */
  limit(counted: number, wanted: number = counted): number {
    if (wanted >= this.#lookAt || this.#collection !== lastCollected().count) this.look(counted, wanted);
    return this.#limit;
  }

  /** As `limit`, but measures only after a collection. For requests that add no data. */
  knownLimit(counted: number): number {
    if (this.#collection !== lastCollected().count) this.#measure(counted);
    return this.#limit;
  }

  /** Measures the heap. Call now and then, because memory is taken by more than data. */
  look(counted: number, wanted: number = counted): void {
    this.#measure(counted);
    if (this.#outsideFree === null) {
      this.#countedMost = Math.max(this.#countedMost, counted);
      if (counted < this.#limit) return;
      if (counted > Math.min(SHORT_PAUSE_BYTES, this.#countedMost / 2 - MIB)) return this.#collect();
      // Most of the data have gone, as by FLUSHALL, and the next write should not be refused for their
      // garbage.
      this.#countedMost = counted;
      collect();
      this.#measure(counted);
      return;
    }
    const { used, young } = heapUse();
    if (wanted < this.#limit && used + young < this.bytes) return;
    // A program that writes within one turn learns of no collection, and objects that it held at first may be
    // garbage.
    const now = performance.now();
    const grown = counted - this.#countedThen >= this.#heap * GROWN_SHARE;
    if (!grown && now - this.#askedAt < COLLECT_EVERY_MS) return;
    this.#askedAt = now;
    collect();
    this.#measure(counted);
  }

  #measure(counted: number): void {
    const { count, aliveBytes } = lastCollected();
    const packed = this.packed();
    if (this.#collection !== count) {
      this.#collection = count;
      this.#outside += this.#grown(counted - packed.counted);
      this.#countedThen = counted;
      this.#packedThen = packed.counted;
      // Deleted data would otherwise count for as long as traffic keeps the measure high.
      this.#outside = Math.min(this.#outside, this.#outsideAtStart + counted - packed.counted);
    }
    this.#outside = Math.min(this.#outside, outsideBytes() - packed.allocated);
    const { used, pages, young } = heapUse();
    // Young objects have no pages yet. Those beyond the growth of the data are garbage, and never get any.
    this.#pages = pages + Math.min(young, this.#grown(counted - packed.counted)) * PAGES_PER_BYTE;
    const left = Math.min(
      this.#heap * USED_MAX - Math.max(used, packed.used === 0 ? 0 : aliveBytes + packed.used),
      this.#heap * PAGES_MAX - this.#pages,
    );
    const free = this.#outsideFree ?? this.#smallest * OUTSIDE_SHARE;
    const alive = aliveBytes + this.#packedThen + Math.max(0, this.#outside - free);
    const measured = this.#countedThen + this.#smallest - alive;
    const byCount =
      this.#smallest + (this.#outsideFree === null ? -EMPTY_BYTES.node : this.#outside - EMPTY_BYTES.program);
    const limit = Math.max(measured - this.copied(), Math.min(measured, byCount));
    this.#limit = left > 0 ? limit : Math.min(limit, counted + left);
    this.#lookAt = Math.min(this.#limit, counted + Math.max(0, left) * LOOK_SHARE);
  }

  /** Growth of the data that are not packed, since the collection that the limit is based on. */
  #grown(unpacked: number): number {
    return Math.max(0, unpacked - (this.#countedThen - this.#packedThen));
  }

  /** Makes V8 collect: garbage may take the room, and V8 collects nothing while nothing is written. */
  #collect(): void {
    const now = performance.now();
    if (now - this.#askedAt < COLLECT_EVERY_MS) return;
    this.#askedAt = now;
    collectSoon();
  }
}
