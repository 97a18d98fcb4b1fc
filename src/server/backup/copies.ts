/**
 * Streams point-in-time copies of this node's state: backups, and RDB snapshots for `redis-cli --rdb`.
 *
 * A copy starts after a ReadIndex round, so it contains every previously acknowledged write, even on a
 * follower. It is read from memory, so it needs no disk space and delays neither snapshots nor log
 * compaction. Its cost is copy-on-write: the old values of keys that change before they are copied must be
 * retained. While they fill their share of the memory, the node applies no entry, which slows writes down to
 * the pace of the copy. It is aborted if one such pause or the whole copy takes too long, or if its reader
 * stalls.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import type { ArchiveFile } from '../../backup/catalogue.ts';
import { isAhead } from '../../backup/clock-readings.ts';
import type { Encryption } from '../../backup/encryption.ts';
import { BackupError } from '../../backup/errors.ts';
import { encodeFile, type Header } from '../../backup/file.ts';
import { freezeRdb, freezeState, type Frozen } from '../../backup/frozen.ts';
import { partOf } from '../../backup/shard-part.ts';
import { heapBytes, lastCollected } from '../../memory/heap.ts';
import { ALIVE_MAX, packedWithinHeap } from '../../memory/data-limit.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Clock } from '../clock.ts';
import { mayBeStale } from '../engine/gate.ts';
import { HEADROOM_BYTES } from '../../memory/headroom.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** Maximum number of concurrent copies for clients. A scheduled backup does not count. */
export const COPIES_MAX = 2;
/** A copy is aborted if its reader consumes nothing for this long. */
export const STALL_MS_MAX = 120_000;
/** The longest time for which entries wait for a copy. Clients notice that as latency. */
export const HOLD_MS_MAX = 2000;
const COPY_MS_MAX = 6 * 3_600_000;
/**
 * The fraction of the heap that retained values may always use. Without it, a full node could not be backed
 * up.
 */
const HELD_SHARE_MIN: number = HEADROOM_BYTES === 0 ? 0.05 : 0.1;
/**
 * If live data exceeds this fraction of the heap, a copy that retains values is aborted, whatever their
 * estimated size.
 */
const ALIVE_SHARE_MAX = 0.85;
/** Copies share their allowance with each other, a snapshot and a digest, but each gets this fraction. */
const OWN_SHARE_MIN = 1 / 4;
const CHECK_INTERVAL_MS = 100;
/**
 * While clients are writing, a copy alternates between work and pauses. Each slice of work lasts this
 * fraction of the preceding pause.
 */
const WORK_SHARE = 0.2;
const WORK_MS_MAX = 10;
/** How long a node counts as busy after a write. */
const BUSY_MS = 100;

export interface Copy {
  readonly header: Header & ArchiveFile;
  /** The chunks of the file. Iterating throws if the copy is aborted. */
  readonly pieces: AsyncIterable<Uint8Array>;
  /** Fires when the copy is aborted. */
  readonly signal: AbortSignal;
}

/** Consumes a copy. The copy is released when the promise settles. */
export type Reader<T = void> = (copy: Copy) => Promise<T>;

/** A copy could not be started. The caller can try another node, or this one later. */
export class CopyRejected extends Error {
  readonly code: 'BUSY' | 'CLUSTERDOWN';

  constructor(code: CopyRejected['code'], message: string) {
    super(message);
    this.code = code;
  }
}

export interface CopiesOptions {
  readonly store: StateMachine;
  readonly clusterId: string;
  /** For backups. An RDB snapshot is an export, which its reader must be able to load. */
  readonly encryption?: Encryption | undefined;
  readonly clock: Pick<Clock, 'monotonic' | 'every'>;
  /** Returns the heap limit and the size of its live data. Defaults to this process's heap. */
  readonly heap?: () => { readonly bytes: number; readonly aliveBytes: number };
  /** Returns the cluster time in ms since the Unix epoch. */
  readonly now: () => number;
  /** See `Driver.clockTime`. */
  readonly clockTime: () => number;
  /** Runs a ReadIndex round. Resolves to false if there is no leader. */
  readonly upToDate: () => Promise<boolean>;
}

export class Copies {
  readonly #options: CopiesOptions;
  readonly #open = new Set<CopyProgress>();
  #clientCopies = 0;
  #stopped = false;

  constructor(options: CopiesOptions) {
    this.#options = options;
  }

  /** Makes a backup for a client. */
  backup(read: Reader): Promise<void> {
    return this.#counted(() => this.scheduledBackup(read));
  }

  scheduledBackup<T>(read: Reader<T>): Promise<T> {
    const { encryption } = this.#options;
    return this.#copy(freezeState, ({ header, pieces, signal }) => {
      const file = encodeFile(header, pieces);
      const encryptionTag = encryption?.tag;
      return read({
        header: { ...header, encryptionTag },
        pieces: encryption?.encrypt(file) ?? file,
        signal,
      });
    });
  }

  /** Makes an RDB snapshot for a client. */
  rdb(withKeys: boolean, read: Reader): Promise<void> {
    const freeze = (store: StateMachine): Frozen => {
      if (withKeys && mayBeStale(store.shard, this.#options.clusterId))
        throw new CopyRejected(
          'CLUSTERDOWN',
          'this shard was restored, and serves no keys until you run kvorum shard recover',
        );
      return freezeRdb(store, withKeys);
    };
    return this.#counted(() => this.#copy(freeze, read));
  }

  /** Call after each entry, and apply no further one until this returns false. */
  readonly holdsEntries = (): boolean => {
    if (this.#open.size === 0) return false;
    let holds = false;
    for (const use of this.#open) holds = this.#measure(use) > 1 || holds;
    return holds;
  };

  /** Aborts all copies. */
  stop(): void {
    this.#stopped = true;
  }

  async #counted(run: () => Promise<void>): Promise<void> {
    if (this.#clientCopies >= COPIES_MAX)
      throw new CopyRejected(...limitParts(NODE_LIMIT_ERRORS.backupCopies, COPIES_MAX));
    this.#clientCopies += 1;
    try {
      await run();
    } finally {
      this.#clientCopies -= 1;
    }
  }

  async #copy<T>(freeze: (store: StateMachine) => Frozen, read: Reader<T>): Promise<T> {
    const { store, clusterId, clock, now, upToDate } = this.#options;
    const askedAt = now();
    const clockAt = this.#options.clockTime();
    if (!(await upToDate()) || store.isEmptied)
      throw new CopyRejected(
        'CLUSTERDOWN',
        'no leader confirms that this node has all writes; ask another node, or see kvorum status',
      );
    const time = Math.max(askedAt, store.time);
    const shard = partOf(store);
    const header: Header = {
      kind: 'backup',
      clusterId,
      first: 1,
      last: store.appliedIndex,
      time,
      ...(isAhead({ time, clock: this.#options.clockTime() }) && { clock: clockAt }),
      ...(shard && { shard }),
    };
    const frozen = freeze(store);
    const end = new AbortController();
    const { signal } = end;
    const use: CopyProgress = {
      frozen,
      startedAt: clock.monotonic(),
      readAt: clock.monotonic(),
      hurries: false,
      holdsSince: null,
    };
    this.#open.add(use);
    const stopChecking = clock.every(CHECK_INTERVAL_MS, () => {
      const reason = this.#abortReason(use, this.#measure(use));
      if (reason !== null) end.abort(new BackupError(`the backup was aborted: ${reason}`));
    });
    signal.addEventListener('abort', () => {
      stopChecking();
      this.#open.delete(use);
      frozen.close();
    });
    try {
      return await read({ header, pieces: this.#throttled(use, signal), signal });
    } catch (error) {
      throw signal.aborted ? (signal.reason as Error) : error;
    } finally {
      end.abort();
    }
  }

  #measure(use: CopyProgress): number {
    const share = this.#allowanceUsed(use.frozen);
    use.hurries = share > 0.5;
    use.holdsSince = share > 1 ? (use.holdsSince ?? this.#options.clock.monotonic()) : null;
    return share;
  }

  /**
   * Returns the fraction of their memory allowance that the retained values use. Above 1, they would cause
   * rejected writes or evictions.
   */
  #allowanceUsed(frozen: Frozen): number {
    const { store, heap = () => heapNow(store) } = this.#options;
    const { bytes, aliveBytes } = heap();
    const held = frozen.heldBytes();
    if (held > 0 && aliveBytes > bytes * ALIVE_SHARE_MAX) return Infinity;
    const allowance = Math.max(bytes * HELD_SHARE_MIN, bytes * ALIVE_MAX - Math.max(aliveBytes, store.bytes));
    const heldByOthers = store.databases.all.reduce((sum, { heldBytes }) => sum + heldBytes, -held);
    return held / Math.max(allowance - heldByOthers, allowance * OWN_SHARE_MIN);
  }

  #abortReason({ startedAt, readAt, holdsSince }: CopyProgress, allowanceUsed: number): string | null {
    const { clock, store } = this.#options;
    if (this.#stopped) return 'the node is shutting down';
    if (store.isEmptied) return 'the node has fallen behind and is restoring the snapshot of the leader';
    if (clock.monotonic() - readAt > STALL_MS_MAX)
      return `its reader consumed nothing for ${STALL_MS_MAX / 1000} s`;
    if (clock.monotonic() - startedAt > COPY_MS_MAX) return `it took more than ${COPY_MS_MAX / 1000} s`;
    if (allowanceUsed === Infinity)
      return `over ${ALIVE_SHARE_MAX * 100} % of the heap is in use; give the node more --memory`;
    if (clock.monotonic() - (holdsSince ?? Infinity) > HOLD_MS_MAX)
      return 'the old values of changed keys fill the memory; read faster, or give the node more --memory';
    return null;
  }

  /**
   * Yields the copy's chunks. While clients are writing, it throttles itself to leave them most of the time.
   */
  async *#throttled(use: CopyProgress, signal: AbortSignal): AsyncGenerator<Uint8Array, void, void> {
    const { store, clock } = this.#options;
    let [index, busyUntil, creditMs] = [store.appliedIndex, 0, 0];
    for (;;) {
      // A closed view is indistinguishable from one that was read to the end, so check for an abort first.
      signal.throwIfAborted();
      use.readAt = clock.monotonic();
      const slice = use.frozen.next();
      if (slice === null) return;
      creditMs -= clock.monotonic() - use.readAt;
      yield slice;
      if (creditMs > 0) continue;
      const pausedAt = clock.monotonic();
      if (store.appliedIndex !== index) [index, busyUntil] = [store.appliedIndex, pausedAt + BUSY_MS];
      await (pausedAt < busyUntil && !use.hurries ? sleep(1) : nextTurn());
      creditMs = use.hurries
        ? WORK_MS_MAX
        : Math.min(WORK_MS_MAX, (clock.monotonic() - pausedAt) * WORK_SHARE);
    }
  }
}

function heapNow(store: StateMachine): { bytes: number; aliveBytes: number } {
  const bytes = heapBytes();
  return { bytes, aliveBytes: lastCollected().aliveBytes + packedWithinHeap(store.packedBytes, bytes) };
}

/** The progress of one copy. Times are on the monotonic clock. */
interface CopyProgress {
  readonly frozen: Frozen;
  readonly startedAt: number;
  /** Null while the retained values are within their allowance. */
  holdsSince: number | null;
  readAt: number;
  /** Whether memory is running low, in which case the copy is not throttled. */
  hurries: boolean;
}
