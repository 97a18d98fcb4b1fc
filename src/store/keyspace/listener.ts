/**
 * Reports to a node what happens in its store while entries are applied: for subscribers, for blocked clients
 * and for client-side caching. Called on every node. Must not change the store, and is no part of the state.
 * The changes of a request that can be rolled back are reported when the request has ended.
 */
import type { Entry } from './entry.ts';

/**
 * Classes of keyspace events, by the letters of `notify-keyspace-events`: generic, string, list, hash, set,
 * sorted set, stream, expired, evicted, new key, module (Bloom filters, JSON), overwritten, type changed.
 */
export type EventClass = 'g' | '$' | 'l' | 'h' | 's' | 'z' | 't' | 'x' | 'e' | 'n' | 'd' | 'o' | 'c';

/** What a user has no right to. */
export type DenialReason = 'command' | 'database' | 'key' | 'channel';

/** What a key holds after a change. */
export type Changed = Pick<Entry, 'value'>;

export interface StoreListener {
  /**
   * The key was set, changed, removed or given another deadline. May come several times per command. `entry`:
   * null after a removal, undefined if clients that wait for the key should only look again.
   */
  changed(key: string, entry: Changed | null | undefined, database: number): void;
  /** All keys of the database were removed. */
  cleared(database: number): void;
  /** The database now holds the keys of another one. `hasNext`: the same is reported for another one next. */
  swapped?(database: number, hasNext?: boolean): void;
  /** A keyspace event, as Redis names it. */
  event(type: EventClass, event: string, key: string, database: number): void;
  /** A message was published. Returns the number of clients of this node that receive it. */
  message(channel: string, message: string, sharded: boolean): number;
  /**
   * A replicated setting, script, function library or user was changed; see `meta.ts`. `key` null: any of
   * them.
   */
  metaChanged(table: string, key: string | null): void;
  /** A script tried to use something without the rights for it. */
  refused(user: string, reason: DenialReason, object: string): void;
  /** A script has run a command. Reported immediately, even if the script is rolled back later. */
  called?(name: string, args: readonly string[], database: number, failed: boolean): void;
  /** The slots, the moves or the list of shards have changed. */
  shardChanged?(): void;
  /** A script has used these keys of two slots, which only a cluster of one shard allows. */
  crossedSlots?(first: string, other: string): void;
  /** A script has run a command in a way that only a cluster of one shard supports. */
  scriptNeedsOneShard?(command: string, reason: 'undeclaredKey' | 'inScript'): void;
  /** A snapshot has replaced the whole state. */
  restored(): void;
}
