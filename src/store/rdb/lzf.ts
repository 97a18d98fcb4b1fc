/**
 * LZF, the compression that Redis uses for strings in its dumps.
 *
 * ```
 * compressed := piece*
 * piece := 000nnnnn                       n + 1 literal bytes follow
 *        | lllddddd dddddddd              back reference: copy l + 2 bytes from d + 1 bytes back
 *        | 111ddddd llllllll dddddddd     the same, but copy l + 9 bytes
 * ```
 */

const LITERALS_MAX = 32;
const DISTANCE_MAX = 1 << 13;
const COPIED_MAX = 264;
/** A longer back reference stores its length in a separate byte. */
const SHORT_COPIED_MAX = 8;
/** Encoded size of a back reference of {@link COPIED_MAX} bytes. */
const LONG_COPY_BYTES = 3;
/** Maximum encoded size of a back reference, plus the control byte of the next piece. */
const RESERVED_BYTES = 4;
const SLOT_BITS = 16;
const SLOTS_BASE_MAX = 0x7fff_ffff;

/**
 * Hash table of the positions where each three-byte sequence was last seen. Positions keep increasing from
 * one call to the next, so entries from earlier calls are below `slotsBase`. This avoids clearing 256 KB for
 * an input that may be only a few bytes long.
 */
const slots = new Int32Array(1 << SLOT_BITS);
let slotsBase = 0;

/** Returns the bytes at `at` and after it as one number. */
function twoAt(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
}

/** Hashes three bytes to a slot. */
function slotOf(three: number): number {
  return ((three >> (24 - SLOT_BITS)) - Math.imul(three, 5)) & ((1 << SLOT_BITS) - 1);
}

/**
 * Returns the length of the match between `from` and `at`, whose first three bytes must be equal. As in
 * Redis, a match excludes the last two bytes of the input. The exception, also as in Redis, is that the
 * sixteen bytes after the first three are compared without checking that limit.
 */
function equalBytes(bytes: Uint8Array, from: number, at: number): number {
  const countMax = Math.min(bytes.length - at - 2, COPIED_MAX);
  let count = 3;
  if (countMax > 16) {
    while (count <= 18 && bytes[from + count] === bytes[at + count]) count++;
    if (count <= 18) return count;
  }
  while (count < countMax && bytes[from + count] === bytes[at + count]) count++;
  return count;
}

/**
 * Compresses the bytes to at most `lengthMax` bytes; null if they do not fit. Chooses the same matches as
 * Redis, so that the same value has the same dump.
 */
export function compress(bytes: Uint8Array, lengthMax: number): Buffer | null {
  if (lengthMax <= 0) return null;
  const out = Buffer.allocUnsafe(lengthMax);
  const end = bytes.length;
  if (slotsBase + end > SLOTS_BASE_MAX) {
    slots.fill(0);
    slotsBase = 0;
  }
  const base = slotsBase;
  slotsBase += end;
  let literals = 0;
  let at = 0;
  // Output position. It starts after the control byte of the first piece.
  let to = 1;
  // A sliding window: each step reads only its last byte.
  let three = twoAt(bytes, 0);
  while (at < end - 2) {
    three = ((three & 0xffff) << 8) | (bytes[at + 2] ?? 0);
    const slot = slotOf(three);
    const from = ((slots[slot] ?? 0) - base) | 0;
    slots[slot] = (base + at) | 0;
    // Redis never finds a match at position 0.
    const near = from > 0 && at - from <= DISTANCE_MAX;
    if (
      !near ||
      bytes[from] !== bytes[at] ||
      bytes[from + 1] !== bytes[at + 1] ||
      bytes[from + 2] !== bytes[at + 2]
    ) {
      if (to >= lengthMax) return null;
      out[to++] = three >> 16;
      at++;
      if (++literals === LITERALS_MAX) {
        to = endPiece(out, to, literals) + 1;
        literals = 0;
      }
      continue;
    }
    if (to - (literals === 0 ? 1 : 0) + RESERVED_BYTES >= lengthMax) return null;
    to = endPiece(out, to, literals);
    literals = 0;
    const count = equalBytes(bytes, from, at);
    const distance = at - from - 1;
    if (count <= SHORT_COPIED_MAX) out[to++] = ((count - 2) << 5) | (distance >> 8);
    else {
      out[to++] = (7 << 5) | (distance >> 8);
      out[to++] = count - SHORT_COPIED_MAX - 1;
    }
    out[to++] = distance & 0xff;
    to++;
    at += count;
    if (at >= end - 2) break;
    // Only the last two positions of a match are added to the hash table.
    for (let before = at - 2; before < at; before++)
      slots[slotOf((twoAt(bytes, before) << 8) | (bytes[before + 2] ?? 0))] = base + before;
    three = twoAt(bytes, at);
  }
  if (to + 3 > lengthMax) return null;
  while (at < end && to < lengthMax) {
    out[to++] = bytes[at++] ?? 0;
    if (++literals === LITERALS_MAX) {
      to = endPiece(out, to, literals) + 1;
      literals = 0;
    }
  }
  return out.subarray(0, endPiece(out, to, literals));
}

/** Fills in the control byte of the literals before `to`, or drops it if there are none. Returns the end. */
function endPiece(out: Buffer, to: number, literals: number): number {
  if (literals === 0) return to - 1;
  out[to - literals - 1] = literals - 1;
  return to;
}

/** Decompresses to exactly `length` bytes; null if the input is malformed or yields another length. */
export function decompress(compressed: Uint8Array, length: number): Buffer | null {
  // Check before allocating, so that a tiny input cannot request gigabytes.
  if (length > (compressed.length / LONG_COPY_BYTES) * COPIED_MAX) return null;
  const bytes = Buffer.alloc(length);
  let to = 0;
  for (let at = 0; at < compressed.length;) {
    const control = compressed[at++] ?? 0;
    if (control < LITERALS_MAX) {
      const count = control + 1;
      if (at + count > compressed.length || to + count > length) return null;
      for (let left = count; left > 0; left--) bytes[to++] = compressed[at++] ?? 0;
      continue;
    }
    let count = control >> 5;
    if (count === 7) count += compressed[at++] ?? 0;
    count += 2;
    const from = to - ((control & 31) << 8) - (compressed[at++] ?? 0) - 1;
    if (at > compressed.length || from < 0 || to + count > length) return null;
    // Copy byte by byte, because the source may overlap the bytes being written.
    for (let index = 0; index < count; index++) bytes[to + index] = bytes[from + index] ?? 0;
    to += count;
  }
  return to === length ? bytes : null;
}
