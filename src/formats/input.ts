/**
 * Reads a file record by record, in bounded memory.
 *
 * A record parser is a plain function over the bytes that have arrived. If these don't suffice, the parser
 * runs again when there are at least twice as many. So parsers need no state of their own, and reparsing at
 * most doubles the work. Memory is only allocated for bytes that have arrived, whatever length a corrupt file
 * claims.
 */
import { ByteReader, MAX_STRING_BYTES } from '../store/base/bytes.ts';
import { Crc64 } from '../store/rdb/crc64.ts';
import { readUnsigned } from '../store/rdb/primitives.ts';

/** Maximum bytes of a record. A longer one could not be stored as a value anyway. */
export const RECORD_BYTES_MAX: number = MAX_STRING_BYTES + 64 * 1024;
const FOUND_BYTES = 16;

const EMPTY: Buffer = Buffer.alloc(0);

/** The result of a parser of {@link Input.readAll} after the last record. */
export const END: unique symbol = Symbol('end');

/** An error that stops the reading of a file at `offset`. */
export abstract class FileError extends Error {
  readonly offset: number;
  readonly #subject: string;
  readonly #reason: string;

  constructor(subject: string, offset: number, reason: string) {
    super(`${subject} at byte ${offset}: ${reason}`);
    this.offset = offset;
    this.#subject = subject;
    this.#reason = reason;
  }

  /** Returns the message with a different description of the position, such as its line number. */
  at(place: string): string {
    return `${this.#subject} at ${place}: ${this.#reason}`;
  }
}

/** The file may be valid, but its content is unsupported, ambiguous or beyond a limit. */
export class UnreadableFile extends FileError {
  override readonly name = 'UnreadableFile';
}

/** The bytes at `offset` are not as expected. */
export class CorruptFile extends FileError {
  override readonly name = 'CorruptFile';
  readonly file: string;
  readonly expected: string;
  readonly found: string;
  /** If the file is merely truncated: everything before this offset is intact. */
  readonly wholeTo: number | null;

  constructor(file: string, offset: number, expected: string, found: string, wholeTo: number | null = null) {
    super(`${file} is corrupt`, offset, `expected ${expected}, found ${found}`);
    this.file = file;
    this.expected = expected;
    this.found = found;
    this.wholeTo = wholeTo;
  }
}

/**
 * Thrown by a record parser that needs more bytes than have arrived. It is no `Error`, whose stack trace is
 * slow.
 */
class NeedMoreBytes {
  readonly what: string;
  /** Bytes needed, counted from the beginning of the record. */
  readonly needed: number;

  constructor(what: string, needed: number) {
    this.what = what;
    this.needed = needed;
  }
}

/** A parser's view of a file: the bytes that have arrived. */
export class Cursor extends ByteReader {
  /** Whether the file has no more bytes than these. */
  readonly last: boolean;
  readonly #file: string;
  /** Position of the current record. */
  #record = 0;

  /** `start`: the offset of `bytes` in the file. */
  constructor(file: string, bytes: Buffer, start: number, last: boolean) {
    super(bytes, start);
    this.#file = file;
    this.last = last;
  }

  /** Number of bytes of the current record that have been read. */
  get taken(): number {
    return this.position - this.#record;
  }

  /** Ends the current record, and returns its size. */
  endRecord(): number {
    const { taken } = this;
    this.#record = this.position;
    return taken;
  }

  /** Whether the file ends here. */
  atEnd(): boolean {
    if (!this.last) this.need(1, 'more');
    return this.remaining === 0;
  }

  /** Returns the bytes that were read since {@link taken} was `from`. */
  since(from: number): Buffer {
    return this.source.subarray(this.#record + from, this.position);
  }

  /** Returns the unread bytes that have arrived, without consuming them. */
  ahead(): Buffer {
    return this.source.subarray(this.position);
  }

  /** Throws a {@link CorruptFile}: the bytes at `offset` are not as expected. */
  corrupt(expected: string, offset: number = this.offset, found?: string): never {
    found ??= foundIn(this.source.subarray(this.position + offset - this.offset));
    throw new CorruptFile(this.#file, offset, expected, found);
  }

  /** Throws an {@link UnreadableFile}. */
  reject(reason: string, offset: number = this.offset): never {
    throw new UnreadableFile(this.#file, offset, reason);
  }

  /** Requires that `count` more bytes are available for `what`. */
  need(count: number, what: string): void {
    if (this.remaining < count) this.needMore(count, what);
  }

  /** Reports that `count` more bytes are needed for `what` and are not available. */
  needMore(count: number, what: string): never {
    // oxlint-disable-next-line typescript/only-throw-error -- caught in this file
    throw new NeedMoreBytes(what, this.taken + count);
  }

  u32(what: string): number {
    return this.view(4, what).readUInt32BE();
  }

  /** Reads a four-byte length, big-endian or little-endian, and then that many bytes. */
  sized(what: string, littleEndian = false): Buffer {
    const from = this.offset;
    const header = this.view(4, `the length of ${what}`);
    const size = littleEndian ? header.readUInt32LE() : header.readUInt32BE();
    if (size > MAX_STRING_BYTES)
      this.corrupt(`${what} of at most ${MAX_STRING_BYTES} bytes`, from, `a length of ${size}`);
    return this.view(size, what);
  }

  /** Reads a length in RDB encoding. */
  length(what: string): number {
    return Number(readUnsigned(this, what));
  }

  /** The store's DUMP decoder reports errors by calling this method and `short`. */
  override fail(what: string): never {
    return this.corrupt('what Redis writes', this.offset, what);
  }

  protected override short(count: number, what: string): never {
    return this.needMore(count, what);
  }
}

function foundIn(bytes: Buffer): string {
  if (bytes.length === 0) return 'the end of the file';
  const start = bytes.subarray(0, FOUND_BYTES);
  const text = start.toString('latin1').replaceAll(/[^ -~]/g, '.');
  const hex = start.toString('hex').replaceAll(/(..)(?=.)/g, '$1 ');
  return `${hex} (${JSON.stringify(text)})`;
}

/** A file that is read record by record. */
export class Input {
  /** Name of the file in errors. */
  readonly file: string;
  readonly #chunks: AsyncIterator<Buffer>;
  readonly #recordBytesMax: number;
  readonly #ahead: boolean;
  #buffer: Buffer = EMPTY;
  /** Offset of the buffer in the file. */
  #base = 0;
  /** Bytes of the buffer that were read. */
  #at = 0;
  #ended = false;
  #checksum: Crc64 | null = null;
  /** Bytes of the buffer that the checksum has passed. */
  #summed = 0;

  /**
   * `ahead`: whether to read more than is needed. Must be false for a connection, where no more bytes arrive
   * after a reply.
   */
  constructor(
    file: string,
    chunks: AsyncIterable<Buffer>,
    recordBytesMax: number = RECORD_BYTES_MAX,
    ahead: boolean = true,
  ) {
    this.file = file;
    this.#recordBytesMax = recordBytesMax;
    this.#ahead = ahead;
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Offset of the next record. */
  get offset(): number {
    return this.#base + this.#at;
  }

  /**
   * Reads the next record and returns the result of `parse`. The record has as many bytes as `parse` reads.
   * `parse` may be called several times.
   */
  async read<T>(parse: (cursor: Cursor) => T): Promise<T> {
    for (;;) {
      const result = this.#attempt(this.#cursor(), parse);
      if (!(result instanceof NeedMoreBytes)) return result;
      await this.#fetch(result);
    }
  }

  /**
   * Reads records as {@link read} does, until `parse` returns {@link END}. Yields the results other than null
   * in runs (see `runs.ts`). A record is parsed only when its result is requested.
   */
  async *readAll<T>(parse: (cursor: Cursor) => T | null | typeof END): AsyncGenerator<Iterable<T>> {
    for (;;) {
      const run = { missing: null as NeedMoreBytes | null };
      yield this.#arrived(parse, run);
      if (run.missing === null) return;
      await this.#fetch(run.missing);
    }
  }

  *#arrived<T>(
    parse: (cursor: Cursor) => T | null | typeof END,
    run: { missing: NeedMoreBytes | null },
  ): Generator<T, void> {
    const cursor = this.#cursor();
    for (let result; (result = this.#attempt(cursor, parse)) !== END;) {
      if (result instanceof NeedMoreBytes) return void (run.missing = result);
      if (result !== null) yield result;
    }
  }

  #cursor(): Cursor {
    return new Cursor(this.file, this.#buffer.subarray(this.#at), this.offset, this.#ended);
  }

  #attempt<T>(cursor: Cursor, parse: (cursor: Cursor) => T): T | NeedMoreBytes {
    try {
      const result = parse(cursor);
      this.#at += cursor.endRecord();
      return result;
    } catch (error) {
      if (error instanceof NeedMoreBytes) return error;
      throw error;
    }
  }

  startChecksum(): void {
    this.#checksum = new Crc64();
    this.#summed = this.#at;
  }

  /** Returns the checksum of the records that were read since {@link startChecksum}. */
  endChecksum(): Buffer | undefined {
    const checksum = this.#checksum?.add(this.#buffer.subarray(this.#summed, this.#at)).bytes();
    this.#checksum = null;
    return checksum;
  }

  /** Whether everything was read. */
  async atEnd(): Promise<boolean> {
    while (this.#at === this.#buffer.length && !this.#ended) await this.#fetch(new NeedMoreBytes('', 1));
    return this.#at === this.#buffer.length;
  }

  /** Throws a {@link CorruptFile} about the file as a whole. */
  corrupt(expected: string, found: string, wholeTo: number | null = null): never {
    throw new CorruptFile(this.file, this.offset, expected, found, wholeTo);
  }

  /** Throws an {@link UnreadableFile}. */
  reject(reason: string, offset: number = this.offset): never {
    throw new UnreadableFile(this.file, offset, reason);
  }

  /** Returns the next `count` bytes without consuming them; fewer at the end of the file. */
  peek(count: number): Promise<Buffer> {
    return this.read((cursor) => {
      if (!cursor.last) cursor.need(count, 'more');
      return cursor.ahead().subarray(0, count);
    });
  }

  /** Yields all bytes that were not read yet, as they arrive. */
  async *rest(): AsyncGenerator<Buffer> {
    while (!(await this.atEnd())) yield await this.read((cursor) => cursor.view(cursor.remaining, 'more'));
  }

  /** Closes the source of the chunks. */
  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  #truncationError(what: string): CorruptFile {
    const found = `the end of the file, inside what begins at byte ${this.offset}`;
    return new CorruptFile(this.file, this.#base + this.#buffer.length, what, found, this.offset);
  }

  async #fetch({ needed, what }: NeedMoreBytes): Promise<void> {
    if (this.#ended) throw this.#truncationError(what);
    const rest = this.#buffer.subarray(this.#at);
    // Most of this record has arrived, so it is really too large, and its length field is not just corrupt.
    if (needed > this.#recordBytesMax && 2 * rest.length > this.#recordBytesMax)
      this.reject(`a value of more than ${this.#recordBytesMax} bytes, which is the limit; trim or split it`);
    if (needed > this.#recordBytesMax)
      this.corrupt(`at most ${this.#recordBytesMax} bytes until ${what}`, `${needed} or more`);
    const more = this.#ahead ? Math.max(needed, 2 * rest.length) : needed;
    const wanted = Math.min(more, this.#recordBytesMax);
    const parts = [rest];
    let size = rest.length;
    while (size < wanted && !this.#ended) {
      const next = await this.#chunks.next();
      if (next.done === true) this.#ended = true;
      else {
        parts.push(next.value);
        size += next.value.length;
      }
    }
    this.#checksum?.add(this.#buffer.subarray(this.#summed, this.#at));
    this.#base += this.#at;
    this.#at = this.#summed = 0;
    this.#buffer = parts.length === 2 && rest.length === 0 ? (parts[1] ?? EMPTY) : Buffer.concat(parts);
  }
}
