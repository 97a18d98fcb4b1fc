/**
 * The interface through which the keyspace, snapshots and the digest use values other than strings. Each data
 * type is a class in this folder and a line in `registry.ts`.
 *
 * A collection is changed in place, but only between {@link Keyspace.change} and the end of the command. Code
 * that needs the old state must have made a fork by then.
 */
import type { ByteReader, ByteWriter } from '../base/bytes.ts';

/**
 * Types as TYPE names them. `string`: an in-place or compressed string; other strings are JavaScript's own.
 */
export type CollectionType =
  | 'string'
  | 'list'
  | 'hash'
  | 'set'
  | 'zset'
  | 'stream'
  | 'MBbloom--'
  | 'ReJSON-RL';

export interface Collection {
  readonly type: CollectionType;
  /** The name that OBJECT ENCODING shows. */
  readonly encoding: string;
  /** Whether the key is removed at the end of the command: empty, and of a type that Redis then removes. */
  readonly vanishes: boolean;
  /** Approximate memory in bytes. The same on every node. O(1). */
  readonly bytes: number;
  /** The part of `bytes` that takes no memory until it is written, at most. Differs between nodes. */
  readonly unwrittenBytes?: number;
  /** Deadlines of the collection's parts, which are fields of hashes. Null if no part has one. */
  readonly expiring: Expiring | null;
  /** Returns a copy in O(1) that shares everything until one of the two changes. */
  fork(): Collection;
  /**
   * Writes the collection from `cursor` on, until about `bytesMax` bytes are written. Begin with cursor 0.
   * Returns the next cursor, or null at the end. The bytes are the same on every node.
   */
  encode(cursor: number, writer: ByteWriter, bytesMax: number): number | null;
  /**
   * Reads the output of one `encode` call, up to the end of the reader. Calls must be in the order of
   * encoding. For a new collection only. Throws a `FormatError` if the bytes are malformed.
   */
  decode(reader: ByteReader): void;
}

/**
 * The deadlines of a collection's parts, in ms since 1970. A part whose deadline has passed is missing for
 * every command. Its memory is freed when the log removes the part.
 */
export interface Expiring {
  /** The first deadline of all parts that take memory, expired or not. Infinity if there is none. */
  readonly first: number;
  /** The last deadline, after which the collection is empty. Infinity if a part has no deadline. */
  readonly last: number;
  /** The first deadline after `now`, or Infinity. */
  next(now: number): number;
  /** Removes up to `max` expired parts and returns their number. */
  remove(now: number, max: number): number;
}

/** The class of a type of collection. */
export interface CollectionClass<C extends Collection> {
  new (): C;
}

/**
 * Approximate memory of an element besides its bytes: the object, its place in the tree, the string's header.
 */
export const ELEMENT_OVERHEAD_BYTES = 64;
/** Memory of an empty collection. */
export const COLLECTION_OVERHEAD_BYTES = 256;
