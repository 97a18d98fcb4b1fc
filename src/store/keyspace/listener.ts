/**
 * Reports to a node what happens in its store while entries are applied: for subscribers, for blocked clients
 * and for client-side caching. Called on every node. Must not change the store, and is not part of the state.
 * The changes of a request that can be rolled back are reported when the request has ended.
 */
import type { Collection } from '../types/collection.ts';
import type { StringValue } from '../types/value.ts';
import type { PackedEntry } from './packed-entry.ts';

/**
 * Classes of keyspace events, by the letters of `notify-keyspace-events`: generic, string, list, hash, set,
 * sorted set, stream, expired, evicted, new key, module (Bloom filters, JSON), overwritten, type changed.
 */
export type EventClass = 'g' | '$' | 'l' | 'h' | 's' | 'z' | 't' | 'x' | 'e' | 'n' | 'd' | 'o' | 'c';

/** The kind of resource that a user has no permission for. */
export type DenialReason = 'command' | 'database' | 'key' | 'channel';

/** What a key holds after a change: a string, or the type of any other value. */
export interface Changed {
  readonly value: StringValue | Pick<Collection, 'type'>;
  readonly createVersion: number;
  readonly lease: number;
}

/** Why a key was removed. `deleted`: by a command. */
export const REMOVAL_REASONS = ['deleted', 'expired', 'evicted', 'leaseEnded'] as const;
export type RemovalReason = (typeof REMOVAL_REASONS)[number];

/**
 * What a key held before a change: a string, or the entry of an off-heap string, which is valid only during
 * the call. Null for other types, and for long strings that are modified in place.
 */
export type PreviousValue = StringValue | PackedEntry | null;

export interface StoreListener {
  /** Memory that the listener keeps for each change. Only if the store has `hasLocalBudgets`. */
  bytesPerChange?(): number;
  /**
   * A string is about to change, or a key of any type to be removed. The next call of `changed` is for that
   * key. `reason` is null unless the key is removed, or has expired and is overwritten.
   */
  replacing?(previous: PreviousValue, reason: RemovalReason | null): void;
  /**
   * The key was set, changed or removed, or its TTL changed. May be called several times per command. `entry`
   * is null after a removal, and undefined if clients that are blocked on the key should only check it again.
   */
  changed(key: string, entry: Changed | null | undefined, database: number): void;
  /** All keys of the database were removed. */
  cleared(database: number): void;
  /**
   * The database now holds the keys of another one. `hasNext`: whether a call for another database follows.
   */
  swapped?(database: number, hasNext?: boolean): void;
  /** A keyspace event, as Redis names it. */
  event(type: EventClass, event: string, key: string, database: number): void;
  /** A read has not found the key. Reported immediately, and only by the nodes that run the read. */
  missed?(key: string, database: number): void;
  /** A message was published. Returns the number of its receivers that this node knows of. */
  message(channel: string, message: string, sharded: boolean): number;
  /**
   * A replicated setting, script, function library or user was changed; see `meta.ts`. `key` null: any of
   * them.
   */
  metaChanged(table: string, key: string | null): void;
  /** A script tried to access something without permission. */
  denied(user: string, reason: DenialReason, object: string): void;
  /** A script has run a command. Reported immediately, even if the script is rolled back later. */
  called?(name: string, args: readonly string[], database: number, failed: boolean): void;
  /** A command with `audit` in its row has taken effect. */
  audited?(args: readonly string[], database: number): void;
  /** A command has deleted or overwritten a lock that had a holder. */
  lockBroken?(key: string, database: number): void;
  /** A lease no longer waits for a lock: it has become a holder, or has left the queue. */
  dequeued?(key: string, lease: number, database: number): void;
  /** A lease was granted, or this shard has updated its copies of the leases. */
  leasesAdded?(): void;
  /** A read has run a script that is not cached, or that newer scripts may evict. */
  scriptRead?(sha: string): void;
  /** A lease has ended, after the changes of its keys and locks. */
  leaseEnded?(id: number): void;
  /** The owned slots, the migrations or the list of shards have changed. */
  shardChanged?(): void;
  /** A script has used these keys of two slots, which only a cluster of one shard allows. */
  crossedSlots?(first: string, other: string): void;
  /** A script has run a command in a way that only a cluster of one shard supports. */
  scriptNeedsOneShard?(command: string, reason: 'undeclaredKey' | 'inScript'): void;
  /** An entry has been applied completely. */
  entryEnded?(): void;
  /** A snapshot has replaced the whole state. */
  restored(): void;
}
