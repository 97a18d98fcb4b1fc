/**
 * The keys of a database in the order of their bytes, for lists and for the state that a watcher begins with.
 * The store keeps no order. The index is built in steps when somebody asks for it, follows the writes from
 * then on, and is dropped when nobody has used it for a while: a cluster without lists pays nothing.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { Tree } from '../../store/base/tree.ts';
import { SHARD_COUNT } from '../../store/keyspace/entry-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { StoreEvents } from '../engine/store-events.ts';

const UNUSED_MS_MAX = 600_000;
/** Longest time for which building holds up the event loop. */
const STEP_MS = 2;
/** Callers that wait for the order say something this often. */
const WHILE_MS = 1000;

export class KeyOrder {
  readonly #store: StateMachine;
  readonly #events: StoreEvents;
  readonly #database: number;
  readonly #keys = new Tree<string>((one, other) => (one < other ? -1 : one === other ? 0 : 1));
  /** The first shard whose keys may be missing. */
  #shard = 0;
  #building: Promise<void> | null = null;
  #unused: NodeJS.Timeout | null = null;

  constructor(store: StateMachine, events: StoreEvents, database: number) {
    this.#database = database;
    this.#store = store;
    this.#events = events;
  }

  get isBuilt(): boolean {
    return this.#shard === SHARD_COUNT;
  }

  /** A snapshot may undo the work at any time: ask {@link isBuilt} again after every `await`. */
  build(): Promise<void> {
    return (this.#building ??= this.#build().finally(() => (this.#building = null)));
  }

  /** As {@link build}, but resolves after a second at the latest. */
  async buildForAWhile(): Promise<void> {
    if (!this.isBuilt) await Promise.race([this.build(), sleep(WHILE_MS, null, { ref: false })]);
  }

  /** Visits the keys that are not less than `from`, expired ones too, until `visit` returns false. */
  visit(from: string, visit: (key: string) => boolean): void {
    this.#unused?.refresh();
    this.#keys.visit(
      this.#keys.countBefore((key) => key >= from),
      this.#keys.size,
      visit,
    );
  }

  async #build(): Promise<void> {
    for (; !this.isBuilt; await nextTurn()) {
      (this.#unused ??= this.#follow()).refresh();
      const until = performance.now() + STEP_MS;
      // Hidden keys come into view only with their slots, and then the order is forgotten.
      do
        for (const { key } of this.#store.entriesOf(this.#shard++, this.#database)) {
          if (!this.#store.shard.hides(key)) this.#keys.put(key);
        }
      while (!this.isBuilt && performance.now() < until);
    }
  }

  /** Follows the writes until the timer ends. */
  #follow(): NodeJS.Timeout {
    const own = this.#database;
    const end = this.#events.watch({
      event: (type, _event, key, database) => database === own && type === 'n' && this.#keys.put(key),
      changed: (key, entry, database) => database === own && entry === null && this.#keys.delete(key),
      swapped: (database) => database === own && this.#forget(),
      cleared: (database) => database === own && this.#keys.clear(),
      restored: () => this.#forget(),
    });
    return setTimeout(() => {
      end();
      this.#forget();
      this.#unused = null;
    }, UNUSED_MS_MAX).unref();
  }

  #forget(): void {
    this.#keys.clear();
    this.#shard = 0;
  }
}
