/**
 * Converts values of other servers to dumps that every target can restore: Redis 7.0 (7.4 for hash field
 * expiry), and a kvorum cluster of any version; but see `replay/released-entries.ts`, and `restoringCommands`
 * for streams. A file is read more leniently than the argument of RESTORE.
 */
import { dumpOf } from '../../store/rdb/dump.ts';
import { FOOTER_BYTES, KIND, VERSION, VERSION_FIELD_EXPIRY, VERSION_STREAM5 } from '../../store/rdb/kinds.ts';
import { readListpack } from '../../store/rdb/packed.ts';
import {
  DumpReader,
  readCount,
  readInt64,
  readString,
  readText,
  readUnsigned,
} from '../../store/rdb/primitives.ts';
import { isKnownVersion, readValue, setOf, versionOf } from '../../store/rdb/restore.ts';
import { FormatError } from '../../store/base/bytes.ts';
import { Hash } from '../../store/types/hash.ts';
import type { MemberSet } from '../../store/types/set.ts';
import { Stream } from '../../store/types/stream.ts';
import type { Value } from '../../store/types/value.ts';
import { quoted } from '../format.ts';
import { mayBeDisputed } from './disputed.ts';
import { extentOf, HASH_ZIPMAP, moduleIn, SET_DEADLINES, SET_DEADLINES_LISTPACK } from './extents.ts';
import { withFooter } from './parts.ts';

class FileReader extends DumpReader {
  override readonly keepsProducers = true;
  needsReencoding = false;
  empty = false;
  readonly dropped = new Set<string>();

  override expectElements(): void {}

  override tolerate(): void {
    this.needsReencoding = true;
  }

  override flaw(what: Parameters<DumpReader['flaw']>[0]): void {
    this.needsReencoding = true;
    if (what === 'no elements') this.empty = true;
    else this.dropped.add(what);
  }
}

export type Decoded =
  /**
   * `needsReencoding`: the dump must be re-encoded, because not every RESTORE accepts it. `dropped`:
   * descriptions of content that was omitted from the value.
   */
  | {
      readonly kind: 'value';
      readonly value: Value;
      readonly needsReencoding: boolean;
      readonly dropped: string[];
    }
  | { readonly kind: 'foreign'; readonly what: string }
  | { readonly kind: 'empty' | 'corrupt' };

export function decode(key: string, dump: Buffer): Decoded {
  const reader = new FileReader(dump.subarray(0, -FOOTER_BYTES));
  const value = readInFile(reader, versionOf(dump));
  if (value === undefined) {
    const sort = unsupportedType(dump);
    return sort === null ? { kind: 'corrupt' } : { kind: 'foreign', what: `${quoted(key)}, which ${sort}` };
  }
  if (reader.empty) return { kind: 'empty' };
  const dropped = Array.from(reader.dropped, (what) => `${what} of ${quoted(key)}`);
  return { kind: 'value', value, needsReencoding: reader.needsReencoding, dropped };
}

/** Also reads the kinds that RESTORE rejects. Returns undefined if the bytes are invalid. */
function readInFile(reader: FileReader, version: number): Value | undefined {
  const kind = reader.peek() ?? 0;
  if (kind > KIND.stream5) reader.tolerate();
  try {
    if (kind === HASH_ZIPMAP) return readZipmap(reader);
    const isExpiringSet = kind === SET_DEADLINES || kind === SET_DEADLINES_LISTPACK;
    return isExpiringSet && extentOf(kind, version) ? readExpiringSet(reader) : readValue(reader, version);
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
}

function unsupportedType(dump: Buffer): string | null {
  const [kind = 0] = dump;
  const version = versionOf(dump);
  if (kind === KIND.module) {
    const name = moduleIn(dump.subarray(1));
    return name === 'vectorset' ? 'is a vector set of Redis 8' : `belongs to the module ${name}`;
  }
  const extent = extentOf(kind, version);
  if (extent?.foreign !== undefined) return `is ${extent.foreign}`;
  // A newer server may have changed the inside of an older kind.
  const known = extent !== undefined && (isKnownVersion(version) || kind > KIND.stream5);
  return known ? null : `is of kind ${kind} in format ${version}, unknown to this release`;
}

/** Whether a dump begins with a value type that only a newer server has. */
export function hasUnknownEncoding(dump: string): boolean {
  const kind = dump.charCodeAt(0);
  if (kind <= KIND.stream2) return false;
  return extentOf(kind, versionOf(Buffer.from(dump.slice(-FOOTER_BYTES), 'latin1'))) === undefined;
}

/**
 * Returns the oldest RDB version, from Redis 7.0 on, that has this value type. Covers the types that RESTORE
 * reads in every release, and those that DUMP writes.
 */
export function versionFor(kind: number): number {
  if (kind <= KIND.stream2) return VERSION;
  if (kind === KIND.stream5) return VERSION_STREAM5;
  return kind <= KIND.stream3 ? VERSION + 1 : VERSION_FIELD_EXPIRY;
}

/** Returns the dump with its RDB version lowered to the oldest one that supports its value type. */
export function relabelled(dump: Buffer): string {
  const version = versionFor(dump[0] ?? 0);
  return (
    versionOf(dump) <= version ? dump : withFooter([dump.subarray(0, -FOOTER_BYTES)], version)
  ).toString('latin1');
}

/** Returns a dump that every target reads correctly, or else rejects. `decoded`: the result for `dump`. */
export function portableDump(dump: Buffer, { value, needsReencoding }: Decoded & { kind: 'value' }): string {
  const unchanged = relabelled(dump);
  return needsReencoding || mayBeDisputed(unchanged) ? (dumpOf(value, 0) ?? unchanged) : unchanged;
}

/** Returns a dump for an export; null if the key is left out. Module values are passed through unchanged. */
export function dumpForExport(key: string, dump: Buffer, leaveOut: (what: string) => void): string | null {
  const unchanged = (dump[0] ?? 0) <= KIND.stream2 ? relabelled(dump) : null;
  if (unchanged !== null && !mayBeDisputed(unchanged)) return unchanged;
  const decoded = decode(key, dump);
  if (decoded.kind === 'empty') return null;
  const written = decoded.kind === 'value' ? dumpOf(decoded.value, 0) : null;
  if (decoded.kind === 'value') for (const what of decoded.dropped) leaveOut(what);
  if (
    decoded.kind === 'value' &&
    decoded.value instanceof Stream &&
    (decoded.value.producers?.messages.size ?? 0) > 0
  )
    leaveOut(`the ids of idempotent producers of ${quoted(key)}`);
  if (written === null)
    leaveOut(decoded.kind === 'foreign' ? decoded.what : `${quoted(key)}, which is malformed or too large`);
  return written;
}

/** Keeps all members. Each has an expiry time, or 0: after it in a listpack, and otherwise before it. */
function readExpiringSet(reader: FileReader): MemberSet {
  const kind = reader.byte('the kind of a value');
  readInt64(reader, 'the earliest expiry time');
  const members: string[] = [];
  const add = (expires: boolean, member: string): void => {
    if (expires) reader.dropped.add('the expiry times of the members');
    members.push(member);
  };
  if (kind === SET_DEADLINES) {
    for (let left = readCount(reader, 'the number of members', 2); left > 0; left--)
      add(readUnsigned(reader, 'an expiry time') !== 0, readText(reader, 'a member'));
  } else {
    const elements = readListpack(readString(reader, 'a set'), reader);
    if (elements.length % 2 === 1) reader.fail('corrupt set: member without an expiry time');
    for (let at = 0; at < elements.length; at += 2) add(elements[at + 1] !== '0', elements[at] ?? '');
  }
  return setOf(members, reader);
}

function readZipmap(reader: FileReader): Hash {
  reader.tolerate();
  reader.byte('the kind of a value');
  const fields = zipmapFields(readString(reader, 'a hash')) ?? reader.fail('no zipmap');
  const hash = new Hash();
  for (let at = 0; at < fields.length; at += 2) hash.put(fields[at] ?? '', fields[at + 1] ?? '');
  if (hash.vanishes) reader.flaw('no elements');
  return hash;
}

/**
 * Returns the fields and values of a hash in the zipmap encoding of Redis 2.4; null if `bytes` is not a valid
 * zipmap.
 */
function zipmapFields(bytes: Buffer): string[] | null {
  const fields: string[] = [];
  let at = 1;
  const take = (free: boolean): boolean => {
    let size = bytes[at++] ?? 255;
    if (size === 254) {
      if (at + 4 > bytes.length) return false;
      size = bytes.readUInt32LE(at);
      at += 4;
    } else if (size === 255) return false;
    const spare = free ? (bytes[at++] ?? 0) : 0;
    if (at + size + spare >= bytes.length) return false;
    fields.push(bytes.toString('latin1', at, at + size));
    at += size + spare;
    return true;
  };
  while (at < bytes.length && bytes[at] !== 255) if (!take(false) || !take(true)) return null;
  return at === bytes.length - 1 ? fields : null;
}
