/**
 * The most recent removals of keys, which make WATCH exact for a missing key.
 *
 * The version of a missing key is the removal version of its bucket (see `keyspace.ts`). If that has risen
 * since the WATCH, the history shows which keys have raised it. If the history is too short for that, the key
 * counts as changed.
 *
 * The history is replicated, so all nodes must remove keys in the same order.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { absorb } from '../base/word-hash.ts';
import { BUCKET_COUNT, bucketOf } from './entry-table.ts';

/** A removal is kept until this many have followed, or for this long. Both decide what a log entry does. */
export const KEPT_REMOVALS = 131_072;
export const KEPT_REMOVALS_MS = 3_600_000;
const SEGMENT_REMOVALS = 4096;

/**
 * The numbers of a removal. `fingerprint`: a hash of the key, or only the bucket if any of its keys may have
 * been removed. `version`: that of the key. `before`: the bucket's previous removal version.
 */
const FIELD = { fingerprint: 0, database: 1, version: 2, before: 3 } as const;
const FIELDS = 4;

/** Returns 52 bits, of which the lowest are the bucket. */
function fingerprintOf(key: string, hash: number): number {
  return (absorb(0, key) >>> 12) * 2 ** 32 + (hash >>> 0);
}

/** Consecutive removals. Those of a bucket are linked by their positions, which start at 1. */
class Segment {
  readonly numbers = new Float64Array(FIELDS * SEGMENT_REMOVALS);
  readonly newest = new Uint16Array(BUCKET_COUNT);
  readonly previous = new Uint16Array(1 + SEGMENT_REMOVALS);
  length = 0;
  /** The time of the entry in which the next segment began; 0 until then. */
  closedAt = 0;

  at(position: number, field: number): number {
    return this.numbers[FIELDS * (position - 1) + field] ?? 0;
  }

  /** Appends the removal whose numbers have been stored after the last one. */
  link(): void {
    const position = ++this.length;
    const bucket = bucketOf(this.at(position, FIELD.fingerprint) | 0);
    this.previous[position] = this.newest[bucket] ?? 0;
    this.newest[bucket] = position;
  }

  truncate(length: number): void {
    for (; this.length > length; this.length--)
      this.newest[bucketOf(this.at(this.length, FIELD.fingerprint) | 0)] = this.previous[this.length] ?? 0;
  }
}

export class RemovalHistory {
  /** Newest first. */
  #segments: readonly Segment[] = [];
  #savedSegments = this.#segments;
  #savedLength = 0;

  /** `key`: null for all keys of the bucket `hash`. */
  add(key: string | null, hash: number, database: number, version: number, before: number): void {
    let segment = this.#segments[0];
    if (segment === undefined || segment.length === SEGMENT_REMOVALS) segment = this.#addSegment();
    const { numbers } = segment;
    const at = FIELDS * segment.length;
    numbers[at + FIELD.fingerprint] = key === null ? hash : fingerprintOf(key, hash);
    numbers[at + FIELD.database] = database;
    numbers[at + FIELD.version] = version;
    numbers[at + FIELD.before] = before;
    segment.link();
  }

  #addSegment(): Segment {
    const segment = new Segment();
    this.#segments = [segment, ...this.#segments.slice(0, KEPT_REMOVALS / SEGMENT_REMOVALS)];
    return segment;
  }

  /**
   * Whether the key is among those that have raised its bucket's removal version above `since`; null if that
   * is unknown.
   */
  includes(key: string, hash: number, database: number, since: number): boolean | null {
    const [bucket, fingerprint] = [bucketOf(hash), fingerprintOf(key, hash)];
    for (const segment of this.#segments)
      for (let at = segment.newest[bucket] ?? 0; at !== 0; at = segment.previous[at] ?? 0) {
        if (segment.at(at, FIELD.database) !== database) continue;
        const removed = segment.at(at, FIELD.fingerprint);
        if ((removed === fingerprint || removed === bucket) && segment.at(at, FIELD.version) > since)
          return removed === bucket ? null : true;
        if (segment.at(at, FIELD.before) <= since) return false;
      }
    return null;
  }

  /** Sets the point to which {@link rollBack} returns. */
  save(): void {
    this.#savedSegments = this.#segments;
    this.#savedLength = this.#segments[0]?.length ?? 0;
  }

  rollBack(): void {
    this.#segments = this.#savedSegments;
    this.#segments[0]?.truncate(this.#savedLength);
  }

  /** Call at the end of each entry. Old removals would only enlarge the snapshots of a small store. */
  passTime(now: number): void {
    for (let at = 1; at < this.#segments.length; at++) {
      const segment = this.#segments[at] as Segment;
      segment.closedAt ||= now;
      if (now - segment.closedAt > KEPT_REMOVALS_MS) this.#segments = this.#segments.slice(0, at);
    }
    // Releases the dropped segments.
    this.save();
  }

  /** Encodes the current segments, oldest first. The result can be read while writes continue. */
  encode(): Iterable<string> {
    return encoded(
      this.#segments
        .map(({ numbers, length, closedAt }) => ({ closedAt, numbers: numbers.subarray(0, FIELDS * length) }))
        .reverse(),
    );
  }

  /** Appends an encoded segment. */
  decode(reader: ByteReader): void {
    const segment = this.#addSegment();
    segment.closedAt = reader.varint('the time of removals');
    while (reader.remaining > 0 && segment.length < SEGMENT_REMOVALS) {
      for (let field = 0; field < FIELDS; field++)
        segment.numbers[FIELDS * segment.length + field] = reader.varint('a removal');
      segment.link();
    }
  }
}

function* encoded(segments: readonly Pick<Segment, 'closedAt' | 'numbers'>[]): Generator<string, void> {
  for (const { closedAt, numbers } of segments) {
    const writer = new ByteWriter(numbers.byteLength);
    writer.varint(closedAt);
    for (const number of numbers) writer.varint(number);
    yield writer.view().toString('latin1');
  }
}
