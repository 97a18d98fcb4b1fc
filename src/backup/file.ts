/**
 * The files of backups and of the archived log. Both are written and read from front to back, so they pass
 * through pipes.
 *
 * ```
 * file  := 'KVBACKUP'  format:u8  frame(header as JSON)  frame(block in Zstandard)*  frame(nothing)
 * frame := length:u32  crc32:u32  body        little endian; the checksum covers all bodies up to here
 * ```
 *
 * The blocks together are a snapshot of the store (`store/encoding/snapshot.ts`) or entries (`log-file.ts`).
 * Because each checksum continues the one before, a missing or misplaced frame is noticed. A file without its
 * empty last frame is cut off.
 */
import { promisify } from 'node:util';
import { constants, crc32, zstdCompress, zstdDecompress } from 'node:zlib';
import { Chunks } from '../store/encoding/chunks.ts';
import { BACKUP_MAGIC } from '../wal/snapshot-file.ts';
import { BackupError, messageOf } from './errors.ts';
import { partIn, type ShardPart } from './shard-part.ts';

const FORMAT = 1;
const FRAME_HEAD_BYTES = 8;
/** Bytes that are compressed at once, in the thread pool. */
const BLOCK_BYTES = 128 * 1024;
/** Largest frame or block that is read, so that a damaged length takes no more memory. */
const FRAME_BYTES_MAX = 4 * 1024 * 1024;
const ZSTD = { chunkSize: BLOCK_BYTES, params: { [constants.ZSTD_c_compressionLevel]: 1 } };
const ZSTD_READ = { chunkSize: BLOCK_BYTES, maxOutputLength: FRAME_BYTES_MAX };
const [compress, expand] = [promisify(zstdCompress), promisify(zstdDecompress)];

/** Bytes in pieces of any size. A piece is not changed after it was handed over. */
export type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface Header {
  readonly kind: 'backup' | 'log';
  readonly clusterId: string;
  /** The first and the last log entry whose effect is in the file. A backup begins with 1. */
  readonly first: number;
  readonly last: number;
  /** Every write acknowledged before this time is among the entries up to `last`. In ms since 1970. */
  readonly time: number;
  /** Only in a backup of one shard among several. */
  readonly shard?: ShardPart | undefined;
}

export async function* encodeFile(header: Header, content: Pieces): AsyncGenerator<Buffer, void, void> {
  let checksum = 0;
  const frame = (body: Buffer): Buffer => {
    const head = Buffer.alloc(FRAME_HEAD_BYTES);
    head.writeUInt32LE(body.length, 0);
    head.writeUInt32LE((checksum = continued(checksum, body)), 4);
    return Buffer.concat([head, body]);
  };
  yield Buffer.concat([
    Buffer.from(BACKUP_MAGIC),
    Buffer.of(FORMAT),
    frame(Buffer.from(JSON.stringify(header))),
  ]);
  const waiting = new Chunks();
  for await (const piece of content) {
    waiting.push(bufferOf(piece));
    while (waiting.length >= BLOCK_BYTES) yield frame(await compress(waiting.take(BLOCK_BYTES), ZSTD));
  }
  if (waiting.length > 0) yield frame(await compress(waiting.take(waiting.length), ZSTD));
  yield frame(Buffer.alloc(0));
}

/** Checks a file while its bytes arrive. All methods throw a {@link BackupError} at the first damage. */
export class FileCheck {
  readonly #name: string;
  readonly #kind: Header['kind'];
  readonly #input = new Chunks();
  #checksum = 0;
  #header: Header | null = null;
  #ended = false;

  /** `name`: the file in messages. */
  constructor(name: string, kind: Header['kind']) {
    this.#kind = kind;
    this.#name = name;
  }

  /** Returns the compressed blocks that `piece` completes. */
  push(piece: Uint8Array): Buffer[] {
    const input = this.#input;
    input.push(bufferOf(piece));
    if (input.offset === 0 && !this.#readStart()) return [];
    const blocks: Buffer[] = [];
    for (let body = this.#nextFrame(); body !== null; body = this.#nextFrame()) {
      if (this.#header === null) this.#header = this.#headerOf(body);
      else if (body.length === 0) this.#ended = true;
      else blocks.push(body);
    }
    return blocks;
  }

  /** Call after the last byte. */
  finish(): Header {
    if (this.#ended && this.#header !== null) return this.#header;
    const bytes = this.#input.offset + this.#input.length;
    throw new BackupError(
      `${this.#name}: is cut off after ${bytes} bytes; use another copy or another backup`,
    );
  }

  #readStart(): boolean {
    if (this.#input.length <= BACKUP_MAGIC.length) return false;
    const start = this.#input.take(BACKUP_MAGIC.length + 1);
    if (!start.toString('latin1').startsWith(BACKUP_MAGIC))
      throw new BackupError(`${this.#name}: is no backup of kvorum; ${remedyFor(start.toString('latin1'))}`);
    const format = start[BACKUP_MAGIC.length];
    if (format !== FORMAT)
      throw new BackupError(
        `${this.#name}: has format ${format}, and this release reads ${FORMAT}; use the release that wrote it, or a newer one`,
      );
    return true;
  }

  #nextFrame(): Buffer | null {
    const input = this.#input;
    if (this.#ended && input.length > 0) throw this.#damaged('bytes after the end');
    if (input.length < FRAME_HEAD_BYTES) return null;
    const length = input.peek(FRAME_HEAD_BYTES).readUInt32LE(0);
    if (length > FRAME_BYTES_MAX) throw this.#damaged(`a frame of ${length} bytes`);
    if (input.length < FRAME_HEAD_BYTES + length) return null;
    const frame = input.peek(FRAME_HEAD_BYTES + length);
    this.#checksum = continued(this.#checksum, frame.subarray(FRAME_HEAD_BYTES));
    if (this.#checksum !== frame.readUInt32LE(4)) throw this.#damaged('a wrong checksum');
    return input.take(frame.length).subarray(FRAME_HEAD_BYTES);
  }

  #headerOf(body: Buffer): Header {
    const { kind, clusterId, first, last, time, shard } = fieldsOf(body);
    const part = partIn(shard);
    if (typeof clusterId !== 'string' || !isCount(first) || !isCount(last) || !isCount(time))
      throw this.#damaged('no header');
    if (kind === this.#kind)
      return { kind: this.#kind, clusterId, first, last, time, ...(part && { shard: part }) };
    throw new BackupError(
      `${this.#name}: is a ${String(kind)}, not a ${this.#kind}; give the --backup-to of a node, with all names unchanged`,
    );
  }

  #damaged(how: string): BackupError {
    return new BackupError(
      `${this.#name}: is damaged at byte ${this.#input.offset} (${how}); use another copy or another backup`,
    );
  }
}

/** Passes the content of a file to `take`, block by block. The content counts only when this resolves. */
export async function decodeFile(
  name: string,
  kind: Header['kind'],
  file: Pieces,
  take: (block: Buffer) => void,
): Promise<Header> {
  const check = new FileCheck(name, kind);
  const unreadable = (error: unknown): never => {
    throw new BackupError(`${name}: a block can't be decompressed (${messageOf(error)}); use another backup`);
  };
  for await (const piece of file)
    for (const block of check.push(piece)) take(await expand(block, ZSTD_READ).catch(unreadable));
  return check.finish();
}

/** Returns the fields of a JSON object; none for anything else. */
export function fieldsOf(json: Buffer): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(json.toString()) as object) };
  } catch {
    return {};
  }
}

export function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

export function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}

/** zlib starts a checksum anew for a buffer without memory. */
function continued(checksum: number, body: Buffer): number {
  return body.length === 0 ? checksum : crc32(body, checksum);
}

function remedyFor(start: string): string {
  if (start.startsWith('\xff\xfe'))
    return 'a shell has saved it as UTF-16 text: make the backup again with the name of a file in place of >';
  if (start.startsWith('\x1f\x8b')) return 'unpack it with gunzip first';
  if (start.startsWith('{"error"')) return 'it holds the refusal of a node: read it';
  if (start.startsWith('KVSNAP')) return 'give a .snap as the name of a file';
  return 'kvorum import reads exports and files of Redis';
}
