/** The state of a connection between MULTI and EXEC, and since WATCH. */
import type { Call, Watch } from '../../store/command.ts';
import type { LocalCommand } from '../commands/context.ts';
import { argumentHeapBytes } from '../resp/parser.ts';

/**
 * Memory that a queued call takes besides its arguments. Each watched key adds the same overhead to the size
 * that `bytesMax` limits.
 */
const OVERHEAD_BYTES = 96;
/** Heap that a watched key takes besides its bytes, which are kept twice. */
const WATCH_HEAP_BYTES = 192;

/** A queued local command: one that this node runs itself, outside the log. */
export interface NodeCall {
  readonly command: LocalCommand;
  readonly args: readonly string[];
  /** How many data commands precede this one. */
  readonly position: number;
}

/** The contents of a transaction that has ended. */
export interface Queued {
  readonly calls: readonly Call[];
  readonly nodeCalls: readonly NodeCall[];
  readonly watches: readonly Watch[];
  /** Whether the transaction had a write, queued or rejected. */
  readonly writes: boolean;
}

export function watchHeapBytes(keys: readonly string[]): number {
  let bytes = 0;
  for (const key of keys) bytes += WATCH_HEAP_BYTES + 2 * key.length;
  return bytes;
}

export class Transaction {
  /** Memory of the queued calls, and the part of it on the heap. */
  memoryBytes = 0;
  heapBytes = 0;
  /** Heap for the keys of the WATCH commands since the pipeline was last idle. They may be pending. */
  requestedWatchBytes = 0;
  /** The reply to EXEC, if the queued calls were dropped between two requests. */
  error: string | null = null;
  /** The database of the last queued SELECT. */
  selected: number | null = null;
  readonly #bytesMax: number;
  #calls: Call[] | null = null;
  #nodeCalls: NodeCall[] = [];
  #bytes = 0;
  #failed = false;
  #writes = false;
  #watches = new Map<string, Watch>();
  #watchedBytes = 0;

  /** `bytesMax`: the limit for all queued calls together, and for all watched keys. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Whether the connection is between MULTI and EXEC. */
  get open(): boolean {
    return this.#calls !== null;
  }

  /** Whether a request was rejected since MULTI, in which case EXEC fails. */
  get failed(): boolean {
    return this.#failed;
  }

  /** Queued calls; -1 outside a transaction. */
  get length(): number {
    return this.#calls === null ? -1 : this.#calls.length + this.#nodeCalls.length;
  }

  get watchedKeys(): number {
    return this.#watches.size;
  }

  get watches(): MapIterator<Watch> {
    return this.#watches.values();
  }

  /** Whether ending or running the transaction may change more of the connection than the transaction. */
  get changesConnection(): boolean {
    return this.#watches.size > 0 || this.#nodeCalls.length > 0 || this.selected !== null;
  }

  /** Heap of the watched keys. */
  get watchBytes(): number {
    const keyBytes = this.#watchedBytes - this.#watches.size * OVERHEAD_BYTES;
    return this.#watches.size * WATCH_HEAP_BYTES + 2 * keyBytes + this.requestedWatchBytes;
  }

  /** The queued calls, without the local commands. */
  get calls(): readonly Call[] {
    return this.#calls ?? [];
  }

  begin(): void {
    this.#calls = [];
  }

  /** Call for every write, whether it is queued or rejected. */
  recordWrite(): void {
    this.#writes = true;
  }

  /** Queues a call. Returns false if it would exceed the size limit. */
  queue(call: Call): boolean {
    if (!this.#reserve(call.args)) return false;
    this.#calls?.push(call);
    return true;
  }

  /** Queues a local command. Returns false if it would exceed the size limit. */
  queueForNode(command: LocalCommand, args: readonly string[]): boolean {
    if (!this.#reserve(args)) return false;
    this.#nodeCalls.push({ command, args, position: this.#calls?.length ?? 0 });
    return true;
  }

  #reserve(args: readonly string[]): boolean {
    let bytes = OVERHEAD_BYTES;
    let heapBytes = OVERHEAD_BYTES;
    for (const { length } of args) {
      bytes += length;
      heapBytes += argumentHeapBytes(length);
    }
    if (this.#bytes + bytes > this.#bytesMax) return false;
    this.#bytes += bytes;
    this.memoryBytes += bytes + args.length * argumentHeapBytes(0);
    this.heapBytes += heapBytes;
    return true;
  }

  /** Called when a request was rejected. The queued calls will never run, so they are dropped now. */
  fail(): void {
    if (this.#calls === null) return;
    this.#failed = true;
    this.#calls = [];
    this.#nodeCalls = [];
    this.memoryBytes = 0;
    this.heapBytes = 0;
  }

  /** Whether these keys can also be watched without exceeding the size limit. */
  canWatch(keys: readonly string[]): boolean {
    let bytes = this.#watchedBytes + this.requestedWatchBytes;
    for (const key of keys) bytes += key.length + OVERHEAD_BYTES;
    return bytes <= this.#bytesMax;
  }

  watch(watches: readonly Watch[], database: number): void {
    for (const watch of watches) {
      const name = `${database} ${watch.key}`;
      // The first version counts: a key that is watched twice must not have changed since the first time.
      if (this.#watches.has(name)) continue;
      this.#watches.set(name, { ...watch, database });
      this.#watchedBytes += watch.key.length + OVERHEAD_BYTES;
    }
  }

  unwatch(): void {
    this.#watches.clear();
    this.#watchedBytes = 0;
  }

  /** Ends the transaction, watches included, and returns what it held. */
  end(): Queued {
    const ended: Queued = {
      calls: this.#calls ?? [],
      nodeCalls: this.#nodeCalls,
      watches: [...this.#watches.values()],
      writes: this.#writes,
    };
    this.#calls = null;
    this.selected = null;
    if (this.#nodeCalls.length > 0) this.#nodeCalls = [];
    this.#bytes = 0;
    this.memoryBytes = 0;
    this.heapBytes = 0;
    this.error = null;
    this.#failed = false;
    this.#writes = false;
    this.unwatch();
    return ended;
  }
}
