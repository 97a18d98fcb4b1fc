/**
 * Notifies the application of changes in order: watchers, `change` listeners, `onExpire` and `onEvict`. Each
 * of them may write, read or close the store, so they are only called between writes. Changes that they make
 * are reported after all earlier changes.
 *
 * The key index, the eviction order and the cache of texts are updated immediately.
 */
import type { EventEmitter } from 'node:events';
import { toText } from '../store/base/bytes.ts';
import { LargeArray } from '../store/base/large-array.ts';
import { LargeMap } from '../store/base/large-map.ts';
import type { RemovalReason } from '../store/keyspace/listener.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { isString, type StringValue, textOf } from '../store/types/value.ts';
import type { EvictionOrder } from './eviction.ts';
import { KeyIndex } from './scan.ts';
import { TextCache } from './text-cache.ts';
import { TEXT } from '../common/encoding.ts';
import { type Change, decoded, Watchers } from '../common/watch.ts';

/** What a key held before a write, and why the write has removed it. */
interface Replaced {
  readonly previous: StringValue | null;
  readonly reason: RemovalReason | null;
}

/** Heap of a change that waits for its delivery. */
export const QUEUED_CHANGE_BYTES = 200;

const CREATED: Replaced = { previous: null, reason: null };

export class ChangeNotifier {
  readonly index: KeyIndex;
  readonly texts: TextCache = new TextCache();
  readonly watchers: Watchers = new Watchers();
  readonly #emitter: EventEmitter<{ change: [Change] }>;
  readonly #machine: StateMachine;
  readonly #order: EvictionOrder | null;
  /** Whether anything needs to know which keys change. */
  listening: boolean;
  /** Called in the middle of a write, for each changed key. Set while transactions run. */
  onChanged: ((key: string) => void) | null = null;
  /** Keys changed by the write in progress, if `listening`. */
  #changed: string[] = [];
  /** For the same keys, while a watcher needs reasons or previous values. */
  readonly #replaced = new LargeMap<string, Replaced>();
  /** What the store has reported about the next change. */
  #replacing = CREATED;
  /** Whether a batch or transaction is being applied. Notifications are deferred until it is complete. */
  held = false;
  /** Queued notifications for the application; the first `#delivered` have been delivered. */
  #calls = new LargeArray<() => void>();
  #delivered = 0;
  #delivering = false;
  #ended = false;

  constructor(
    emitter: EventEmitter<{ change: [Change] }>,
    machine: StateMachine,
    order: EvictionOrder | null,
  ) {
    this.#emitter = emitter;
    this.#machine = machine;
    this.#order = order;
    this.index = new KeyIndex(machine);
    this.listening = order !== null;
    machine.listener = {
      bytesPerChange: () => (this.isWatched ? QUEUED_CHANGE_BYTES : 0),
      replacing: (previous, reason) => {
        // The library has no off-heap strings.
        if (this.watchers.needsDetails)
          this.#replacing = { previous: previous as StringValue | null, reason };
      },
      changed: (key, entry) => {
        if (this.watchers.needsDetails && entry !== undefined) this.#recordReplaced(key, entry === null);
        this.texts.changed(key);
        this.onChanged?.(key);
        if (this.listening) this.#changed.push(key);
      },
      cleared: () => this.#recordClear(),
      event: (type, _event, key) => {
        if (type === 'n') this.index.changed(key);
      },
      message: () => 0,
      metaChanged() {},
      denied() {},
      restored: () => this.#recordClear(),
    };
    order?.replaced();
  }

  /** Whether changes are queued for the application. */
  get isWatched(): boolean {
    return this.watchers.size > 0 || this.#emitter.listenerCount('change') > 0;
  }

  /** Queues a notification, which `deliver` will deliver. */
  add(call: () => void): void {
    this.#calls.push(call);
  }

  /** Records the changes of a completed write, and delivers all queued notifications. */
  wrote(): void {
    if (this.#changed.length > 0) this.recordChanges();
    this.deliver();
  }

  /** Delivers the queued notifications. An exception thrown by the application does not affect the write. */
  deliver(): void {
    if (this.#calls.length === 0 || this.#delivering || this.#ended || this.held) return;
    this.#delivering = true;
    while (this.#delivered < this.#calls.length) {
      try {
        this.#calls.get(this.#delivered++)?.();
      } catch (error) {
        // oxlint-disable-next-line no-restricted-globals -- only reports the error as uncaught
        queueMicrotask(() => {
          throw error;
        });
      }
    }
    this.#delivering = false;
    this.#calls = new LargeArray();
    this.#delivered = 0;
  }

  /**
   * Delivers the queued notifications, even if one of them is closing the store. Later notifications are
   * dropped.
   */
  end(): void {
    this.#delivering = false;
    this.deliver();
    this.#ended = true;
  }

  /** Records the changed keys. The application is notified by the next `deliver`. `cause`: why keys were
   * removed, if the store's own reason does not apply. */
  recordChanges(cause?: RemovalReason): void {
    const keys = this.#changed.length === 1 ? this.#changed : distinct(this.#changed);
    this.#changed = [];
    const { isWatched } = this;
    for (const key of keys) {
      const value = this.#machine.stored(key)?.value;
      if (value === undefined) {
        this.index.changed(key);
        this.#order?.gone(key);
      } else this.#order?.used(key);
      if (!isWatched) continue;
      const { previous: before, reason } = this.#replaced.get(key) ?? CREATED;
      const previous = before === null ? null : textOf(before);
      this.#queueChange(
        value === undefined
          ? { type: 'delete', key, reason: cause ?? reason ?? 'deleted', previous }
          : { type: 'set', key, value: isString(value) ? textOf(value) : null, previous },
      );
    }
    if (this.#replaced.size > 0) this.#replaced.clear();
  }

  /** All steps of a write on one key are one change, with the first previous value and the last reason. */
  #recordReplaced(key: string, isRemoved: boolean): void {
    const step = this.#replacing;
    this.#replacing = CREATED;
    let { previous, reason } = this.#replaced.get(key) ?? step;
    if (reason === 'expired' && !isRemoved) {
      // A key that is written after it has expired is a new key, so its expiry is a change of its own.
      const expiry: Change = {
        type: 'delete',
        key,
        reason,
        previous: previous === null ? null : textOf(previous),
      };
      this.add(() => this.watchers.notify(expiry, true));
      previous = null;
    }
    reason = isRemoved ? step.reason : null;
    this.#replaced.set(key, { previous, reason });
  }

  #recordClear(): void {
    this.texts.clear();
    if (!this.listening) return;
    this.#changed = [];
    this.#replaced.clear();
    this.index.replaced();
    this.#order?.replaced();
    this.#queueChange({ type: 'clear' });
  }

  #queueChange(change: Change): void {
    this.add(() => {
      this.watchers.notify(change);
      if (this.#emitter.listenerCount('change') > 0)
        this.#emitter.emit('change', decoded(change, { name: toText, codec: TEXT }));
    });
  }
}

/** One command can change more keys than a `Set` can hold. */
function distinct(keys: readonly string[]): Iterable<string> {
  const seen = new LargeMap<string, true>();
  for (const key of keys) seen.set(key, true);
  return seen.keys();
}
