/**
 * Encodes replies as RESP2 or RESP3.
 *
 * Handlers call the methods in order, and the bytes go straight into a slab, so that a reply needs no object
 * at all. The connection takes the buffered bytes once per turn of the event loop, and passes them to the
 * socket in one write. A write per reply costs eight times as much as the whole of a pipelined SET.
 *
 * ```
 *   slab   │ taken earlier, maybe still in the kernel's queue │ buffered │ free │
 *          0                                                start        at     length
 * ```
 *
 * A sink copies the bytes that it can't send immediately (`moveTo`), so the slab is reused from its start,
 * and further slabs return to the pool. `take` avoids that copy: the next replies are appended after the
 * taken bytes, and the slab is left to the garbage collector.
 *
 * A string of tens of kilobytes is not copied before the client fetches it: until then the writer shares it
 * with the store. Its only copy is then made just before the system call, which finds it in the CPU's cache.
 */
import { writeLatin1 } from '../../store/base/latin1.ts';
import { doubleText } from '../../store/base/double.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { bufferPool } from '../buffer-pool.ts';

/** First slab of a connection in bytes: small, because ten thousand idle connections keep theirs. */
const SLAB_BYTES_MIN = 4 * 1024;
/** Slabs of a busy connection in bytes. One reply larger than this gets a slab of its own size. */
const SLAB_BYTES_MAX = 64 * 1024;
/** Strings of this length and longer are encoded only when they are taken. For 10 kB, that is slower. */
const DEFERRED_BYTES_MIN = 32 * 1024;
/** Strings of this length and longer count as memory of the store. Shorter ones count as the client's. */
export const LONG_BYTES: number = 64 * 1024;
/** Type byte, sign, 20 digits and CRLF twice: more than any header or number needs. */
const HEADER_BYTES = 32;

const NO_SLAB: Buffer = Buffer.alloc(0);
/** Joins the parts of a long reply for one write. Shared by all connections. */
const JOINED: Buffer = Buffer.allocUnsafeSlow(256 * 1024);

const CR = 13;
const LF = 10;
const ZERO = 48;

const OK = '+OK\r\n';

/** Bytes a connection may buffer in one turn by default; see {@link RespWriter.overflowed}. */
export const OUTPUT_BYTES_MAX: number = 1024 * 1024 * 1024;

/** Receives bytes, and keeps no reference to them. */
export interface Sink {
  put(bytes: Buffer, start: number, length: number): void;
}

/** Buffered bytes before those of the current slab. */
interface Part {
  readonly source: Buffer | string;
  start: number;
  readonly end: number;
  /** Whether these are the last bytes in use of a slab, which then returns to the pool. */
  readonly endsSlab: boolean;
}

/** Writes replies in the protocol of one connection. */
export class RespWriter implements ReplyWriter {
  /** RESP version; HELLO switches it between two replies. */
  protocol: 2 | 3 = 2;

  readonly #limit: number;
  readonly #onError: ((text: string) => string) | null;
  readonly #onSlab: (() => void) | null;
  #slab: Buffer = NO_SLAB;
  /** Whether `take` has returned bytes of the slab, which must then never be overwritten. */
  #isLent = false;
  #start = 0;
  #at = 0;
  /** Full slabs and long values, oldest first; nearly always empty. */
  #full: Part[] = [];
  #fullBytes = 0;
  /** Bytes of long values, and the part of them that the store does not have. */
  #longBytes = 0;
  #ownBytes = 0;
  #overflowed = false;

  /**
   * `limit`: maximum buffered bytes, checked slab by slab. `onError`: returns the text to write.
   * `onSlab`: called when the memory of the buffered bytes has grown by several kilobytes.
   */
  constructor(
    limit: number = OUTPUT_BYTES_MAX,
    onError: ((text: string) => string) | null = null,
    onSlab: (() => void) | null = null,
  ) {
    this.#limit = limit;
    this.#onError = onError;
    this.#onSlab = onSlab;
  }

  /** Bytes buffered and not yet taken. */
  get length(): number {
    return this.#fullBytes + this.#at - this.#start;
  }

  /**
   * Bytes of {@link length} that belong to long values that the store has too. They take no memory of
   * their own.
   */
  get sharedBytes(): number {
    return this.#longBytes - this.#ownBytes;
  }

  /** Records that up to `bytes` of the long values were computed, and so take memory of their own. */
  markOwn(bytes: number): void {
    this.#ownBytes = Math.min(this.#longBytes, this.#ownBytes + bytes);
  }

  /** Drops the buffered bytes and all that follow. */
  drop(): void {
    this.#overflowed = true;
    this.#slab = NO_SLAB;
    this.#start = 0;
    this.#at = 0;
    this.#full = [];
    this.#fullBytes = 0;
    this.#longBytes = this.#ownBytes = 0;
  }

  /**
   * True once more bytes than the limit would have been buffered. Bytes beyond the limit are dropped, so the
   * stream is no longer well formed: the connection has to be closed.
   */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  get unread(): boolean {
    return this.#overflowed;
  }

  /**
   * Whether {@link take} is cheaper than a copy: the bytes are few, and lie in one slab of the usual size.
   */
  get short(): boolean {
    return this.#fullBytes === 0 && this.length < SLAB_BYTES_MIN && this.#slab.length <= SLAB_BYTES_MAX;
  }

  /** Bytes that were taken from the slab of a long value, which is held until the rest is taken too. */
  get spentBytes(): number {
    const first = this.#full[0];
    const source = first?.source ?? this.#slab;
    return typeof source === 'string' || source.length <= SLAB_BYTES_MAX ? 0 : (first?.start ?? this.#start);
  }

  /** Passes the oldest buffered bytes to the sink, up to `bytesMax`. */
  moveTo(sink: Sink, bytesMax: number): void {
    let left = Math.min(bytesMax, this.length);
    while (left > 0 && this.#full.length > 0) {
      const count = Math.min(left, JOINED.length);
      sink.put(this.#fill(JOINED, count), 0, count);
      left -= count;
    }
    if (left > 0) sink.put(this.#slab, this.#start, left);
    this.#start += left;
    if (this.length > 0 || this.#isLent) return;
    this.#start = this.#at = 0;
    if (this.#slab.length <= SLAB_BYTES_MAX) return;
    bufferPool.release(this.#slab);
    this.#slab = NO_SLAB;
  }

  /** Returns all buffered bytes, which then belong to the caller. */
  take(): Buffer {
    const { length } = this;
    if (this.#full.length > 0) return this.#fill(Buffer.allocUnsafe(length), length);
    this.#isLent = true;
    this.#start = this.#at;
    return this.#slab.subarray(this.#at - length, this.#at);
  }

  /** Moves the oldest `bytes` to the start of the target, and returns it. */
  #fill(target: Buffer, bytes: number): Buffer {
    let at = 0;
    let finished = 0;
    for (const part of this.#full) {
      const { source, start } = part;
      const end = (part.start = Math.min(part.end, start + bytes - at));
      if (typeof source !== 'string') source.copy(target, at, start, end);
      else {
        writeLatin1(target, at, source.slice(start, end));
        if (source.length >= LONG_BYTES) this.#longBytes -= end - start;
      }
      at += end - start;
      if (end < part.end) break;
      if (part.endsSlab) bufferPool.release(source as Buffer);
      finished++;
    }
    this.#full.splice(0, finished);
    this.#fullBytes -= at;
    this.#ownBytes = Math.min(this.#ownBytes, this.#longBytes);
    this.#start += this.#slab.copy(target, at, this.#start, this.#start + bytes - at);
    return target;
  }

  ok(): void {
    if (this.#reserve(OK.length)) this.#text(OK);
  }

  simple(text: string): void {
    this.#line(0x2b, text);
  }

  error(text: string): void {
    this.#line(0x2d, withoutLineBreaks(this.#onError?.(text) ?? text));
  }

  integer(value: number | bigint): void {
    this.#header(0x3a, value);
  }

  bulk(value: string | null): void {
    if (value === null) {
      this.#null('$-1\r\n');
      return;
    }
    const size = value.length;
    const isDeferred = size >= DEFERRED_BYTES_MIN;
    if (!this.#header(0x24, size, isDeferred ? 0 : size)) return;
    if (!isDeferred) this.#text(value);
    else if (!this.#appendShared(value)) return;
    this.#crlf();
  }

  bulkOf(bytes: Buffer, from: number, length: number): void {
    if (!this.#header(0x24, length, length)) return;
    this.#at += bytes.copy(this.#slab, this.#at, from, from + length);
    this.#crlf();
    if (length >= LONG_BYTES) this.#onSlab?.();
  }

  /** Starts a bulk string whose bytes follow with {@link bulkPart}. */
  bulkHeader(length: number): void {
    this.#header(0x24, length);
  }

  bulkPart(bytes: Buffer, isLast: boolean): void {
    if (!this.#reserve(bytes.length + (isLast ? 2 : 0))) return;
    this.#at += bytes.copy(this.#slab, this.#at);
    if (isLast) this.#crlf();
  }

  double(value: number, text: string = doubleText(value)): void {
    if (this.protocol === 3) this.#line(0x2c, text);
    else this.bulk(text);
  }

  boolean(value: boolean): void {
    if (this.protocol === 3) this.#line(0x23, value ? 't' : 'f');
    else this.integer(value ? 1 : 0);
  }

  nullArray(): void {
    this.#null('*-1\r\n');
  }

  array(length: number): void {
    this.#header(0x2a, length);
  }

  map(pairs: number): void {
    if (this.protocol === 3) this.#header(0x25, pairs);
    else this.#header(0x2a, pairs * 2);
  }

  set(length: number): void {
    this.#header(this.protocol === 3 ? 0x7e : 0x2a, length);
  }

  pairs(length: number): void {
    this.#header(0x2a, this.protocol === 3 ? length : 2 * length);
  }

  pair(): void {
    if (this.protocol === 3) this.#header(0x2a, 2);
  }

  names(length: number): void {
    this.#header(this.protocol === 3 ? 0x25 : 0x2a, length);
  }

  named(): void {
    if (this.protocol === 2) this.#header(0x2a, 2);
  }

  /**
   * Starts an out-of-band message, or one of several replies (SUBSCRIBE): a push in RESP3, an array in RESP2.
   */
  push(length: number): void {
    this.#header(this.protocol === 3 ? 0x3e : 0x2a, length);
  }

  /** Writes an already encoded reply or push. */
  raw(bytes: string): void {
    // All subscribers share the string of a long message.
    if (bytes.length >= DEFERRED_BYTES_MIN) this.#appendShared(bytes);
    else if (this.#reserve(bytes.length)) this.#text(bytes);
  }

  verbatim(format: string, text: string): void {
    if (this.protocol === 2) {
      this.bulk(text);
      return;
    }
    const size = text.length + format.length + 1;
    if (!this.#header(0x3d, size, size)) return;
    this.#text(format);
    this.#put(0x3a);
    this.#text(text);
    this.#crlf();
  }

  bigNumber(digits: string): void {
    if (this.protocol === 3) this.#line(0x28, digits);
    else this.bulk(digits);
  }

  #null(resp2: string): void {
    if (!this.#reserve(HEADER_BYTES)) return;
    this.#text(this.protocol === 3 ? '_\r\n' : resp2);
  }

  #line(type: number, text: string): void {
    if (!this.#reserve(text.length + HEADER_BYTES)) return;
    this.#put(type);
    this.#text(text);
    this.#crlf();
  }

  /**
   * Also reserves space for `following` bytes and their CRLF. Returns false if that would exceed the limit.
   */
  #header(type: number, value: number | bigint, following = 0): boolean {
    if (!this.#reserve(following + HEADER_BYTES)) return false;
    this.#put(type);
    this.#number(value);
    this.#crlf();
    return true;
  }

  /**
   * Writes up to three digits directly, which covers nearly every length: 3 ns instead of 25 ns via a string.
   */
  #number(value: number | bigint): void {
    if (typeof value === 'bigint' || value < 0 || value > 999) {
      this.#text(String(value));
      return;
    }
    if (value >= 100) this.#put(ZERO + ((value / 100) | 0));
    if (value >= 10) this.#put(ZERO + (((value / 10) | 0) % 10));
    this.#put(ZERO + (value % 10));
  }

  #put(byte: number): void {
    this.#slab[this.#at++] = byte;
  }

  #crlf(): void {
    this.#slab[this.#at++] = CR;
    this.#slab[this.#at++] = LF;
  }

  #text(text: string): void {
    writeLatin1(this.#slab, this.#at, text);
    this.#at += text.length;
  }

  /**
   * Appends a long value to the buffered bytes without copying it. Returns false if that would exceed the
   * limit.
   */
  #appendShared(value: string): boolean {
    if (this.#overflowed || this.length + value.length > this.#limit) {
      this.#overflowed = true;
      return false;
    }
    this.#endPart(false);
    this.#full.push({ source: value, start: 0, end: value.length, endsSlab: false });
    this.#fullBytes += value.length;
    if (value.length >= LONG_BYTES) this.#longBytes += value.length;
    else this.#onSlab?.();
    return !this.#overflowed;
  }

  #endPart(endsSlab: boolean): void {
    this.#full.push({ source: this.#slab, start: this.#start, end: this.#at, endsSlab });
    this.#fullBytes += this.#at - this.#start;
    this.#start = this.#at;
  }

  /** Ensures that `bytes` fit after `at`. Returns false if that would exceed the limit. */
  #reserve(bytes: number): boolean {
    return this.#at + bytes <= this.#slab.length || this.#nextSlab(bytes);
  }

  #nextSlab(bytes: number): boolean {
    if (this.#overflowed || this.length + bytes > this.#limit) {
      this.#overflowed = true;
      return false;
    }
    if (this.length > 0) {
      this.#endPart(!this.#isLent);
      this.#onSlab?.();
      if (this.#overflowed) return false;
    } else if (!this.#isLent) bufferPool.release(this.#slab);
    const usual = Math.min(SLAB_BYTES_MAX, Math.max(SLAB_BYTES_MIN, this.length * 2));
    this.#slab = bufferPool.acquire(Math.max(usual, bytes));
    this.#isLent = false;
    this.#start = 0;
    this.#at = 0;
    return true;
  }
}

function withoutLineBreaks(text: string): string {
  return text.includes('\n') || text.includes('\r') ? text.replaceAll(/[\r\n]/g, ' ') : text;
}
