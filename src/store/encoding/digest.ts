/**
 * A hash of the whole state, for comparing nodes. It is the sum of one hash per key, the hashes of the
 * removal versions, and the terms of each `StateKind`. Summing makes the order of keys within a node
 * irrelevant. It detects accidental divergence and is not cryptographic.
 */
import { ByteWriter } from '../base/bytes.ts';
import { KeyspaceView, type FrozenKey } from '../keyspace/view.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { dumpOf } from '../rdb/dump.ts';
import { CompressedString } from '../types/compressed-string.ts';
import { isString, textOf, typeOf, type Value } from '../types/value.ts';
import { kindsOf, type ReplicatedState } from '../replicated-state.ts';
import type { DigestTerm } from '../replicated/kind.ts';
import { absorb, finish, mix } from '../base/word-hash.ts';

/**
 * `state`: everything that is replicated. `contents`: keys, values, expiry times and function libraries,
 * which is what a data file holds. A store and another one loaded from its export have the same contents. The
 * encoding of a collection counts in both scopes.
 */
export type DigestScope = 'state' | 'contents';

/** Bytes of a collection that are encoded at a time. */
const CHUNK_BYTES: number = 64 * 1024;
/** Maximum length of a string that is created from an encoded collection. */
const PIECE_BYTES: number = 2 * CHUNK_BYTES;

/** Approximate number of bytes of keys and values that one step hashes. */
const STEP_BYTES = 256 * 1024;

/** Returns 16 hexadecimal digits. Takes O(bytes) and blocks until it is done. */
export function digestOf(state: ReplicatedState, scope: DigestScope = 'state'): string {
  const digest = new Digest(state, scope);
  for (;;) {
    const result = digest.step();
    if (result !== null) return result;
  }
}

/** Digest of the state at the time of construction, computed incrementally while writes continue. */
export class Digest {
  readonly #keys: KeyspaceView;
  /** The terms of everything but keys. */
  readonly #terms: Iterator<DigestTerm, void>;
  readonly #scope: DigestScope;
  #high = 0;
  #low = 0;
  /** The collection that is partly hashed: its key, its remaining chunks and the hash state so far. */
  #rest: { readonly key: FrozenKey; readonly texts: Iterator<string>; state: KeyState } | null = null;

  constructor(state: ReplicatedState, scope: DigestScope = 'state') {
    const { databases, meta } = state;
    this.#keys = new KeyspaceView(databases);
    this.#scope = scope;
    const kinds =
      scope === 'state' ? kindsOf(state).map((kind) => kind.digest()) : [meta.digest(['libraries'])];
    this.#terms = chained(kinds);
    if (scope === 'contents') return;
    for (const { database, removals, swappedAt } of databases.all) {
      const first = database * (BUCKET_COUNT + 1);
      for (let bucket = 0; bucket < removals.length; bucket++)
        this.#addNumber(first + bucket, removals[bucket] ?? 0);
      this.#addNumber(first + BUCKET_COUNT, swappedAt);
    }
    this.#addNumber(-1, databases.count - 1);
  }

  #addNumber(place: number, number: number): void {
    if (number === 0) return;
    const one = mix(mix(mix(0x2545_f491, place), number | 0), Math.floor(number / 0x1_0000_0000) | 0);
    this.#add(one, mix(one, place));
  }

  /** Runs for at most a few ms. Returns 16 hexadecimal digits when finished, otherwise null. */
  step(): string | null {
    let bytes = 0;
    while (bytes < STEP_BYTES) {
      const done = this.#next();
      if (done === null) return this.#finish();
      bytes += done;
    }
    return null;
  }

  /** Number of old values that are held because their keys changed before the digest reached them. */
  get images(): number {
    return this.#keys.images;
  }

  /** Estimated memory that only the digest keeps alive. */
  get heldBytes(): number {
    return this.#keys.heldBytes;
  }

  /** Ends the digest early. */
  cancel(): void {
    this.#rest = null;
    this.#keys.close();
  }

  /** Hashes the next chunk and returns its length in bytes, or null at the end. */
  #next(): number | null {
    if (this.#rest === null) {
      const next = this.#keys.peek();
      if (next === undefined) return this.#nextTerm();
      this.#keys.take();
      const { value } = next.image;
      if (this.#scope === 'contents' && typeOf(value) === 'lock') return KEY_COST;
      const texts = textsOf(this.#scope === 'contents' ? contentsOf(value) : value);
      this.#rest = {
        key: next,
        texts,
        state: {
          one: absorb(0x9747_b28c + next.database, next.key),
          other: 0x3c6e_f372 + next.database,
          length: 0,
        },
      };
    }
    const { key, texts, state } = this.#rest;
    const text = texts.next();
    if (text.done === true) {
      this.#rest = null;
      this.#addKey(key, state);
      return key.key.length + KEY_COST;
    }
    state.one = absorb(state.one, text.value);
    state.other = absorb(state.other, text.value);
    state.length += text.value.length;
    return text.value.length;
  }

  #nextTerm(): number | null {
    const term = this.#terms.next().value;
    if (term === undefined) return null;
    const [high, low, bytes = 0] = term;
    this.#add(high, low);
    return KEY_COST + bytes;
  }

  // A CRC would not do: a CRC is linear, so two keys that swap their values would cancel out in a sum.
  #addKey(
    { key, image: { expiresAt, version, createVersion, lease } }: FrozenKey,
    { one: first, other: second, length }: KeyState,
  ): void {
    let one = first;
    let other = absorb(second, key);
    const numbers = [key.length, length, expiresAt, this.#scope === 'state' ? version : 0];
    // Before format 8 both are 0, and the digest must equal that of older releases.
    if (this.#scope === 'state' && createVersion + lease > 0) numbers.push(createVersion, lease);
    for (const number of numbers) {
      one = mix(mix(one, number | 0), Math.floor(number / 0x1_0000_0000) | 0);
      other = mix(mix(other, number | 0), Math.floor(number / 0x1_0000_0000) | 0);
    }
    this.#add(one, other);
  }

  #add(one: number, other: number): void {
    this.#high = (this.#high + finish(one)) | 0;
    this.#low = (this.#low + finish(other)) | 0;
  }

  #finish(): string {
    this.#keys.close();
    return hexadecimal(this.#high) + hexadecimal(this.#low);
  }
}

function* chained(kinds: readonly Iterable<DigestTerm>[]): Generator<DigestTerm, void> {
  for (const terms of kinds) yield* terms;
}

/** The intermediate hash state of a key whose value has been read only in part. */
interface KeyState {
  one: number;
  other: number;
  length: number;
}

/** Approximate overhead of hashing a key, expressed in bytes. */
const KEY_COST = 64;

/**
 * Normalizes a value so that its history does not matter: mutable strings become plain ones, and streams drop
 * the space of deleted entries.
 */
function contentsOf(value: Value): Value {
  if (isString(value)) return textOf(value);
  // Every release must compute the same digest, so the format is fixed.
  return value.type === 'stream' ? (dumpOf(value, 0, FORMAT_OF.disputedLengths - 1) ?? value) : value;
}

/** Yields a string in chunks. For a collection, yields its type and its snapshot encoding. */
function* textsOf(held: Value): Generator<string, void> {
  // Compressed strings have the same digest as plain ones.
  const value = held instanceof CompressedString ? held.toString() : held;
  if (typeof value === 'string') {
    for (let at = 0; at < value.length; at += CHUNK_BYTES) yield value.slice(at, at + CHUNK_BYTES);
    return;
  }
  yield value.type;
  const writer = new ByteWriter(1024);
  for (let cursor: number | null = 0; cursor !== null;) {
    writer.truncate(0);
    cursor = value.encode(cursor, writer, CHUNK_BYTES);
    // A single element can have the maximum length of a string, and its encoding is longer.
    for (let at = 0; at < writer.length; at += PIECE_BYTES)
      yield writer.view().toString('latin1', at, at + PIECE_BYTES);
  }
}

function hexadecimal(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0');
}
