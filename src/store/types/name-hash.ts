/** The hash that orders the elements of large hashes and sets, and the cursors of all scans of elements. */
import { fnv1a, fnv1aOfBytes } from '../base/fnv.ts';

/** A hash of 30 bits, based on FNV-1a. V8 stores such numbers without an allocation. */
export function hashOf(name: string): number {
  return mixed(fnv1a(name));
}

/** Like {@link hashOf}, for the bytes `[from, to)` of a buffer. */
export function hashOfBytes(bytes: Uint8Array, from: number, to: number): number {
  return mixed(fnv1aOfBytes(bytes, from, to));
}

/** Murmur3's last step. With FNV alone, short names have similar high bits. */
function mixed(fnv: number): number {
  let hash = Math.imul(fnv, 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return (hash ^ (hash >>> 16)) & 0x3fff_ffff;
}
