/**
 * Computes how much more data fits into V8's heap, so that writes are rejected before V8 aborts the process.
 * All nodes of a cluster hold the same data, so all of them would crash, and again after every restart.
 *
 * Heap usage is a poor measure, because it includes garbage. The estimate is the live memory after the last
 * full collection, plus the growth of the data since then. The store's count of that growth can be too low:
 * many small values with a TTL take twice as much. V8 collects again when half of the remaining heap is used,
 * which corrects the estimate.
 *
 * Without headroom (see `headroom.ts`), a heap whose objects or pages are near V8's limit counts as full,
 * even if they are garbage. With headroom on all members, that takes a process near its `--memory` as well,
 * and the limit ignores small changes of the estimate and the old values that snapshots hold.
 *
 * Buffers, and strings of 1 MB or more, are stored off-heap. V8 does not limit them, but the operating system
 * kills a process that has too many. Beyond an allowance for I/O, they count as if they were on the heap.
 *
 * Packed keys are off-heap, too. They count at the size that the store reports, which is about the size of
 * their cells or more. Nodes of older releases keep these keys on the heap, so all of them count against it
 * until the upgrade is finalized. After that, a part of them counts as other off-heap memory does: see {@link
 * packedBeyondHeap}.
 *
 * Copies of a value share memory, but no longer after they are loaded from a snapshot. So they count as if
 * they shared nothing. The store does not track which copies still exist, but data whose counted size fits
 * needs no such correction.
 *
 * Limits are in bytes as the store counts them (`StateMachine.bytes`), so a caller only compares two numbers.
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
import { HEADROOM_BYTES } from './headroom.ts';
import { spareBytes } from './garbage.ts';

const MIB: number = 2 ** 20;
/**
 * Maximum fraction of the heap for live objects. The rest is for requests, replies, and old values that a
 * snapshot still needs.
 */
export const ALIVE_MAX = 0.7;
/**
 * Fraction of the heap up to which writes that can't be rejected may fill it. The memory between the normal
 * limit and this one is the *reserve*.
 */
const RESERVE_UP_TO = 0.8;
/** Maximum fraction of the heap in use, including garbage. */
const USED_MAX = 0.9;
/**
 * Maximum fraction of the heap that V8's pages may take: for ordinary writes, and for those that may use the
 * reserve.
 */
const PAGES_MAX = 0.95;
const PAGES_RESERVE_UP_TO = 0.965;
/**
 * The heap is measured again when the data has grown by this fraction of the free heap, because it may take
 * more memory than the store counts.
 */
const REMEASURE_SHARE = 1 / 4;
/**
 * Off-heap memory for disk, client and peer I/O rather than data, as a fraction of the limit for live
 * objects.
 */
const OUTSIDE_SHARE = 1 / 2;
/**
 * Fraction of the off-heap I/O memory that clients may hold (briefly twice as much). The rest is for the log
 * and for peers.
 */
const CLIENTS_SHARE = 1 / 4;

/**
 * The packed keys that a node may hold in addition to its limit for live objects: this fraction of that
 * limit, less these bytes. A small node needs all of its remaining memory for Node itself and for large
 * requests.
 */
const PACKED_SHARE = 0.4;
const PACKED_MARGIN_BYTES: number = 64 * MIB;

/**
 * With headroom, the limit stays where it is while it exceeds the estimate by these fractions of the reserve.
 * A collection also counts the objects that died while it ran, and old values as long as a snapshot is open.
 */
const TOLERANCE = { least: 0.15, most: 1 / 2, withOldValues: 5 / 2 } as const;
/**
 * The fraction of the headroom that pages may take. The rest is for the requests that are already accepted.
 */
const HEADROOM_SHARE = 3 / 4;
/**
 * This fraction of the limit fits on a member without headroom, even if a third of its pages is unused. A
 * leader with headroom goes no lower for its own pages, because eviction does not make V8 release them.
 */
const SHARE_WITH_UNUSED_PAGES = 3 / 4;

const COLLECT_EVERY_MS = 5000;
/**
 * Two fractions of the reserve. If requests allocate more than the first between two measurements, their
 * temporary results may be counted as live. If the limit then falls by more than the second, the heap is
 * measured again without those results.
 */
const BURST_SHARE = 1 / 2;
const DISTORTION_SHARE = 1 / 4;
/** With less data than this, a blocking full collection is short enough even for a server. */
const SHORT_PAUSE_BYTES: number = 16 * MIB;
/**
 * The library, unlike a server, collects immediately when its data has grown by this fraction of the heap
 * since the last collection.
 */
const GROWN_SHARE = 1 / 50;
/** Minimum size of the live objects without any data. */
const EMPTY_BYTES = { node: EMPTY_NODE_BYTES, program: 8 * MIB } as const;
const NOTHING_PACKED = { counted: 0, allocated: 0, used: 0, onAllNodes: 0, extraOnOlderNodes: 0 };

/**
 * Returns how many of `packed` bytes of off-heap keys do not count against `capacity`, a node's limit for
 * live objects. They need no free heap for the garbage collector, so they may use more of `--memory`.
 */
export function packedBeyondHeap(packed: number, capacity: number): number {
  return Math.max(0, Math.min(packed, Math.floor(capacity * PACKED_SHARE - PACKED_MARGIN_BYTES)));
}

/** Returns the rest of `packed` bytes, which counts against a heap of `heap` bytes. */
export function packedWithinHeap(packed: number, heap: number): number {
  return packed - packedBeyondHeap(packed, heap * ALIVE_MAX);
}

/** Returns the bytes of pages that a planned heap of `heap` bytes can have. */
export function pageLimit(heap: number): number {
  return heap + HEADROOM_BYTES * HEADROOM_SHARE;
}

export class HeapCapacity {
  /** Whether V8 has headroom on all other members. */
  membersHaveHeadroom = false;
  /**
   * Returns the memory of the sorted index of names. Packed keys count more than they occupy, which pays for
   * it.
   */
  keyIndex: () => number = () => 0;
  /** Returns how much more heap than they count as large hashes and sets take, by the store's estimate. */
  uncounted: () => number = () => 0;
  /** Returns whether a snapshot, a digest or a backup may be keeping old values alive. */
  holdsOldValues: () => boolean = () => false;
  /** Returns an upper bound of the bytes of data that share memory with a copy of the same value. */
  copied: () => number = () => 0;
  /** Returns the sizes of the off-heap keys: see `PackedSize` in the store. */
  packed: () => Readonly<
    Record<'counted' | 'allocated' | 'used' | 'onAllNodes' | 'extraOnOlderNodes', number>
  > = () => NOTHING_PACKED;
  /** Bytes that requests have allocated since the last `refresh`. A server adds to it. */
  allocated = 0;
  /** Limit for live objects in this process, in bytes. */
  readonly bytes: number;
  readonly #heap: number;
  readonly #outsideFree: number | null;
  #smallest: number;
  /**
   * The number of the garbage collection that the limit is based on, and the size of the data at that time,
   * as the store counted it.
   */
  #collection = -1;
  #countedThen = 0;
  /** The value of `#collection` when deleted off-heap data last started a collection. */
  #deletedAfter = -1;
  #packedThen = 0;
  #uncountedThen = 0;
  /** The largest size of the data, as the store counts it, since the server's last blocking collection. */
  #countedPeak = 0;
  /**
   * Estimate of the off-heap data in bytes, excluding transient I/O buffers: the lowest measurement plus the
   * growth of the data since then, but at most the first measurement plus all data.
   */
  #outside: number = outsideBytes();
  readonly #outsideAtStart: number = this.#outside;
  #isOutOfPages = false;
  /** How far the limit is above the one that follows from the store's count alone. */
  #correction = 0;
  /** The part of the live objects that is the key index, as far as packed keys have paid for it. */
  #paidIndex = 0;
  /** Whether garbage may be the reason why the limit is not higher. */
  #needsCollection = true;
  /** Whether the last collection may have counted old values, and whether the next one may. */
  #countedOldValues = false;
  #mayCountOldValues = false;
  #limit = 0;
  #remeasureAt = 0;
  #remeasureBelow = 0;
  /** Off-heap data that raised the limit at the last measurement: packed keys, and other values. */
  #packedBeyond = 0;
  #outsideBeyond = 0;
  /** Like `#outsideBeyond`, but 0 if that may be only I/O buffers. */
  #longValuesBeyond = 0;
  #collectionRequestedAt = -Infinity;
  /** The time of the last burst of allocations by requests, and the data limit before that burst. */
  #burst: { readonly at: number; readonly limit: number } | null = null;

  /**
   * `aliveMax`: maximum fraction of the heap for live objects. `outsideFree`: in the library, which may block
   * to collect garbage, the off-heap bytes that don't count against the limit. A server passes `null`, and
   * uses a fraction of the cluster's smallest heap instead.
   */
  constructor(aliveMax: number = ALIVE_MAX, outsideFree: number | null = null) {
    watchCollections();
    const heap = heapBytes();
    this.#outsideFree = outsideFree;
    this.bytes = Math.floor(heap * aliveMax);
    this.#smallest = this.bytes;
    this.#heap = heap;
  }

  /** The lowest limit for live objects among all nodes, including this one. All nodes hold the same data. */
  set smallest(bytes: number) {
    this.#smallest = bytes;
  }

  /** Bytes beyond the limit that are reserved for writes that can't be rejected. */
  get reserve(): number {
    return (this.#smallest * (RESERVE_UP_TO - ALIVE_MAX)) / ALIVE_MAX;
  }

  /**
   * Whether, at the last measurement, V8's pages had also used up the reserve for writes that can't be
   * rejected.
   */
  get outOfPages(): boolean {
    return this.#isOutOfPages;
  }

  /**
   * Call with the size of the data when a snapshot or digest starts. Returns a function that takes the
   * current size and returns whether the snapshot or digest must restart. It keeps deleted values alive, but
   * the leader considers their memory free and would accept new writes that need it.
   */
  watchOldValues(countedThen: number): (counted: number) => boolean {
    const { count } = lastCollected();
    return (counted) =>
      countedThen - counted > this.reserve ||
      (lastCollected().count !== count && lastCollected().aliveBytes > this.#heap * USED_MAX);
  }

  /** Bytes that a server may hold on behalf of all clients together. */
  get forClients(): number {
    return Math.floor(this.bytes * OUTSIDE_SHARE * CLIENTS_SHARE);
  }

  /**
   * Returns the size, as the store counts it, up to which the data may grow. `counted`: the current size.
   * `wanted`: the size that the caller needs.
   */
  limit(counted: number, wanted: number = counted): number {
    if (
      wanted >= this.#remeasureAt ||
      counted < this.#remeasureBelow ||
      this.#collection !== lastCollected().count
    )
      this.refresh(counted, wanted);
    return this.#limit;
  }

  /** The part of the limit that exists only because data is off-heap. */
  get offHeap(): number {
    return this.#packedBeyond + this.#outsideBeyond;
  }

  /**
   * Returns the part of {@link offHeap} that may have been deleted. It stays in the limit until the next
   * collection, but a request must not allocate it on the heap.
   */
  deletedOffHeap(counted: number): number {
    return Math.max(0, Math.min(this.#outsideBeyond, this.#countedThen - counted));
  }

  /** Like `limit`, but measures again only after a collection. For requests that add no data. */
  knownLimit(counted: number): number {
    if (this.#collection !== lastCollected().count) this.#measure(counted);
    return this.#limit;
  }

  /** Measures the heap. Call periodically, because data is not the only thing that takes memory. */
  refresh(counted: number, wanted: number = counted): void {
    if (this.allocated > this.reserve * BURST_SHARE)
      this.#burst = { at: performance.now(), limit: this.#limit };
    this.allocated = 0;
    this.#measure(counted);
    if (this.#outsideFree === null) {
      if (this.#isDistorted()) {
        this.#burst = null;
        collect();
        this.#measure(counted);
      }
      this.#countedPeak = Math.max(this.#countedPeak, counted);
      this.#collectDeleted(counted);
      if (counted < this.#limit || !this.#needsCollection) return;
      if (counted > Math.min(SHORT_PAUSE_BYTES, this.#countedPeak / 2 - MIB)) return void this.#collect();
      // Most of the data was deleted, for example by FLUSHALL. Its garbage must not cause the next write to
      // be rejected.
      this.#countedPeak = counted;
      collect();
      this.#measure(counted);
      return;
    }
    const { used, young } = heapUse();
    if (wanted < this.#limit && used + young < this.bytes) return;
    // An application that writes without yielding to the event loop is not notified of collections, and
    // objects that it held earlier may be garbage by now.
    const now = performance.now();
    const grown = counted - this.#countedThen >= this.#heap * GROWN_SHARE;
    if (!grown && now - this.#collectionRequestedAt < COLLECT_EVERY_MS) return;
    this.#collectionRequestedAt = now;
    collect();
    this.#measure(counted);
  }

  /**
   * Whether the limit fell after a large request. A collection during that request counts its temporary
   * results as alive, which would reject writes or evict keys until the next one.
   */
  #isDistorted(): boolean {
    const burst = this.#burst;
    if (burst === null || this.#limit > burst.limit - this.reserve * DISTORTION_SHARE) return false;
    return performance.now() - burst.at < COLLECT_EVERY_MS;
  }

  /**
   * Until the next collection, {@link deletedOffHeap} takes the reserve that the writes to a full cache need.
   * If packed keys replace that data, frequent collections lower the limit in steps that eviction can follow.
   */
  #collectDeleted(counted: number): void {
    const newlyPacked = Math.max(0, this.packed().counted - this.#packedThen);
    if (this.deletedOffHeap(counted - newlyPacked) <= this.reserve * REMEASURE_SHARE) return;
    if (this.#deletedAfter !== this.#collection) this.#collectionRequestedAt = -Infinity;
    this.#deletedAfter = this.#collection;
    this.#collect();
  }

  #measure(counted: number): void {
    const { count, aliveBytes } = lastCollected();
    const packed = this.packed();
    const emptyBytes = this.#outsideFree === null ? EMPTY_BYTES.node : EMPTY_BYTES.program;
    this.#mayCountOldValues ||= this.holdsOldValues();
    if (this.#collection !== count) {
      this.#collection = count;
      this.#countedOldValues = this.#mayCountOldValues;
      this.#mayCountOldValues = this.holdsOldValues();
      this.#outside += this.#grown(counted - packed.counted);
      // Data that has replaced other data is no growth. If it is not on the heap, it must be outside.
      const notOnHeap = counted - packed.counted - aliveBytes;
      if (notOnHeap > 0)
        this.#outside = Math.max(this.#outside, this.#outsideAtStart + notOnHeap + emptyBytes);
      this.#countedThen = counted;
      this.#packedThen = packed.counted;
      this.#uncountedThen = this.uncounted();
      this.#paidIndex = Math.max(0, Math.min(this.keyIndex(), packed.counted - packed.allocated));
      // Cap the off-heap estimate by the size of the data. Otherwise deleted data would still count for as
      // long as I/O buffers keep the measurement high.
      this.#outside = Math.min(this.#outside, this.#outsideAtStart + counted - packed.counted);
    }
    this.#outside = Math.min(this.#outside, outsideBytes() - packed.allocated);
    const { used, pages, young } = heapUse();
    // Young objects have no old-generation pages yet. Those beyond the growth of the data are garbage, and
    // are never promoted.
    const allPages = pages + Math.min(young, this.#grown(counted - packed.counted)) * PAGES_PER_BYTE;
    const beyond = packedBeyondHeap(packed.onAllNodes, this.#smallest);
    const hasHeadroom = HEADROOM_BYTES > 0 && this.membersHaveHeadroom;
    const inHeadroom =
      HEADROOM_BYTES > 0 ? Math.min(spareBytes(), pageLimit(this.#heap) * PAGES_MAX - allPages) : -Infinity;
    const inHeap = Math.min(
      this.#heap * USED_MAX - Math.max(used, packed.used === 0 ? 0 : aliveBytes + packed.used - beyond),
      this.#heap * PAGES_MAX - allPages,
    );
    const left = hasHeadroom ? Math.max(inHeap, inHeadroom) : inHeap;
    this.#isOutOfPages = left <= 0 && allPages >= this.#heap * PAGES_RESERVE_UP_TO;
    const free = this.#outsideFree ?? this.#smallest * OUTSIDE_SHARE;
    const outsideBeyond = Math.max(0, Math.min(this.#outside - this.#outsideAtStart, free - beyond));
    // The tolerance is for errors of measurement. What long values have added to the limit goes with them.
    this.#correction -= Math.max(0, Math.min(this.#correction, this.#longValuesBeyond - outsideBeyond));
    this.#longValuesBeyond = this.#countedThen - this.#packedThen > aliveBytes ? outsideBeyond : 0;
    const alive = aliveBytes + this.#packedThen - beyond + Math.max(0, this.#outside + beyond - free);
    const estimate = this.#countedThen + this.#smallest - alive;
    const byCount = this.#smallest + beyond + (this.#outsideFree === null ? 0 : this.#outside) - emptyBytes;
    const measured = hasHeadroom
      ? byCount + this.#correctionFor(estimate + this.#uncountedThen - byCount) - this.uncounted()
      : estimate;
    const limit = Math.max(measured - this.copied(), Math.min(measured, byCount)) - packed.extraOnOlderNodes;
    const lowest = inHeadroom > 0 ? limit * SHARE_WITH_UNUSED_PAGES : -Infinity;
    this.#limit = left > 0 ? limit : Math.min(limit, Math.max(lowest, counted + left));
    const isMeasured = Math.abs(counted - this.#countedThen) < this.reserve * REMEASURE_SHARE;
    this.#needsCollection = !hasHeadroom || left <= 0 || this.#correction < 0 || !isMeasured;
    this.#remeasureAt = Math.min(
      this.#limit,
      counted + Math.max(0, Math.min(left, hasHeadroom ? this.reserve : left)) * REMEASURE_SHARE,
    );
    // The limit falls when packed keys are deleted.
    this.#remeasureBelow = beyond === 0 ? 0 : counted - this.reserve * REMEASURE_SHARE;
    this.#packedBeyond = beyond;
    this.#outsideBeyond = outsideBeyond;
  }

  /** Moves the correction no further than {@link TOLERANCE} requires. */
  #correctionFor(estimated: number): number {
    const { reserve } = this;
    const highest = estimated + this.#paidIndex;
    const most = highest + reserve * (this.#countedOldValues ? TOLERANCE.withOldValues : TOLERANCE.most);
    this.#correction = Math.floor(
      Math.min(Math.max(this.#correction, estimated + reserve * TOLERANCE.least), most),
    );
    // Only a collection without old values shows whether they were the cause.
    if (this.#correction > highest + reserve * TOLERANCE.most && !this.holdsOldValues() && this.#collect())
      this.#mayCountOldValues = false;
    return this.#correction;
  }

  /** Growth of the on-heap data since the garbage collection that the limit is based on. */
  #grown(unpacked: number): number {
    return Math.max(0, unpacked - (this.#countedThen - this.#packedThen));
  }

  /**
   * Starts a collection, or returns false if one was started recently. Garbage may be filling the heap, and
   * V8 does not collect while writes are rejected.
   */
  #collect(): boolean {
    const now = performance.now();
    if (now - this.#collectionRequestedAt < COLLECT_EVERY_MS) return false;
    this.#collectionRequestedAt = now;
    collectSoon();
    return true;
  }
}
