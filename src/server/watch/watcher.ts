/**
 * What one watcher is sent next, as server-sent events. A watcher is a position in the history and nothing
 * more, so a slow one takes no memory. One that the history has left behind begins anew:
 *
 * ```
 *   reset   set set set …   ready   set delete … progress …
 *           └ the state ┘           └ the changes, each with its id
 * ```
 *
 * The state is sent in the order of the keys, page by page, as it is at the time. In between, the watcher
 * gets the changes of the keys that it has already. So at `ready` it holds one moment, and no old value was
 * kept for it.
 */
import type { StateMachine } from '../../store/state-machine.ts';
import { typeOf } from '../../store/types/value.ts';
import type { WatchPlace } from '../shards/key-questions.ts';
import { eventIdOf, NO_MOMENT } from './event-id.ts';
import type { History } from './history.ts';
import type { KeyOrder } from './key-order.ts';
import { type Item, Piece, type SharedItems, shownOf } from './piece.ts';

/** A piece ends with the event that makes it this long, or after a look at so many keys. */
const PIECE_BYTES = 256 * 1024;
const PIECE_KEYS = 20_000;

/** The keys of this node, as lists and watchers see them. */
export interface Keys {
  readonly clusterId: string;
  readonly store: StateMachine;
  readonly history: History;
  readonly orderOf: (database: number) => KeyOrder;
  readonly shared: SharedItems;
}

export interface Interest {
  readonly database: number;
  readonly prefix: string;
  /** Whether the prefix is the whole key. */
  readonly exact: boolean;
  readonly mayRead: (key: string) => boolean;
}

export class Watcher {
  /** The first change that was not looked at. */
  position: number;
  readonly #keys: Keys;
  readonly #interest: Interest;
  /** While the state is sent: the first key that was not. */
  #unsent: string | null = null;
  /** The event that is due when everything else is sent. */
  #mark: 'ready' | 'progress' | null = 'ready';

  /** `position`: `null` to begin with the state. */
  constructor(keys: Keys, interest: Interest, position: number | null) {
    this.#keys = keys;
    this.#interest = interest;
    this.position = position ?? -1;
  }

  /** Returns a watcher that goes on from the {@link place} of another, without `ready`. */
  static resumed(keys: Keys, interest: Interest, position: number, unsent: string | null): Watcher {
    const watcher = new Watcher(keys, interest, position);
    watcher.#unsent = unsent;
    watcher.#mark = null;
    return watcher;
  }

  /** How far the watcher has come, in terms that every node understands. Not while it is lost. */
  get place(): WatchPlace {
    const { history, store, clusterId } = this.#keys;
    const next = this.position < history.end ? history.at(this.position) : null;
    const [index, count] = next === null ? [store.appliedIndex, Infinity] : [next.index, next.count - 1];
    return { eventId: eventIdOf(clusterId, index, count), unsent: this.#unsent };
  }

  get isCaughtUp(): boolean {
    return this.position === this.#keys.history.end && this.#unsent === null;
  }

  /** Whether the next piece is a reset. */
  get isLost(): boolean {
    return this.#keys.history.isLost(this.position, this.#interest.database);
  }

  get order(): KeyOrder {
    return this.#keys.orderOf(this.#interest.database);
  }

  /** Whether the order of the keys must be built before the next piece. */
  get needsOrder(): boolean {
    return !this.#interest.exact && (this.isLost || this.#unsent !== null) && !this.order.isBuilt;
  }

  /** Lets the watcher know how far it is, though its keys may not have changed. */
  confirm(): void {
    this.#mark ??= 'progress';
  }

  /** Returns the next piece, which may be empty; `null` when everything is sent. Only between entries. */
  next(): Piece | null {
    const { history, store, clusterId } = this.#keys;
    if (this.isLost) {
      this.position = history.end;
      this.#unsent = this.#interest.prefix;
      this.#mark = 'ready';
      return this.#event(new Piece(), 'reset', NO_MOMENT);
    }
    const mark = this.#mark;
    if (this.isCaughtUp && mark === null) return null;
    const piece = this.#changes();
    if (this.position < history.end) return piece;
    if (this.#unsent !== null) this.#addPage(piece, this.#unsent);
    if (this.#unsent !== null || mark === null) return piece;
    this.#mark = null;
    return this.#event(piece, mark, eventIdOf(clusterId, store.appliedIndex));
  }

  #changes(): Piece {
    const { history, clusterId } = this.#keys;
    const [unsent, piece] = [this.#unsent, new Piece()];
    const end = Math.min(history.end, this.position + PIECE_KEYS);
    for (; this.position < end && piece.length < PIECE_BYTES; this.position++) {
      if (history.databaseAt(this.position) !== this.#interest.database) continue;
      const key = history.keyAt(this.position);
      if (key !== null && (!this.#wants(key) || (unsent !== null && key >= unsent))) continue;
      const { index, count, kind: type, version, value } = history.at(this.position);
      const moment = eventIdOf(clusterId, index, count);
      const id = unsent === null ? moment : NO_MOMENT;
      if (key === null) this.#event(piece, type, id);
      else if (type === 'delete') this.#event(piece, type, id, { key }, moment);
      else this.#event(piece, 'set', id, { key, type, version, value }, moment);
    }
    return piece;
  }

  #addPage(piece: Piece, from: string): void {
    const { prefix, exact } = this.#interest;
    this.#unsent = null;
    if (exact) return this.#addState(piece, prefix);
    let left = PIECE_KEYS;
    this.order.visit(from, (key) => {
      if (!key.startsWith(prefix)) return false;
      if (piece.length >= PIECE_BYTES || left-- === 0) this.#unsent = key;
      else this.#addState(piece, key);
      return this.#unsent === null;
    });
  }

  #addState(piece: Piece, key: string): void {
    const { store } = this.#keys;
    const keyspace = store.databases.at(this.#interest.database);
    const entry = this.#wants(key) ? keyspace.find(key, store.time) : undefined;
    if (entry === undefined) return;
    const [value, version] = [entry.value, keyspace.versionOf(entry)];
    this.#event(
      piece,
      'set',
      NO_MOMENT,
      { key, type: typeOf(value), version, value: shownOf(value) },
      `${keyspace.database} ${version}`,
    );
  }

  /** JSON has no line breaks, so no key or value can end the event. */
  #event(piece: Piece, name: string, id: string, item?: Item, moment?: string): Piece {
    piece.text(`event: ${name}\nid: ${id}\ndata: `);
    return (item === undefined ? piece.text('{}') : piece.item(item, this.#keys.shared, moment)).text('\n\n');
  }

  #wants(key: string): boolean {
    const { prefix, exact, mayRead } = this.#interest;
    return (exact ? key === prefix : key.startsWith(prefix)) && mayRead(key);
  }
}
