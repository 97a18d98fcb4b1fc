/**
 * Reports to a node what happens in its store while entries are applied: for subscribers, for blocked clients
 * and for client-side caching. Called on every node. Must not change the store, and is no part of the state.
 */
import type { Entry } from './entry.ts';

/**
 * Classes of keyspace events, by the letters of `notify-keyspace-events`: generic, string, list, hash, set,
 * sorted set, stream, expired, evicted, new key, module (Bloom filters).
 */
export type EventClass = 'g' | '$' | 'l' | 'h' | 's' | 'z' | 't' | 'x' | 'e' | 'n' | 'd';

export interface StoreListener {
  /**
   * The key was set, changed, removed or given another deadline. May come several times per command. `entry`:
   * null after a removal, missing if clients that wait for the key should only look again.
   */
  changed(key: string, entry?: Readonly<Entry> | null): void;
  /** All keys were removed. */
  cleared(): void;
  /** A keyspace event, as Redis names it. */
  event(type: EventClass, event: string, key: string): void;
  /** A message was published. Returns the number of clients of this node that receive it. */
  message(channel: string, message: string, sharded: boolean): number;
  /**
   * A replicated setting, script, function library or user was changed; see `meta.ts`. `key` null: any of
   * them.
   */
  metaChanged(table: string, key: string | null): void;
  /** A script tried to use a command, a key or a channel without the rights for it. */
  refused(user: string, reason: 'command' | 'key' | 'channel', object: string): void;
  /** A snapshot has replaced the whole state. */
  restored(): void;
}
