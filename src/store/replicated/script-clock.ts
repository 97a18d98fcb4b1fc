/**
 * The source of TIME in log entries, in microseconds since 1970. Rate limiters and id generators use that
 * time as a unique value, so each script gets a later one than the script before it. The last value is
 * replicated, because a new leader's clock may be behind, and a restarted node has only its snapshot.
 *
 * The leader puts a reading of its own clock into the entry before each request that can read the time. That
 * supplies the fraction of the entry's millisecond, and leaves a value for a read, which the followers do not
 * run.
 *
 * Keys expire by the entry's time, which this clock can exceed but never falls behind.
 */
import type { ByteReader } from '../base/bytes.ts';
import { type DigestTerm, digestTermsOf, type StateKind, type StateRecord } from './kind.ts';

const RECORD_TYPE = 27;

export class ScriptClock implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  readonly recordCount = 0;
  /** The latest value so far; 0 if there was none. */
  last = 0;
  #saved = 0;

  /** Advances by at least a microsecond, and to at least `earliest`. Returns the new value. */
  advance(earliest: number): number {
    return (this.last = Math.max(this.last + 1, earliest));
  }

  /** Call before a request. */
  save(): void {
    this.#saved = this.last;
  }

  /** An aborted request must leave no trace, because the library does not log it. */
  rollBack(): void {
    this.last = this.#saved;
  }

  records(): StateRecord[] {
    return this.last === 0 ? [] : [{ type: RECORD_TYPE, body: String(this.last) }];
  }

  restore(reader: ByteReader): void {
    const text = reader.characters(reader.remaining, 'the time of scripts');
    this.last = Number(text);
    if (!Number.isInteger(this.last) || this.last <= 0)
      reader.fail('corrupt snapshot: invalid time of scripts');
  }

  digest(): Iterable<DigestTerm> {
    return digestTermsOf(this.records());
  }
}
