/** The interface of all replicated state besides keys. `replicated-state.ts` lists the kinds. */
import type { ByteReader } from '../base/bytes.ts';
import { absorb, mix } from '../base/word-hash.ts';

/** A record of a snapshot. */
export interface StateRecord {
  readonly type: number;
  /** Bytes before a body that may be too long to be joined with them. */
  readonly prefix?: string;
  readonly body: string;
}

/** One term of a digest, which is a sum. `bytes`: how many were hashed for it. */
export type DigestTerm = readonly [high: number, low: number, bytes?: number];

/** The counters of a store's memory: see `Databases`. */
export interface Memory {
  bytes: number;
  copiedBytes: number;
}

/**
 * `records` and `digest` show the state at the time of the call, although their results are read while writes
 * continue. Both must be empty until an entry has used the kind, because older releases don't know it.
 */
export interface StateKind {
  /** The types of its records, from 1 to 255. No other kind, and no record of keys, may have one of them. */
  readonly recordTypes: readonly number[];
  /** What the kind adds to the count at the end of a snapshot, which a restore verifies. */
  readonly recordCount: number;
  records(): Iterable<StateRecord>;
  /** Restores one of the `records`, in their order. Throws a `FormatError` if it is malformed. */
  restore(reader: ByteReader, type: number, memory: Memory): void;
  digest(): Iterable<DigestTerm>;
}

export function digestTermOf({ body }: Pick<StateRecord, 'body'>): DigestTerm {
  return [absorb(0x5f35_6495, body), absorb(0x4cf5_ad43, body), body.length];
}

export function* digestTermsOf(records: Iterable<StateRecord>): Generator<DigestTerm, void> {
  for (const record of records) yield digestTermOf(record);
}

/** One term for all records, because their order decides which one is evicted next. */
export function* orderedDigest(
  records: Iterable<StateRecord>,
  types: Readonly<Record<string, number>>,
): Generator<DigestTerm, void> {
  const names = new Map<number, string>(Object.entries(types).map(([name, type]) => [type, name]));
  let one = 0x1b87_3593;
  let other = 0x27d4_eb2f;
  for (const { type, body } of records) {
    one = absorb(mix(absorb(one, names.get(type) ?? ''), body.length), body);
    other = mix(absorb(other, body), body.length);
    // Adds nothing to the sum, but lets an incremental digest pause.
    yield [0, 0];
  }
  yield [one, other];
}
