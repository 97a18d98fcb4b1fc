/**
 * The format of a snapshot file: the blocks of the store, and a footer with index, term and configuration.
 *
 * ```
 * 0     header page of one sector: format, group
 * 512   blocks: length u32 | CRC-32 u32 (starts from the block's offset) | bytes
 *       footer page: what the snapshot covers, CRC-32 of everything before it | length of the page u32
 * ```
 *
 * The file is written under a temporary name and renamed when it is durable. Nodes send each other the same
 * bytes, so the file contains nothing that belongs to one node.
 */
import * as zlib from 'node:zlib';
import { decodeConfiguration, encodeConfiguration } from '../raft/configuration.ts';
import { asIndex, asTerm, type SnapshotMeta } from '../raft/types.ts';
import { combineCrc32 } from './checksum.ts';
import { corrupt, WalError } from './errors.ts';
import { decodePage, encodePage } from './page.ts';
import { readExactly, SECTOR_BYTES, type StorageFile } from './storage.ts';

/** The first bytes of a snapshot file. */
export const HEAD_MAGIC = 'KVSNAPHD';
/** The first bytes of a backup, which readers of other files recognise, too: see `backup/file.ts`. */
export const BACKUP_MAGIC = 'KVBACKUP';
/** The start of any file in the age format, such as an encrypted backup. */
export const ENCRYPTED_MAGIC = 'age-encryption.org/';
const FOOTER_MAGIC = 'KVSNAPFT';
const BLOCK_HEAD_BYTES = 8;
const FOOTER_BYTES_MAX = 16 * 1024 * 1024;
/** Maximum bytes of a block. */
export const SNAPSHOT_BLOCK_BYTES_MAX: number = 256 * 1024 * 1024;
/** Bytes per read of a whole file. */
const SCAN_BYTES = 1024 * 1024;

/** The state that a snapshot covers, known before the file exists. */
export type SnapshotState = Pick<SnapshotMeta, 'index' | 'term' | 'configuration' | 'configurationIndex'>;

/** Encodes a snapshot file from front to back, and computes its checksum. */
export class SnapshotEncoder {
  #bytes = 0;
  #digest = 0;

  /** Number of bytes encoded so far. */
  get bytes(): number {
    return this.#bytes;
  }

  head(group: string): Uint8Array[] {
    return this.#count([encodePage(HEAD_MAGIC, { group }, SECTOR_BYTES)]);
  }

  block(block: Uint8Array): Uint8Array[] {
    if (block.length > SNAPSHOT_BLOCK_BYTES_MAX) {
      throw new WalError(
        'WAL_TOO_LARGE',
        `a snapshot block of ${block.length} bytes; at most ${SNAPSHOT_BLOCK_BYTES_MAX} are allowed`,
      );
    }
    const head = Buffer.alloc(BLOCK_HEAD_BYTES);
    head.writeUInt32LE(block.length, 0);
    const checksum = zlib.crc32(block);
    head.writeUInt32LE(combineCrc32(this.#bytes, checksum, block.length), 4);
    this.#digest = combineCrc32(zlib.crc32(head, this.#digest), checksum, block.length);
    this.#bytes += head.length + block.length;
    return [head, block];
  }

  /** Returns the end of the file, and the metadata that identifies the file from now on. */
  footer(state: SnapshotState): { buffers: Uint8Array[]; meta: SnapshotMeta } {
    const page = encodePage(FOOTER_MAGIC, {
      index: state.index,
      term: state.term,
      configuration: Buffer.from(encodeConfiguration(state.configuration)).toString('utf8'),
      configurationIndex: state.configurationIndex,
      bytes: this.#bytes,
      digest: this.#digest,
    });
    const length = Buffer.alloc(4);
    length.writeUInt32LE(page.length, 0);
    const buffers = this.#count([page, length]);
    const { index, term, configuration, configurationIndex } = state;
    const covered = { index, term, configuration, configurationIndex };
    return { buffers, meta: { ...covered, bytes: this.#bytes, checksum: this.#digest } };
  }

  #count(buffers: Uint8Array[]): Uint8Array[] {
    for (const buffer of buffers) {
      this.#digest = zlib.crc32(buffer, this.#digest);
      this.#bytes += buffer.length;
    }
    return buffers;
  }
}

/**
 * Reads the footer of a file; returns its metadata and the end of the blocks. Throws `WAL_CORRUPT` or
 * `WAL_FORMAT`.
 */
export async function readFooter(
  file: StorageFile,
  path: string,
): Promise<{ meta: SnapshotMeta; blocksEnd: number; digest: number }> {
  const size = await file.size();
  if (size < SECTOR_BYTES + 4) throw corruptError(path, size, 'corrupt snapshot: the file is too short');
  const length = (await readExactly(file, size - 4, size)).readUInt32LE(0);
  const blocksEnd = size - 4 - length;
  if (length > FOOTER_BYTES_MAX || blocksEnd < SECTOR_BYTES)
    throw corruptError(path, size - 4, 'corrupt snapshot: no footer');
  const footer = await readExactly(file, blocksEnd, size);
  const page = decodePage(FOOTER_MAGIC, footer.subarray(0, length), path);
  if (page.state === 'bad') throw corruptError(path, blocksEnd, `corrupt snapshot footer: ${page.why}`);
  const { index, term, configuration, configurationIndex, bytes, digest } = page.value;
  if (bytes !== blocksEnd)
    throw corruptError(path, blocksEnd, `corrupt snapshot: footer for offset ${String(bytes)} found`);
  const meta: SnapshotMeta = {
    index: asIndex(Number(index)),
    term: asTerm(Number(term)),
    configuration: decodeConfiguration(Buffer.from(String(configuration), 'utf8')),
    configurationIndex: asIndex(Number(configurationIndex)),
    bytes: size,
    checksum: zlib.crc32(footer, Number(digest)),
  };
  return { meta, blocksEnd, digest: Number(digest) };
}

/** Reads the whole file and checks it against its footer. */
export async function verifySnapshot(file: StorageFile, path: string): Promise<SnapshotMeta> {
  const { meta, blocksEnd, digest } = await readFooter(file, path);
  let found = 0;
  for (let at = 0, bytes: Buffer | undefined; at < blocksEnd; at += SCAN_BYTES) {
    bytes = await readExactly(file, at, Math.min(blocksEnd, at + SCAN_BYTES), bytes);
    found = zlib.crc32(bytes, found);
  }
  if (found !== digest) throw corruptError(path, 0, 'corrupt snapshot: checksum mismatch');
  return meta;
}

/** Yields the blocks of the store. Checks each one. A block is valid until the next one is requested. */
export async function* readBlocks(
  file: StorageFile,
  path: string,
  blocksEnd: number,
): AsyncGenerator<Buffer, void, void> {
  const page = decodePage(HEAD_MAGIC, await readExactly(file, 0, SECTOR_BYTES), path);
  if (page.state === 'bad') throw corruptError(path, 0, `corrupt snapshot header: ${page.why}`);
  const ahead = new ReadAhead(file, blocksEnd);
  for (let at = SECTOR_BYTES; at < blocksEnd;) {
    if (at + BLOCK_HEAD_BYTES > blocksEnd) throw corruptError(path, at, 'corrupt snapshot: truncated block');
    const head = await ahead.read(at, at + BLOCK_HEAD_BYTES);
    const end = at + BLOCK_HEAD_BYTES + head.readUInt32LE(0);
    const checksum = head.readUInt32LE(4);
    if (end > blocksEnd) throw corruptError(path, at, 'corrupt snapshot: invalid block length');
    const block = await ahead.read(at + BLOCK_HEAD_BYTES, end);
    if (zlib.crc32(block, at >>> 0) !== checksum)
      throw corruptError(path, at, 'corrupt snapshot: block checksum mismatch');
    yield block;
    at = end;
  }
}

/** Reads a file from front to back in large pieces, into one buffer. */
class ReadAhead {
  readonly #file: StorageFile;
  readonly #end: number;
  #buffer: Buffer = Buffer.alloc(0);
  /** The range of the file that the buffer holds. */
  #from = 0;
  #to = 0;

  constructor(file: StorageFile, end: number) {
    this.#file = file;
    this.#end = end;
  }

  /** Returns `[from, to)`, which is valid until the next call. */
  async read(from: number, to: number): Promise<Buffer> {
    if (to > this.#to) {
      const kept = this.#buffer.subarray(from - this.#from, this.#to - this.#from);
      const length = Math.min(Math.max(to - from, SCAN_BYTES), this.#end - from);
      if (length > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(length);
      kept.copy(this.#buffer);
      [this.#from, this.#to] = [from, from + length];
      await readExactly(this.#file, from + kept.length, this.#to, this.#buffer.subarray(kept.length, length));
    }
    return this.#buffer.subarray(from - this.#from, to - this.#from);
  }
}

function corruptError(path: string, offset: number, what: string): WalError {
  return corrupt(path, offset, what, 'a snapshot');
}
