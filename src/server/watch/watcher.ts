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
import { isString, textOf, typeOf, type Value } from '../../store/types/value.ts';
import { jsonText } from '../http/json-reply.ts';
import { eventIdOf, NO_MOMENT } from './event-id.ts';
import { type Change, type History, SHOWN_BYTES_MAX } from './history.ts';
import type { KeyOrder } from './key-order.ts';

/** A piece ends with the event that makes it this long, or after a look at so many keys. */
const PIECE_BYTES = 256 * 1024;
const PIECE_KEYS = 20_000;

/** The keys of this node, as lists and watchers see them. */
export interface Keys {
  readonly clusterId: string;
  readonly store: StateMachine;
  readonly history: History;
  readonly order: KeyOrder;
}

export interface Interest {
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

  /** Whether the next piece is a reset. */
  get isLost(): boolean {
    return this.position < this.#keys.history.start;
  }

  /** Whether the order of the keys must be built before the next piece. */
  get needsOrder(): boolean {
    return !this.#interest.exact && (this.isLost || this.#unsent !== null) && !this.#keys.order.isBuilt;
  }

  /** Lets the watcher know how far it is, though its keys may not have changed. */
  confirm(): void {
    this.#mark ??= 'progress';
  }

  /** Returns the next piece, which may be empty; `null` when everything is sent. Only between entries. */
  next(): string | null {
    const { history, store, clusterId } = this.#keys;
    if (this.isLost) {
      this.position = history.end;
      this.#unsent = this.#interest.prefix;
      this.#mark = 'ready';
      return eventOf('reset', NO_MOMENT, {});
    }
    const mark = this.#mark;
    if (this.position === history.end && mark === null) return null;
    let piece = this.#changes();
    if (this.position < history.end) return piece;
    if (this.#unsent !== null) piece += this.#page(this.#unsent);
    if (this.#unsent !== null || mark === null) return piece;
    this.#mark = null;
    return piece + eventOf(mark, eventIdOf(clusterId, store.appliedIndex), {});
  }

  #changes(): string {
    const { history, clusterId } = this.#keys;
    const unsent = this.#unsent;
    let piece = '';
    const end = Math.min(history.end, this.position + PIECE_KEYS);
    for (; this.position < end && piece.length < PIECE_BYTES; this.position++) {
      const key = history.keyAt(this.position);
      if (key !== null && (!this.#wants(key) || (unsent !== null && key >= unsent))) continue;
      const change = history.at(this.position);
      piece += textOfChange(
        change,
        unsent === null ? eventIdOf(clusterId, change.index, change.count) : NO_MOMENT,
      );
    }
    return piece;
  }

  #page(from: string): string {
    const { prefix, exact } = this.#interest;
    this.#unsent = null;
    if (exact) return this.#stateOf(prefix);
    let [piece, left] = ['', PIECE_KEYS];
    this.#keys.order.visit(from, (key) => {
      if (!key.startsWith(prefix)) return false;
      if (piece.length >= PIECE_BYTES || left-- === 0) this.#unsent = key;
      else piece += this.#stateOf(key);
      return this.#unsent === null;
    });
    return piece;
  }

  #stateOf(key: string): string {
    const { store } = this.#keys;
    const entry = this.#wants(key) ? store.find(key, store.time) : undefined;
    if (entry === undefined) return '';
    const { value, version } = entry;
    return textOfChange({ kind: typeOf(value), key, value: shownOf(value), version }, NO_MOMENT);
  }

  #wants(key: string): boolean {
    const { prefix, exact, mayRead } = this.#interest;
    return (exact ? key === prefix : key.startsWith(prefix)) && mayRead(key);
  }
}

/** Returns the value as lists show it; `null` for other types and long strings. */
export function shownOf(value: Value): string | null {
  return isString(value) && value.length <= SHOWN_BYTES_MAX ? textOf(value) : null;
}

function textOfChange({ kind, key, value, version }: Omit<Change, 'index' | 'count'>, id: string): string {
  if (kind === 'clear') return eventOf(kind, id, {});
  if (kind === 'delete') return eventOf(kind, id, { key: jsonText(key) });
  return eventOf('set', id, {
    key: jsonText(key),
    type: kind,
    version,
    value: value === null ? null : jsonText(value),
  });
}

/** JSON has no line breaks, so no key or value can end the event. */
function eventOf(name: string, id: string, data: object): string {
  return `event: ${name}\nid: ${id}\ndata: ${JSON.stringify(data)}\n\n`;
}
