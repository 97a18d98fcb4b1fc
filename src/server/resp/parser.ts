/**
 * Parses requests: RESP arrays of bulk strings, and the inline form, so that `nc` works.
 *
 * An index moves over the chunk, and every complete argument is copied into its own string. So nothing is
 * read twice, and nothing keeps a 64 KiB chunk alive. The unfinished rest of a chunk (a header, a short
 * argument) is prepended to the next chunk. A long argument is accumulated in its own buffer, which grows
 * with the bytes that have arrived and not with the announced length.
 *
 * A request for which the node has no memory is rejected: its arguments are dropped, its remaining bytes are
 * skipped, and the connection stays usable.
 *
 * Limits and error texts are those of Redis 7.0. After an error nothing more is read, and the connection must
 * close.
 */
import { allocating } from '../../memory/garbage.ts';
import { argumentAt, arrayFor, commandName } from '../../store/base/arguments.ts';
import { BYTE_STRING_MAX } from '../../store/base/latin1.ts';
import { splitWords } from '../../store/base/split-words.ts';
import { bufferPool, POOLED_BYTES_MIN } from '../buffer-pool.ts';
import { limitText } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** For clients that read lines by the same rules as inline requests. */
export { splitWords } from '../../store/base/split-words.ts';

/** Bytes of one argument: Redis's `proto-max-bulk-len`, or what V8 can hold. */
export const BULK_BYTES_MAX: number = Math.min(512 * 1024 * 1024, BYTE_STRING_MAX);
/** Maximum arguments per request, as in Redis. The byte limit is reached long before. */
export const ARGUMENTS_MAX: number = 2 ** 31 - 1;
/** This many arguments of a request count only their own bytes towards the size limit. */
const ARGUMENTS_FREE: number = 1024 * 1024;
/** Overhead that each further argument adds to the request size: even an empty argument takes memory. */
const ARGUMENT_OVERHEAD_BYTES = 8;
/** Heap that an argument takes besides its bytes: the header of a string, and a slot in a growing array. */
const ARGUMENT_HEAP_BYTES = 40;
/** Node keeps strings of this length and longer outside of the heap. */
const EXTERNAL_BYTES_MIN: number = 1024 * 1024;
/** The memory of a request is checked each time that it has grown by this much. */
const CHECK_EVERY_BYTES: number = 64 * 1024;
/** A rejected request keeps its command and subcommand, up to this length. */
const NAME_BYTES_MAX = 64;
/** Bytes of one inline request. */
export const INLINE_BYTES_MAX: number = 64 * 1024;
/** Limits of a client that has not authenticated: as in Redis, enough for AUTH and HELLO. */
export const UNAUTHENTICATED_ARGUMENTS_MAX = 10;
export const UNAUTHENTICATED_BULK_BYTES_MAX: number = 16 * 1024;
/** An unfinished argument longer than this is accumulated in its own buffer. */
const LONG_BULK_BYTES = POOLED_BYTES_MIN;
/** The most that this buffer takes before the bytes have arrived. */
const FIRST_BUFFER_BYTES = 64 * 1024;
/** Digits of a length; more than any limit has. */
const LENGTH_DIGITS_MAX = 15;

const CR = 13;
const LF = 10;
const MINUS = 0x2d;
const ZERO = 0x30;
const STAR = 0x2a;
const DOLLAR = 0x24;

/** Special results of reading a length. A negative length is returned as -1. */
const SHORT = -2;
const INVALID = -3;

const EMPTY: Buffer = Buffer.alloc(0);
const NO_ARGUMENTS: string[] = [];

/** Returns the bytes of heap that an argument of this length takes. */
export function argumentHeapBytes(length: number): number {
  return length < EXTERNAL_BYTES_MIN ? ARGUMENT_HEAP_BYTES + length : ARGUMENT_HEAP_BYTES;
}

/**
 * Returns the error for a request that may not grow to `bytes` of memory, `heapBytes` of them on the heap.
 */
export type MemoryCheck = (bytes: number, heapBytes: number) => string | null;

function encoded(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`;
}

/** Splits the bytes of one connection into requests: `push` a chunk, then `next` until it is null. */
export class RequestParser {
  /** True while the client still has to authenticate, during which much smaller limits apply. */
  restricted = false;

  readonly #requestBytesMax: number;
  readonly #check: MemoryCheck | null;
  #buffer: Buffer = EMPTY;
  #at = 0;
  /** Bytes from here on may be those of another connection. */
  #end = 0;
  /** Whether the buffer is the caller's chunk rather than a copy. */
  #borrowed = false;
  /** Position at which the search for the end of an inline request continues, relative to `at`. */
  #searched = 0;
  #arguments: string[] = NO_ARGUMENTS;
  #arrived = 0;
  /** Arguments of the current request that have not arrived; 0 between two requests. */
  #missing = 0;
  /** Length of the current argument once its header was read, else -1. */
  #bulkLength = -1;
  #requestBytes = 0;
  /** The current argument if it is long, with its CRLF. */
  #long: Buffer | null = null;
  #longAt = 0;
  #error: string | null = null;
  /** Memory of the current request with the argument that is arriving, and the part of it on the heap. */
  #memoryBytes = 0;
  #heapBytes = 0;
  #checkAt = 0;
  #rejection: string | null = null;

  /** `requestBytesMax`: bytes of all arguments of one request. */
  constructor(requestBytesMax: number, check: MemoryCheck | null = null) {
    this.#check = check;
    this.#requestBytesMax = requestBytesMax;
  }

  /** The error reply when nothing more can be read; otherwise null. */
  get error(): string | null {
    return this.#error;
  }

  /** Bytes of requests that have not arrived completely, or are not parsed yet. */
  get buffered(): number {
    return this.#end - this.#at + this.incompleteBytes;
  }

  /** Bytes that follow the request that `next` has just returned. */
  get unparsed(): number {
    return this.#end - this.#at;
  }

  /** Memory of the request that is arriving, which {@link reject} frees. */
  get incompleteBytes(): number {
    if (this.#missing === 0 || this.#rejection !== null) return 0;
    return this.#memoryBytes - Math.max(0, this.#bulkLength) + this.#longAt;
  }

  /** Memory of the request that `next` has just returned. */
  get memoryBytes(): number {
    return this.#rejection === null ? this.#memoryBytes : 0;
  }

  /** The error for the request that `next` has just returned, if it was rejected. Only its name is left. */
  get rejection(): string | null {
    return this.#rejection;
  }

  /** Rejects the request that is arriving, if there is one. */
  reject(error: string): void {
    if (this.#missing === 0 || this.#rejection !== null) return;
    this.#rejection = error;
    this.#arguments = this.#arguments.slice(0, 2).map((arg) => (arg.length > NAME_BYTES_MAX ? '' : arg));
    this.#long = null;
  }

  /** Whether a request has begun to arrive, and was not returned yet. */
  get hasBegun(): boolean {
    return this.#missing > 0 || this.#at < this.#end;
  }

  /** Takes the next `length` bytes of the connection. They must not change before {@link release}. */
  push(chunk: Buffer, length: number = chunk.length): void {
    const start = this.#long === null ? 0 : this.#fillLong(this.#long, chunk, 0, length);
    if (start === length) return;
    if (this.#at < this.#end) return this.#own(Buffer.concat([this.#rest, chunk.subarray(start, length)]));
    this.#buffer = chunk;
    this.#at = start;
    this.#end = length;
    this.#borrowed = true;
  }

  /** Copies the unparsed bytes of the last chunk, so that the caller can use the chunk again. */
  release(): void {
    if (this.#borrowed) this.#own(this.#at === this.#end ? EMPTY : Buffer.from(this.#rest));
  }

  /** Returns how many exact copies of the request that `next` has just returned follow it, up to `max`. */
  countRepeats(args: readonly string[], max: number): number {
    if (this.#at === this.#end) return 0;
    const text = encoded(args);
    let count = 0;
    for (let end = this.#at + text.length; count < max && end <= this.#end; end += text.length) {
      if (this.#buffer.latin1Slice(end - text.length, end) !== text) break;
      count++;
    }
    return count;
  }

  get #rest(): Buffer {
    return this.#buffer.subarray(this.#at, this.#end);
  }

  #own(buffer: Buffer): void {
    this.#buffer = buffer;
    this.#at = 0;
    this.#end = buffer.length;
    this.#borrowed = false;
  }

  /**
   * Returns the next request, with at least a name; null when more bytes are needed or after an
   * {@link error}.
   */
  next(): string[] | null {
    while (this.#error === null) {
      if (this.#missing === 0) {
        if (this.#at === this.#end) break;
        if (this.#buffer[this.#at] !== STAR) {
          const request = this.#inline();
          if (request === null) break;
          if (request.length > 0) return request;
          continue;
        }
        if (!this.#startRequest()) break;
        continue;
      }
      if (!this.#argument()) break;
      if (this.#missing === 0) {
        const request = this.#arguments;
        this.#arguments = NO_ARGUMENTS;
        return request;
      }
    }
    // A finished chunk is released immediately: an idle connection must not keep 64 KiB alive.
    if (this.#at === this.#end) this.#own(EMPTY);
    return null;
  }

  /** Reads `*<count>`. Returns false when incomplete or invalid. An empty request is skipped, as in Redis. */
  #startRequest(): boolean {
    const count = this.#length();
    if (count === SHORT) return false;
    if (count === INVALID || count > ARGUMENTS_MAX) return this.#fail('invalid multibulk length');
    if (this.restricted && count > UNAUTHENTICATED_ARGUMENTS_MAX)
      return this.#fail('unauthenticated multibulk length');
    this.#missing = Math.max(0, count);
    this.#arguments = arrayFor(count);
    this.#arrived = 0;
    this.#requestBytes = 0;
    this.#memoryBytes = 0;
    this.#heapBytes = 0;
    this.#checkAt = CHECK_EVERY_BYTES;
    this.#rejection = null;
    return this.#countBytes(Math.max(0, count - ARGUMENTS_FREE) * ARGUMENT_OVERHEAD_BYTES);
  }

  /** Reads one argument. Returns false when it is incomplete or invalid. */
  #argument(): boolean {
    if (this.#bulkLength < 0 && !this.#startArgument()) return false;
    const length = this.#bulkLength;
    const end = this.#at + length;
    if (this.#rejection !== null) {
      if (!this.#skipArgument()) return false;
    } else if (this.#long !== null) {
      if (this.#longAt < length + 2) return false;
      allocating(length);
      this.#arguments[this.#arrived] = this.#long.latin1Slice(0, length);
      bufferPool.release(this.#long);
      this.#long = null;
      this.#longAt = 0;
    } else if (end + 2 <= this.#end) {
      this.#arguments[this.#arrived] =
        this.#arrived === 0
          ? commandName(this.#buffer, this.#at, end)
          : argumentAt(this.#buffer, this.#at, end);
      this.#at = end + 2;
    } else {
      if (length > LONG_BULK_BYTES) this.#startLong();
      return false;
    }
    this.#bulkLength = -1;
    this.#arrived += 1;
    this.#missing -= 1;
    return true;
  }

  /** Returns false while bytes of the argument are missing. `longAt` counts the skipped ones. */
  #skipArgument(): boolean {
    const left = this.#bulkLength + 2 - this.#longAt;
    const skipped = Math.min(left, this.#end - this.#at);
    this.#at += skipped;
    this.#longAt = skipped === left ? 0 : this.#longAt + skipped;
    return skipped === left;
  }

  /** Reads `$<length>`. */
  #startArgument(): boolean {
    if (this.#at === this.#end) return false;
    const type = this.#buffer[this.#at] ?? 0;
    if (type !== DOLLAR) return this.#fail(`expected '$', got '${String.fromCharCode(type)}'`);
    const length = this.#length();
    if (length === SHORT) return false;
    if (length < 0 || length > BULK_BYTES_MAX) return this.#fail('invalid bulk length');
    if (this.restricted && length > UNAUTHENTICATED_BULK_BYTES_MAX)
      return this.#fail('unauthenticated bulk length');
    if (!this.#countBytes(length)) return false;
    this.#bulkLength = length;
    this.#memoryBytes += ARGUMENT_HEAP_BYTES + length;
    this.#heapBytes += argumentHeapBytes(length);
    if (this.#memoryBytes > this.#checkAt) this.#checkMemory();
    return true;
  }

  #checkMemory(): void {
    this.#checkAt = this.#memoryBytes + CHECK_EVERY_BYTES;
    const error = this.#rejection ?? this.#check?.(this.#memoryBytes, this.#heapBytes) ?? null;
    if (error !== null) this.reject(error);
  }

  #countBytes(bytes: number): boolean {
    this.#requestBytes += bytes;
    if (this.#requestBytes <= this.#requestBytesMax) return true;
    return this.#failWith(limitText(NODE_LIMIT_ERRORS.requestSize, this.#requestBytesMax));
  }

  /**
   * Returns the number after the type byte at `at`, and advances past its CRLF. Other results: {@link SHORT},
   * {@link INVALID}, and -1 for a negative number.
   */
  #length(): number {
    const buffer = this.#buffer;
    const end = this.#end;
    let at = this.#at + 1;
    const negative = at < end && buffer[at] === MINUS;
    if (negative) at += 1;
    const start = at;
    let value = 0;
    for (; at < end; at += 1) {
      const byte = buffer[at] ?? 0;
      if (byte === CR) break;
      const digit = byte - ZERO;
      if (digit < 0 || digit > 9 || at - start >= LENGTH_DIGITS_MAX) return INVALID;
      value = value * 10 + digit;
    }
    const digits = at - start;
    // Redis accepts neither `01` nor `-0`.
    if (digits > 0 && buffer[start] === ZERO && (digits > 1 || negative)) return INVALID;
    if (at + 1 >= end) return SHORT;
    if (digits === 0) return INVALID;
    this.#at = at + 2;
    return negative ? -1 : value;
  }

  /** Returns an inline request; empty for a blank line, null when it is incomplete or invalid. */
  #inline(): string[] | null {
    const found = this.#buffer.indexOf(LF, this.#at + this.#searched);
    const line = found < this.#end ? found : -1;
    const end = line < 0 ? this.#end : line;
    if (end - this.#at > INLINE_BYTES_MAX) {
      this.#fail('too big inline request');
      return null;
    }
    if (line < 0) {
      this.#searched = end - this.#at;
      return null;
    }
    const withoutCr = line > this.#at && this.#buffer[line - 1] === CR ? line - 1 : line;
    const request = splitWords(this.#buffer.latin1Slice(this.#at, withoutCr));
    this.#memoryBytes = withoutCr - this.#at + (request?.length ?? 0) * ARGUMENT_HEAP_BYTES;
    this.#rejection = null;
    if (request === null) this.#fail('unbalanced quotes in request');
    this.#at = line + 1;
    this.#searched = 0;
    return request;
  }

  #startLong(): void {
    this.#long = bufferPool.acquire(Math.min(this.#bulkLength + 2, FIRST_BUFFER_BYTES));
    this.#fillLong(this.#long, this.#buffer, this.#at, this.#end);
    this.#own(EMPTY);
  }

  /** Moves the bytes of the long argument into its buffer. Returns where the rest of the chunk begins. */
  #fillLong(long: Buffer, chunk: Buffer, start: number, end: number): number {
    const wanted = this.#bulkLength + 2;
    const taken = Math.min(wanted - this.#longAt, end - start);
    const needed = this.#longAt + taken;
    let target = long;
    if (needed > long.length) {
      target = bufferPool.acquire(Math.min(wanted, Math.max(needed, 2 * long.length)));
      long.copy(target, 0, 0, this.#longAt);
      bufferPool.release(long);
      this.#long = target;
    }
    chunk.copy(target, this.#longAt, start, start + taken);
    this.#longAt = needed;
    return start + taken;
  }

  #fail(what: string): false {
    return this.#failWith(`ERR Protocol error: ${what}`);
  }

  #failWith(error: string): false {
    this.#error = error;
    this.#own(EMPTY);
    this.#long = null;
    this.#longAt = 0;
    this.#arguments = NO_ARGUMENTS;
    this.#missing = 0;
    return false;
  }
}
