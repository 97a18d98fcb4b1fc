/**
 * A sorted index of the keys of a database, in byte order, for lists and for a watcher's initial state. The
 * store itself is unordered. The index is built incrementally on first use, is updated by writes from then
 * on, and is dropped when it has been unused for a while, so it costs nothing in a cluster that lists no
 * keys.
 *
 * Sorting all keys takes over ten times as long as finding the smallest few. So the first list is served from
 * a *window* of the keys that it needs, and the index is built afterwards.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { collectWhenNextIdle } from '../../memory/idle-collector.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { StoreEvents } from '../engine/store-events.ts';
import type { Turns } from '../http/turns.ts';
import { KeyWindow } from './key-window.ts';
import { SortedKeys } from './sorted-keys.ts';

const UNUSED_MS_MAX = 600_000;
/** Callers that wait for the index send a keep-alive or an interim response this often. */
const WAIT_MS_MAX = 1000;
/** A window has this many keys more than were requested: for those that a page skips, and for later pages. */
const SPARE_KEYS = 1000;

/** The keys that a list needs. */
export interface Wanted {
  readonly from: string;
  readonly count: number;
}

export class KeyOrder {
  readonly #store: StateMachine;
  readonly #events: StoreEvents;
  readonly #database: number;
  readonly #turns: Turns;
  readonly #all: SortedKeys;
  /** Exists only while the index is being built. */
  #window: KeyWindow | null = null;
  #windowBuilt: Promise<void> | null = null;
  #building: Promise<void> | null = null;
  #unused: NodeJS.Timeout | null = null;

  constructor(store: StateMachine, events: StoreEvents, database: number, turns: Turns) {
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
   * Resolves when the index is built, or earlier when there is a new window that may hold the `wanted` keys.
   * Restoring a snapshot may discard both at any time: check again after every `await`.
   */
  build(wanted?: Wanted): Promise<void> {
    if (this.isBuilt) return Promise.resolve();
    this.#building ??= this.#build(wanted).finally(() => (this.#building = null));
    return (wanted && this.#windowBuilt) ?? this.#building;
  }

  /** As {@link build}, but resolves after a second at the latest. */
  async buildWithTimeout(wanted?: Wanted): Promise<void> {
    if (!this.isBuilt) await Promise.race([this.build(wanted), sleep(WAIT_MS_MAX, null, { ref: false })]);
  }

  /**
   * Visits the keys that are not less than `from`, expired ones too, until `visit` returns false. Returns
   * false if the keys that it needed are not sorted yet.
   */
  visit(from: string, visit: (key: string) => boolean): boolean {
    this.#unused?.refresh();
    return (this.isBuilt ? this.#all : this.#window)?.visit(from, visit) ?? false;
  }

  async #build(wanted?: Wanted): Promise<void> {
    if (wanted !== undefined) {
      this.#window = new KeyWindow(this.#store, this.#database, wanted.from, wanted.count + SPARE_KEYS);
      await (this.#windowBuilt = this.#fill(this.#window));
      this.#windowBuilt = null;
    }
    await this.#fill(this.#all);
    this.#window = null;
  }

  async #fill(keys: SortedKeys | KeyWindow): Promise<void> {
    while (!keys.isComplete)
      await this.#turns.runSlice((hasTime) => {
        (this.#unused ??= this.#follow()).refresh();
        do keys.addBucket();
        while (!keys.isComplete && hasTime());
      });
  }

  /** Keeps the index up to date with writes until the returned idle timer fires. */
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
      end();
      this.#discard();
      this.#unused = null;
      collectWhenNextIdle();
    }, UNUSED_MS_MAX).unref();
  }

  #add(key: string): void {
    this.#all.add(key);
    this.#window?.add(key);
  }

  #delete(key: string): void {
    this.#all.delete(key);
    this.#window?.delete(key);
  }

  #clear(): void {
    this.#all.clear();
    this.#window?.clear();
  }

  #discard(): void {
    this.#all.discard();
    this.#window?.discard();
  }
}
