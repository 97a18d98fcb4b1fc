/**
 * Writes a tar file in the ustar format of POSIX. The machine's own `tar` would make the result depend on
 * the machine: Windows has no file modes, macOS adds its metadata, and the options for the owner differ.
 */
import { readdirSync, readFileSync, type Stats, statSync } from 'node:fs';
import { join } from 'node:path';

const BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;
const PREFIX_BYTES_MAX = 155;
/** The offsets of the fields in a header. */
const AT = {
  mode: 100,
  uid: 108,
  gid: 116,
  size: 124,
  time: 136,
  checksum: 148,
  type: 156,
  magic: 257,
  prefix: 345,
};

/**
 * Yields the tar file of the folder `name` in `parent`. Everything belongs to root and is readable by all.
 * Scripts and the files in `binaries` are executable.
 */
export function* tarOf(parent: string, name: string, binaries: readonly string[]): Generator<Buffer> {
  function* entriesOf(path: string): Generator<Buffer> {
    const stats = statSync(join(parent, path));
    if (stats.isDirectory()) {
      yield headerOf(`${path}/`, stats, 0o755);
      for (const child of readdirSync(join(parent, path)).sort()) yield* entriesOf(`${path}/${child}`);
      return;
    }
    const content = readFileSync(join(parent, path));
    const isExecutable = binaries.includes(path) || content.toString('latin1', 0, 2) === '#!';
    yield headerOf(path, stats, isExecutable ? 0o755 : 0o644);
    yield Buffer.concat([content], Math.ceil(content.length / BLOCK_BYTES) * BLOCK_BYTES);
  }
  yield* entriesOf(name);
  yield Buffer.alloc(2 * BLOCK_BYTES);
}

function headerOf(path: string, stats: Stats, mode: number): Buffer {
  const header = Buffer.alloc(BLOCK_BYTES);
  const bytes = Buffer.from(path);
  if (bytes.length <= NAME_BYTES_MAX) bytes.copy(header);
  else {
    const slash = bytes.subarray(0, -1).lastIndexOf('/', PREFIX_BYTES_MAX);
    if (bytes.length - slash - 1 > NAME_BYTES_MAX) throw new Error(`${path} is too long for a tar file`);
    bytes.copy(header, AT.prefix, 0, slash);
    bytes.copy(header, 0, slash + 1);
  }
  const octal = (at: number, digits: number, value: number): number =>
    header.write(`${value.toString(8).padStart(digits, '0')}\0`, at);
  octal(AT.mode, 7, mode);
  octal(AT.uid, 7, 0);
  octal(AT.gid, 7, 0);
  octal(AT.size, 11, stats.isDirectory() ? 0 : stats.size);
  octal(AT.time, 11, Math.floor(stats.mtimeMs / 1000));
  header.write(stats.isDirectory() ? '5' : '0', AT.type);
  header.write('ustar\x0000', AT.magic);
  // The checksum counts its own field as spaces.
  const checksum = header.fill(' ', AT.checksum, AT.type).reduce((sum, byte) => sum + byte);
  octal(AT.checksum, 6, checksum);
  return header;
}
