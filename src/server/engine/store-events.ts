/**
 * Dispatches the events of the store to all watchers: blocked clients, subscribers, client-side caching. The
 * store itself calls one listener, in the middle of a command. Watchers are called in registration order. A
 * watcher must not access the store: it records the event and handles it once the entry is applied.
 */
import type {
  Changed,
  DenialReason,
  EventClass,
  PreviousValue,
  RemovalReason,
  StoreListener,
} from '../../store/keyspace/listener.ts';
import type { StateMachine } from '../../store/state-machine.ts';

/** All events of a node's store. */
export interface StoreEventHandlers extends Required<Omit<StoreListener, 'bytesPerChange'>> {
  /** Called once, when the store has caught up with the cluster: see `Engine.caughtUp`. */
  caughtUp(): void;
}

/** The events that one watcher handles. */
export type StoreWatcher = Partial<StoreEventHandlers>;

export class StoreEvents implements StoreEventHandlers {
  /** Watchers by event: most commands change a key, and few watchers handle every event. */
  readonly #watchers: { readonly [Name in keyof StoreEventHandlers]: Pick<StoreEventHandlers, Name>[] } = {
    audited: [],
    called: [],
    caughtUp: [],
    changed: [],
    cleared: [],
    crossedSlots: [],
    dequeued: [],
    entryEnded: [],
    event: [],
    leaseEnded: [],
    leasesAdded: [],
    scriptRead: [],
    lockBroken: [],
    message: [],
    metaChanged: [],
    missed: [],
    denied: [],
    replacing: [],
    restored: [],
    scriptNeedsOneShard: [],
    shardChanged: [],
    swapped: [],
  };

  /** Registers as the store's only listener. */
  constructor(store: StateMachine) {
    store.listener = this;
  }

  /** Calls `watcher` from now on, until the returned function is called. */
  watch(watcher: StoreWatcher): () => void {
    const lists = Object.entries<StoreWatcher[]>(this.#watchers).filter(([name]) => name in watcher);
    for (const [, watchers] of lists) watchers.push(watcher);
    return () => {
      for (const [, watchers] of lists) {
        const at = watchers.indexOf(watcher);
        if (at !== -1) watchers.splice(at, 1);
      }
    };
  }

  /** Calls `read` now, and whenever the replicated settings may have changed. */
  watchSettings(read: () => void): void {
    read();
    this.watch({ metaChanged: (table) => table === 'settings' && read(), restored: read });
  }

  caughtUp(): void {
    for (const watcher of this.#watchers.caughtUp) watcher.caughtUp();
  }

  replacing(previous: PreviousValue, reason: RemovalReason | null): void {
    for (const watcher of this.#watchers.replacing) watcher.replacing(previous, reason);
  }

  changed(key: string, entry: Changed | null | undefined, database: number): void {
    const { changed } = this.#watchers;
    for (let at = 0; at < changed.length; at++) changed[at]?.changed(key, entry, database);
  }

  cleared(database: number): void {
    for (const watcher of this.#watchers.cleared) watcher.cleared(database);
  }

  swapped(database: number, hasNext?: boolean): void {
    for (const watcher of this.#watchers.swapped) watcher.swapped(database, hasNext);
  }

  event(type: EventClass, event: string, key: string, database: number): void {
    for (const watcher of this.#watchers.event) watcher.event(type, event, key, database);
  }

  missed(key: string, database: number): void {
    const { missed } = this.#watchers;
    for (let at = 0; at < missed.length; at++) missed[at]?.missed(key, database);
  }

  message(channel: string, message: string, sharded: boolean): number {
    let receivers = 0;
    for (const watcher of this.#watchers.message) receivers += watcher.message(channel, message, sharded);
    return receivers;
  }

  metaChanged(table: string, key: string | null): void {
    for (const watcher of this.#watchers.metaChanged) watcher.metaChanged(table, key);
  }

  denied(user: string, reason: DenialReason, object: string): void {
    for (const watcher of this.#watchers.denied) watcher.denied(user, reason, object);
  }

  called(name: string, args: readonly string[], database: number, failed: boolean): void {
    for (const watcher of this.#watchers.called) watcher.called(name, args, database, failed);
  }

  audited(args: readonly string[], database: number): void {
    for (const watcher of this.#watchers.audited) watcher.audited(args, database);
  }

  lockBroken(key: string, database: number): void {
    for (const watcher of this.#watchers.lockBroken) watcher.lockBroken(key, database);
  }

  dequeued(key: string, lease: number, database: number): void {
    for (const watcher of this.#watchers.dequeued) watcher.dequeued(key, lease, database);
  }

  scriptRead(sha: string): void {
    for (const watcher of this.#watchers.scriptRead) watcher.scriptRead(sha);
  }

  leasesAdded(): void {
    for (const watcher of this.#watchers.leasesAdded) watcher.leasesAdded();
  }

  leaseEnded(id: number): void {
    for (const watcher of this.#watchers.leaseEnded) watcher.leaseEnded(id);
  }

  shardChanged(): void {
    for (const watcher of this.#watchers.shardChanged) watcher.shardChanged();
  }

  crossedSlots(first: string, other: string): void {
    for (const watcher of this.#watchers.crossedSlots) watcher.crossedSlots(first, other);
  }

  scriptNeedsOneShard(command: string, reason: 'undeclaredKey' | 'inScript'): void {
    for (const watcher of this.#watchers.scriptNeedsOneShard) watcher.scriptNeedsOneShard(command, reason);
  }

  entryEnded(): void {
    for (const watcher of this.#watchers.entryEnded) watcher.entryEnded();
  }

  restored(): void {
    for (const watcher of this.#watchers.restored) watcher.restored();
  }
}
