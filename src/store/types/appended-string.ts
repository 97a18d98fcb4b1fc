/**
 * A string that APPEND has made long. V8 links appended text, and copies the whole string at the next read of
 * any part. Here the pieces stay known, so a read of a range copies only the pieces that it meets.
 *
 * The form is no part of the state: a node that has loaded a snapshot holds a plain string instead. So it
 * counts as many bytes, and `forkOf` gives the plain string to snapshots, digests and copies.
 */
import { invariant } from '../base/invariant.ts';
import type { Collection } from './collection.ts';

/** Length from which a piece grows no more. */
export const PIECE_BYTES: number = 8 * 1024;
/** V8's link to a piece takes 32 bytes, so the last piece is joined whenever it has grown by so much. */
const UNJOINED_BYTES_MAX = 2048;

export class AppendedString implements Collection {
  readonly type = 'string';
  readonly encoding = 'raw';
  readonly expiring = null;
  readonly vanishes = false;
  /** All pieces but the last: linked, and one by one. */
  #body: string;
  #pieces: readonly string[];
  #last: string;

  constructor(body: string, pieces: readonly string[] = [body], last = '') {
    this.#body = body;
    this.#pieces = pieces;
    this.#last = last;
  }

  get length(): number {
    return this.#body.length + this.#last.length;
  }

  get bytes(): number {
    return this.length;
  }

  /** The whole string in O(1), for callers that may never read it. */
  get linked(): string {
    return this.#body + this.#last;
  }

  /** Returns a longer string; this one keeps its bytes. */
  concat(suffix: string): AppendedString {
    const joins = (this.#last.length % UNJOINED_BYTES_MAX) + suffix.length >= UNJOINED_BYTES_MAX;
    const last = joins ? [this.#last, suffix].join('') : this.#last + suffix;
    if (last.length < PIECE_BYTES) return new AppendedString(this.#body, this.#pieces, last);
    return new AppendedString(this.#body + last, [...this.#pieces, last]);
  }

  /** The bytes from `from` to before `to`. Neither may be negative. */
  slice(from = 0, to: number = this.length): string {
    let text = '';
    for (let at = this.#pieces.length, start = this.length; start > from; at--) {
      const piece = this.#pieces[at] ?? this.#last;
      start -= piece.length;
      if (start < to) text = piece.slice(Math.max(0, from - start), to - start) + text;
    }
    return text;
  }

  /** Makes one piece of all, so that the bytes are copied once and held once. */
  toString(): string {
    this.#body += this.#last;
    this.#pieces = [this.#body];
    this.#last = '';
    return this.#body;
  }

  fork(): AppendedString {
    return this;
  }

  encode(): never {
    invariant(false, 'an appended string is encoded without forkOf');
  }

  decode(): never {
    invariant(false, 'an appended string is decoded');
  }
}
