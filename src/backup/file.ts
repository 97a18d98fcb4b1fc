/**
 * The file format of backups and of the archived log. Both are written and read sequentially, so they can be
 * piped.
 *
 * ```
 * file  := 'KVBACKUP'  format:u8  frame(header as JSON)  frame(block in Zstandard)*  frame(nothing)
 * frame := length:u32  crc32:u32  body        little endian; the checksum covers all bodies up to here
 * ```
 *
 * The concatenated blocks are a snapshot of the store (`store/encoding/snapshot.ts`) or log entries
 * (`log-file.ts`). Each checksum continues the previous one, so a missing or misplaced frame is detected. A
 * file without its empty last frame is truncated.
 */
import { promisify } from 'node:util';
import { constants, crc32, zstdCompress, zstdDecompressSync } from 'node:zlib';
import { Chunks } from '../store/encoding/chunks.ts';
import { BACKUP_MAGIC } from '../wal/snapshot-file.ts';
import { BackupError } from './errors.ts';
import { messageOf } from '../common/errors.ts';
import { partIn, type ShardPart } from './shard-part.ts';

const FORMAT = 1;
const FRAME_HEAD_BYTES = 8;
/** Uncompressed size of a block. Each block is compressed separately, in the thread pool. */
const BLOCK_BYTES = 128 * 1024;
/** Largest frame or block that is read, so that a corrupt length can't cause a large allocation. */
const FRAME_BYTES_MAX = 4 * 1024 * 1024;
const ZSTD = { chunkSize: BLOCK_BYTES, params: { [constants.ZSTD_c_compressionLevel]: 1 } };
/** A chunk that a block fills exactly would be followed by a second one. */
const ZSTD_READ = { chunkSize: BLOCK_BYTES + 64, maxOutputLength: FRAME_BYTES_MAX };
const compress = promisify(zstdCompress);

/** A stream of chunks of any size. A chunk must not be modified after it has been yielded. */
export type ByteStream = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface Header {
  readonly kind: 'backup' | 'log';
  readonly clusterId: string;
  /** The first and the last log entry whose effect is in the file. For a backup, `first` is 1. */
  readonly first: number;
  readonly last: number;
  /** Every write before this timestamp is among the entries up to `last`. Unix time in ms. */
  readonly time: number;
  /** The time by the clocks. Set only in a backup whose `time` is ahead of them. */
  readonly clock?: number;
  /** Which shard the file holds. Set only in a backup of one shard among several. */
  readonly shard?: ShardPart | undefined;
  /**
   * Whether the blocks are an encrypted backup. A download travels like that, so that a command without the
   * key learns its header, and that it is complete. It is never stored so.
   */
  readonly isEnvelope?: true;
}

export async function* encodeFile(header: Header, content: ByteStream): AsyncGenerator<Buffer, void, void> {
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

/**
 * Validates a file while its bytes arrive. All methods throw a {@link BackupError} at the first corruption.
 */
export class FileCheck {
  readonly name: string;
  readonly #kind: Header['kind'];
  readonly #input = new Chunks();
  #checksum = 0;
  #header: Header | null = null;
  #ended = false;

  /** `name`: the name of the file in error messages. */
  constructor(name: string, kind: Header['kind']) {
    this.#kind = kind;
    this.name = name;
  }

  /** `null` until the header has arrived. */
  get header(): Header | null {
    return this.#header;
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

  expand(block: Buffer): Buffer {
    try {
      return zstdDecompressSync(block, ZSTD_READ);
    } catch (error) {
      throw new BackupError(
        `${this.name}: a block can't be decompressed (${messageOf(error)}); use another backup`,
      );
    }
  }

  /** Call after the last byte. Returns the header. */
  finish(): Header {
    if (this.#ended && this.#header !== null) return this.#header;
    const bytes = this.#input.offset + this.#input.length;
    throw new BackupError(
      `${this.name}: is truncated after ${bytes} bytes; use another copy or another backup`,
    );
  }

  #readStart(): boolean {
    if (this.#input.length <= BACKUP_MAGIC.length) return false;
    const start = this.#input.take(BACKUP_MAGIC.length + 1);
    if (!start.toString('latin1').startsWith(BACKUP_MAGIC))
      throw new BackupError(`${this.name}: is not a kvorum backup; ${remedyFor(start.toString('latin1'))}`);
    const format = start[BACKUP_MAGIC.length];
    if (format !== FORMAT)
      throw new BackupError(
        `${this.name}: has format ${format}, and this release reads ${FORMAT}; use the release that wrote it, or a newer one`,
      );
    return true;
  }

  #nextFrame(): Buffer | null {
    const input = this.#input;
    if (this.#ended && input.length > 0) throw this.#corrupt('data after the last frame');
    if (input.length < FRAME_HEAD_BYTES) return null;
    const length = input.peek(FRAME_HEAD_BYTES).readUInt32LE(0);
    if (length > FRAME_BYTES_MAX) throw this.#corrupt(`invalid frame length ${length}`);
    if (input.length < FRAME_HEAD_BYTES + length) return null;
    const frame = input.peek(FRAME_HEAD_BYTES + length);
    this.#checksum = continued(this.#checksum, frame.subarray(FRAME_HEAD_BYTES));
    if (this.#checksum !== frame.readUInt32LE(4)) throw this.#corrupt('checksum mismatch');
    return input.take(frame.length).subarray(FRAME_HEAD_BYTES);
  }

  #headerOf(body: Buffer): Header {
    const { kind, clusterId, first, last, time, clock, shard, isEnvelope } = fieldsOf(body);
    const part = partIn(shard);
    if (typeof clusterId !== 'string' || !isCount(first) || !isCount(last) || !isCount(time))
      throw this.#corrupt('invalid header');
    if (kind === this.#kind)
      return {
        kind: this.#kind,
        clusterId,
        first,
        last,
        time,
        ...(isCount(clock) && { clock }),
        ...(part && { shard: part }),
        ...(isEnvelope === true && { isEnvelope }),
      };
    throw new BackupError(
      `${this.name}: is a ${String(kind)}, not a ${this.#kind}; specify the --backup-to location of a node, with all file names unchanged`,
    );
  }

  #corrupt(how: string): BackupError {
    return new BackupError(
      `${this.name}: is corrupt at byte ${this.#input.offset} (${how}); use another copy or another backup`,
    );
  }
}

/** Yields the content of a file, block by block. The content is valid only once the iteration has ended. */
export async function* decodeFile(check: FileCheck, file: ByteStream): AsyncGenerator<Buffer, void, void> {
  for await (const piece of file) for (const block of check.push(piece)) yield check.expand(block);
  check.finish();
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

/**
 * Continues a CRC-32. Skips empty buffers, because zlib resets the checksum for a buffer without backing
 * memory.
 */
function continued(checksum: number, body: Buffer): number {
  return body.length === 0 ? checksum : crc32(body, checksum);
}

function remedyFor(start: string): string {
  if (start.startsWith('\xff\xfe'))
    return 'a shell has saved it as UTF-16 text: take the backup again, and pass a file name instead of redirecting with >';
  if (start.startsWith('\x1f\x8b')) return 'unpack it with gunzip first';
  if (start.startsWith('-----BEGI')) return 'if age has encrypted it with --armor, pipe it through age -d';
  if (start.startsWith('{"error"'))
    return 'it contains an error response from a node: open it to see the error';
  if (start.startsWith('KVSNAP')) return 'a .snap file must be passed by its local path';
  return 'kvorum import reads exports and Redis files';
}
