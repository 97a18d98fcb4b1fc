/**
 * Hands out copies of this node's state, each of one moment: backups, and snapshots for `redis-cli --rdb`.
 *
 * A copy begins after a read round, so it holds every write that was acknowledged before, on a follower too.
 * It comes from memory: it needs no disk space, and holds back neither snapshots nor compaction. Its cost is
 * the old values of keys that change before the copy has reached them. So a copy is given up when its reader
 * stalls, when it takes too long, or when the memory runs short.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { BackupError } from '../../backup/errors.ts';
import { encodeFile, type Header } from '../../backup/file.ts';
import { freezeRdb, freezeState, type Frozen } from '../../backup/frozen.ts';
import { partOf } from '../../backup/shard-part.ts';
import { heapBytes, lastCollected } from '../../memory/heap.ts';
import { ALIVE_MAX } from '../../memory/heap-room.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Clock } from '../clock.ts';
import { isDoubted } from '../engine/gate.ts';

/** Copies for clients at a time. A scheduled backup does not count. */
export const COPIES_MAX = 2;
/** Longest time for which a reader may take nothing. */
export const STALL_MS_MAX = 120_000;
const COPY_MS_MAX = 6 * 3_600_000;
/** Share of the heap that old values may take even on a full node, which could make no backup otherwise. */
const HELD_SHARE_MIN = 0.05;
/** Share of the heap that may be alive, whatever the estimate of the old values says. */
const ALIVE_SHARE_MAX = 0.85;
const LOOK_EVERY_MS = 100;
/** While clients write, a copy works for this share of the time that it has paused. */
const WORK_SHARE = 0.2;
const WORK_MS_MAX = 10;
/** A node counts as busy for so long after a write. */
const BUSY_MS = 100;

export interface Copy {
  readonly header: Header;
  /** Throws when the copy was given up. */
  readonly pieces: AsyncIterable<Uint8Array>;
  /** Aborts when the copy is given up. */
  readonly signal: AbortSignal;
}

/** Reads a copy, which ends when the promise settles. */
export type Reader<T = void> = (copy: Copy) => Promise<T>;

/** A copy was not begun. Another node, or this one later, may give one. */
export class CopyRefused extends Error {
  readonly code: 'BUSY' | 'CLUSTERDOWN';

  constructor(code: CopyRefused['code'], message: string) {
    super(message);
    this.code = code;
  }
}

export interface CopiesOptions {
  readonly store: StateMachine;
  readonly clusterId: string;
  readonly clock: Pick<Clock, 'monotonic' | 'every'>;
  /** Returns the size of the heap, and what is alive in it. Default: those of this process. */
  readonly heap?: () => { readonly bytes: number; readonly aliveBytes: number };
  /** Returns the time of the cluster in ms since 1970. */
  readonly now: () => number;
  /** Waits for a read round. Resolves to false without a leader. */
  readonly upToDate: () => Promise<boolean>;
}

export class Copies {
  readonly #options: CopiesOptions;
  #forClients = 0;
  #stopped = false;

  constructor(options: CopiesOptions) {
    this.#options = options;
  }

  /** Makes a backup for a client. */
  backup(read: Reader): Promise<void> {
    return this.#counted(() => this.scheduledBackup(read));
  }

  scheduledBackup<T>(read: Reader<T>): Promise<T> {
    return this.#copy(freezeState, (copy) => read({ ...copy, pieces: encodeFile(copy.header, copy.pieces) }));
  }

  /** Makes a snapshot in Redis's format for a client. */
  rdb(withKeys: boolean, read: Reader): Promise<void> {
    const freeze = (store: StateMachine): Frozen => {
      if (withKeys && isDoubted(store.shard, this.#options.clusterId))
        throw new CopyRefused(
          'CLUSTERDOWN',
          'this shard was restored, and gives no key before kvorum shard recover',
        );
      return freezeRdb(store, withKeys);
    };
    return this.#counted(() => this.#copy(freeze, read));
  }

  /** Gives up all copies. */
  stop(): void {
    this.#stopped = true;
  }

  async #counted(run: () => Promise<void>): Promise<void> {
    if (this.#forClients >= COPIES_MAX)
      throw new CopyRefused(
        'BUSY',
        `this node is sending ${COPIES_MAX} backups already; ask another node, or again later`,
      );
    this.#forClients += 1;
    try {
      await run();
    } finally {
      this.#forClients -= 1;
    }
  }

  async #copy<T>(freeze: (store: StateMachine) => Frozen, read: Reader<T>): Promise<T> {
    const { store, clusterId, clock, now, upToDate } = this.#options;
    const askedAt = now();
    if (!(await upToDate()) || store.isEmptied)
      throw new CopyRefused(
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
      ...(shard && { shard }),
    };
    const frozen = freeze(store);
    const end = new AbortController();
    const { signal } = end;
    const use: Use = { startedAt: clock.monotonic(), readAt: clock.monotonic(), hurries: false };
    const endLooking = clock.every(LOOK_EVERY_MS, () => {
      const share = this.#shareOfRoom(frozen);
      use.hurries = share > 0.5;
      const reason = this.#reasonToEnd(use, share);
      if (reason !== null) end.abort(new BackupError(`the backup was given up: ${reason}`));
    });
    signal.addEventListener('abort', () => {
      endLooking();
      frozen.close();
    });
    try {
      return await read({ header, pieces: this.#paced(frozen, use, signal), signal });
    } catch (error) {
      throw signal.aborted ? (signal.reason as Error) : error;
    } finally {
      end.abort();
    }
  }

  /**
   * Returns how much of their room the old values take. Beyond 1, clients would pay with refusals or
   * evictions.
   */
  #shareOfRoom(frozen: Frozen): number {
    const { store, heap = () => heapNow(store) } = this.#options;
    const { bytes, aliveBytes } = heap();
    const held = frozen.heldBytes();
    if (held > 0 && aliveBytes > bytes * ALIVE_SHARE_MAX) return Infinity;
    return held / Math.max(bytes * HELD_SHARE_MIN, bytes * ALIVE_MAX - Math.max(aliveBytes, store.bytes));
  }

  #reasonToEnd({ startedAt, readAt }: Use, shareOfRoom: number): string | null {
    const { clock, store } = this.#options;
    if (this.#stopped) return 'the node stops';
    if (store.isEmptied) return 'the node has fallen behind and gets the data of the leader';
    if (clock.monotonic() - readAt > STALL_MS_MAX)
      return `its reader took nothing for ${STALL_MS_MAX / 1000} s`;
    if (clock.monotonic() - startedAt > COPY_MS_MAX) return `it took more than ${COPY_MS_MAX / 1000} s`;
    if (shareOfRoom > 1)
      return 'the old values of changed keys fill the memory; read faster, or give the node more --memory';
    return null;
  }

  /** Yields the slices, and leaves most of the time to clients while these write. */
  async *#paced(frozen: Frozen, use: Use, signal: AbortSignal): AsyncGenerator<Uint8Array, void, void> {
    const { store, clock } = this.#options;
    let [index, busyUntil, creditMs] = [store.appliedIndex, 0, 0];
    for (;;) {
      // A closed view looks like one that was read to its end.
      signal.throwIfAborted();
      use.readAt = clock.monotonic();
      const slice = frozen.next();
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
  return { bytes: heapBytes(), aliveBytes: lastCollected().aliveBytes + store.packedBytes };
}

/** The course of one copy, by the monotonic clock. */
interface Use {
  readonly startedAt: number;
  readAt: number;
  /** Whether memory runs short, so that the copy takes no pauses. */
  hurries: boolean;
}
