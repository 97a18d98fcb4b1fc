/**
 * A sorted index of the keys of a database, in byte order, for lists and for a watcher's initial state. The
 * store itself is unordered. The index is built incrementally on first use, so it costs nothing in a cluster
 * that lists no keys, and is updated by writes from then on. It is dropped when it has been unused for a
 * while and memory is short.
 *
 * Sorting all keys takes over ten times as long as finding the first few of a range. So until the index is
 * built, lists are served from *windows* of the keys that they need, which are filled first. A reader that
 * has used up its window needs many keys, and waits for the index.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { collectWhenNextIdle } from '../../memory/idle-collector.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { StoreEvents } from '../engine/store-events.ts';
import type { Turns } from '../http/turns.ts';
import type { KeyRange } from './key-range.ts';
import { KeyWindow } from './key-window.ts';
import { SortedKeys } from './sorted-keys.ts';

const UNUSED_MS_MAX = 600_000;
/** Callers that wait for the index send a keep-alive or an interim response this often. */
const WAIT_MS_MAX = 1000;
/** A window has this many keys more than were requested: for those that a page skips, and for later pages. */
const SPARE_KEYS = 1000;

/** The keys of all windows together. This bounds their memory, and how long they delay the index. */
const WINDOW_KEYS_MAX = 16_000;

/** The keys that a list needs. */
export interface Wanted {
  readonly range: KeyRange;
  readonly count: number;
}

export class KeyOrder {
  readonly #store: StateMachine;
  readonly #events: StoreEvents;
  readonly #database: number;
  readonly #turns: Turns;
  readonly #all: SortedKeys;
  readonly #isMemoryShort: () => boolean;
  /** Exist only while the index is being built. */
  #windows: KeyWindow[] = [];
  #filling: Promise<void> | null = null;
  #unused: NodeJS.Timeout | null = null;

  constructor(
    store: StateMachine,
    events: StoreEvents,
    database: number,
    turns: Turns,
    isMemoryShort: () => boolean,
  ) {
    this.#isMemoryShort = isMemoryShort;
    this.#turns = turns;
    this.#database = database;
    this.#store = store;
    this.#events = events;
    this.#all = new SortedKeys(store, database);
  }

  /** Estimated memory of the index. */
  get bytes(): number {
    return this.#all.bytes;
  }

  get isBuilt(): boolean {
    return this.#all.isComplete;
  }

  /**
   * Resolves when the index is built. With `wanted`, it resolves as soon as any more keys are known, which
   * may be other ones. Restoring a snapshot may discard them at any time: check again after every `await`.
   */
  async build(wanted?: Wanted): Promise<void> {
    if (this.isBuilt) return;
    if (wanted === undefined) while (!this.#all.isComplete) await this.#fill();
    else {
      this.#addWindow(wanted);
      await this.#fill();
    }
  }

  /** As {@link build}, but resolves after a second at the latest. */
  async buildWithTimeout(wanted?: Wanted): Promise<void> {
    if (!this.isBuilt) await Promise.race([this.build(wanted), sleep(WAIT_MS_MAX, null, { ref: false })]);
  }

  /**
   * Visits the keys of the range, expired ones too, until `visit` returns false. Returns false if the keys
   * that it needed are not sorted yet.
   */
  visit(range: KeyRange, visit: (key: string) => boolean): boolean {
    this.#unused?.refresh();
    if (range.to !== null && range.from >= range.to) return true;
    if (this.isBuilt) return this.#all.visit(range, visit);
    return this.#windowOf(range)?.visit(range, visit) ?? false;
  }

  #windowOf(range: KeyRange): KeyWindow | undefined {
    return this.#windows.find((window) => window.serves(range));
  }

  #addWindow({ range, count }: Wanted): void {
    const size = count + SPARE_KEYS;
    const total = this.#windows.reduce((sum, { max }) => sum + max, size);
    if (total <= WINDOW_KEYS_MAX && this.#windowOf(range) === undefined)
      this.#windows.push(new KeyWindow(this.#store, this.#database, range, size));
  }

  /** Resolves when one more window is complete, or the index. Continues with the others afterwards. */
  #fill(): Promise<void> {
    return (this.#filling ??= (async () => {
      while (!(await this.#turns.runSlice((hasTime) => this.#fillSlice(hasTime))));
      this.#filling = null;
      if (this.isBuilt) this.#windows = [];
      else void this.#fill();
    })());
  }

  #fillSlice(hasTime: () => boolean): boolean {
    (this.#unused ??= this.#follow()).refresh();
    const keys = this.#windows.find(({ isComplete }) => !isComplete) ?? this.#all;
    do keys.addBucket();
    while (!keys.isComplete && hasTime());
    return keys.isComplete;
  }

  /** Keeps the index up to date with writes until the returned idle timer drops it. */
  #follow(): NodeJS.Timeout {
    const own = this.#database;
    const end = this.#events.watch({
      event: (type, _event, key, database) => database === own && type === 'n' && this.#add(key),
      changed: (key, entry, database) => database === own && entry === null && this.#delete(key),
      swapped: (database) => database === own && this.#discard(),
      cleared: (database) => database === own && this.#clear(),
      restored: () => this.#discard(),
    });
    return setTimeout(() => {
      if (this.isBuilt && !this.#isMemoryShort()) return void this.#unused?.refresh();
      end();
      this.#discard();
      this.#unused = null;
      collectWhenNextIdle();
    }, UNUSED_MS_MAX).unref();
  }

  #add(key: string): void {
    this.#all.add(key);
    for (const window of this.#windows) window.add(key);
  }

  #delete(key: string): void {
    this.#all.delete(key);
    for (const window of this.#windows) window.delete(key);
  }

  #clear(): void {
    this.#all.clear();
    for (const window of this.#windows) window.clear();
  }

  #discard(): void {
    this.#all.discard();
    this.#windows = [];
  }
}
