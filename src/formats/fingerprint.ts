/**
 * Hashes what a key holds, the same for every server although their dumps differ. Leaves out what even
 * Redis's replicas do not keep exactly: idle consumers, delivery counts and times, and the lag of groups.
 */
import { addingCommands } from './commands.ts';
import { decode } from './rdb/values.ts';
import { dumpOf } from '../store/rdb/dump.ts';
import { Hash } from '../store/types/hash.ts';
import { isSketch, mergeInto, newRegisters } from '../store/types/hyperloglog.ts';
import { MemberSet } from '../store/types/set.ts';
import { Stream } from '../store/types/stream.ts';
import { isString, textOf, typeOf, type Value } from '../store/types/value.ts';
import type { Dump } from './format.ts';

export interface Fingerprint {
  readonly type: string;
  readonly hash: string;
  readonly expiresAt: number | null;
}

/** A new hash of `node:crypto`. */
interface Hasher {
  update(text: string, encoding: 'latin1'): unknown;
  digest(encoding: 'base64'): string;
}

/** Returns undefined if the key has expired at `now`. */
export function fingerprintOf(
  { key, dump, expiresAt }: Dump,
  now: number,
  hash: Hasher,
): Fingerprint | undefined {
  const decoded = decode(key, Buffer.from(dump, 'latin1'));
  const value = decoded.kind === 'value' ? decoded.value : null;
  if ((expiresAt ?? Infinity) <= now || decoded.kind === 'empty') return undefined;
  if (value instanceof Hash && value.size(now) === 0) return undefined;
  const add = (text: string): void => void hash.update(`${text.length} ${text}`, 'latin1');
  if (value === null) add(dump);
  else addContents(value, now, add);
  return {
    type: value === null ? 'unknown' : typeOf(value),
    hash: hash.digest('base64'),
    expiresAt: expiresAt && Math.min(expiresAt, Number.MAX_SAFE_INTEGER),
  };
}

/** Returns how two fingerprints differ; null if they are equal. `names`: those of their servers. */
export function differenceOf(
  a: Fingerprint | undefined,
  b: Fingerprint | undefined,
  names: readonly [string, string] = ['', ''],
): string | null {
  if (a === undefined || b === undefined)
    return a === b ? null : `is missing in ${names[a === undefined ? 0 : 1]}`;
  if (a.type !== b.type) return `is a ${a.type} in ${names[0]}, and a ${b.type} in ${names[1]}`;
  if (a.hash !== b.hash) return 'has different values';
  return a.expiresAt === b.expiresAt ? null : 'has different expiry times';
}

function addContents(value: Value, now: number, add: (text: string) => void): void {
  const unordered: string[] = [];
  if (isString(value)) {
    const text = textOf(value);
    // A HyperLogLog has two encodings, and Redis caches its count in it.
    const registers = isSketch(text) ? newRegisters() : null;
    add(
      registers !== null && mergeInto(registers, text)
        ? Buffer.from(registers.buffer).toString('latin1')
        : text,
    );
  } else if (value instanceof MemberSet) value.visit((name) => void unordered.push(name));
  else if (value instanceof Hash)
    value.visit(
      now,
      (field) => void unordered.push(`${field.expiresAt} ${field.name.length} ${field.name}${field.value}`),
    );
  else if (value instanceof Stream) addStream(value, add);
  else for (const args of addingCommands('', value) ?? [[dumpOf(value, now) ?? '']]) args.forEach(add);
  unordered.sort().forEach(add);
}

function addStream(stream: Stream, add: (text: string) => void): void {
  add(stream.lastId);
  add(String(stream.size));
  for (let node = 0; node < stream.nodes.size; node++)
    for (const { id, fields, values } of stream.nodes.at(node)?.entries.slice() ?? [])
      [id, String(fields.length), ...fields, ...values].forEach(add);
  stream.groups.visit(0, stream.groups.size, ({ name, lastId, pending }) => {
    [name, lastId, String(pending.size)].forEach(add);
    pending.visit(0, pending.size, ({ id, consumer }) => [id, consumer].forEach(add));
  });
}
