/**
 * Converts values of other servers to dumps that every target can restore: Redis 7.0 (7.4 for hash field
 * expiry), and a kvorum cluster of any version; but see `replay/released-entries.ts`.
 * A file is read more leniently than the argument of RESTORE.
 */
import { dumpOf } from '../../store/rdb/dump.ts';
import {
  FOOTER_BYTES,
  KIND,
  VERSION,
  VERSION_FIELD_EXPIRY,
  VERSION_RELEASED_ENTRIES,
  VERSION_VALKEY,
} from '../../store/rdb/kinds.ts';
import { DumpReader, readString } from '../../store/rdb/primitives.ts';
import { isKnownVersion, readValue, versionOf } from '../../store/rdb/restore.ts';
import { FormatError } from '../../store/base/bytes.ts';
import { Hash } from '../../store/types/hash.ts';
import { Stream } from '../../store/types/stream.ts';
import type { Value } from '../../store/types/value.ts';
import { quoted } from '../format.ts';
import { ARRAY, CRON_JOB, extentOf, HASH_ZIPMAP, moduleIn } from './extents.ts';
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
  const value = dump[0] === HASH_ZIPMAP ? readZipmap(reader) : readValue(reader, versionOf(dump));
  if (value === undefined) {
    const sort = unsupportedType(dump);
    return sort === null ? { kind: 'corrupt' } : { kind: 'foreign', what: `${quoted(key)}, which ${sort}` };
  }
  if (reader.empty) return { kind: 'empty' };
  const dropped = Array.from(reader.dropped, (what) => `${what} of ${quoted(key)}`);
  return { kind: 'value', value, needsReencoding: reader.needsReencoding, dropped };
}

function unsupportedType(dump: Buffer): string | null {
  const [kind = 0] = dump;
  const version = versionOf(dump);
  if (kind === KIND.module) {
    const name = moduleIn(dump.subarray(1));
    return name === 'vectorset' ? 'is a vector set of Redis 8' : `belongs to the module ${name}`;
  }
  if (kind === ARRAY && version < VERSION_VALKEY) return 'is an array of Redis 8.8';
  if (kind === CRON_JOB) return 'is a cron job of KeyDB';
  const known = isKnownVersion(version) && extentOf(kind, version) !== undefined;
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
  if (kind === KIND.stream5) return VERSION_RELEASED_ENTRIES;
  return kind <= KIND.stream3 ? VERSION + 1 : VERSION_FIELD_EXPIRY;
}

/** Returns the dump with its RDB version lowered to the oldest one that supports its value type. */
export function relabelled(dump: Buffer): string {
  const version = versionFor(dump[0] ?? 0);
  return (
    versionOf(dump) <= version ? dump : withFooter([dump.subarray(0, -FOOTER_BYTES)], version)
  ).toString('latin1');
}

/** Returns a dump for an export; null if the key is left out. Module values are passed through unchanged. */
export function dumpForExport(key: string, dump: Buffer, leaveOut: (what: string) => void): string | null {
  if ((dump[0] ?? 0) <= KIND.stream2) return relabelled(dump);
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

function readZipmap(reader: FileReader): Hash | undefined {
  reader.tolerate();
  try {
    reader.byte('the kind of a value');
    const fields = zipmapFields(readString(reader, 'a hash')) ?? reader.fail('no zipmap');
    const hash = new Hash();
    for (let at = 0; at < fields.length; at += 2) hash.put(fields[at] ?? '', fields[at + 1] ?? '');
    if (hash.vanishes) reader.flaw('no elements');
    return hash;
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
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
