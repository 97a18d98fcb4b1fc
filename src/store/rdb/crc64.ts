/**
 * CRC-64 with the Jones polynomial, reflected, computed in two 32-bit halves. Redis's dumps end with this
 * checksum.
 */

const POLYNOMIAL_HIGH = 0x95ac_9329;
const POLYNOMIAL_LOW = 0xac4b_c9b5;

/** Eight tables of 256 checksums: of a byte that is followed by 0 to 7 zero bytes. */
const HIGH = new Int32Array(8 * 256);
const LOW = new Int32Array(8 * 256);
for (let at = 0; at < HIGH.length; at++) {
  let high = at < 256 ? 0 : (HIGH[at - 256] ?? 0);
  let low = at < 256 ? at : (LOW[at - 256] ?? 0);
  for (let bit = 0; bit < 8; bit++) {
    const odd = (low & 1) === 1;
    low = (low >>> 1) | (high << 31);
    high >>>= 1;
    if (odd) {
      low ^= POLYNOMIAL_LOW;
      high ^= POLYNOMIAL_HIGH;
    }
  }
  HIGH[at] = high;
  LOW[at] = low;
}

/** Returns one half of the checksum of four bytes that are followed by `zeros` zero bytes. */
function ofWord(table: Int32Array, word: number, zeros: number): number {
  const at = 256 * zeros;
  return (
    (table[at + 768 + (word & 0xff)] ?? 0) ^
    (table[at + 512 + ((word >>> 8) & 0xff)] ?? 0) ^
    (table[at + 256 + ((word >>> 16) & 0xff)] ?? 0) ^
    (table[at + (word >>> 24)] ?? 0)
  );
}

/** Computes the checksum incrementally. */
export class Crc64 {
  #high = 0;
  #low = 0;

  add(bytes: Uint8Array): this {
    const numbers = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    let high = this.#high;
    let low = this.#low;
    let at = 0;
    for (; at + 8 <= bytes.length; at += 8) {
      const first = low ^ numbers.getInt32(at, true);
      const second = high ^ numbers.getInt32(at + 4, true);
      low = ofWord(LOW, first, 4) ^ ofWord(LOW, second, 0);
      high = ofWord(HIGH, first, 4) ^ ofWord(HIGH, second, 0);
    }
    for (; at < bytes.length; at++) {
      const index = (low ^ (bytes[at] ?? 0)) & 0xff;
      low = ((low >>> 8) | (high << 24)) ^ (LOW[index] ?? 0);
      high = (high >>> 8) ^ (HIGH[index] ?? 0);
    }
    this.#high = high;
    this.#low = low;
    return this;
  }

  /** Returns the checksum of all added bytes, as 8 bytes in little-endian order. */
  bytes(): Buffer {
    const checksum = Buffer.allocUnsafe(8);
    checksum.writeInt32LE(this.#low | 0, 0);
    checksum.writeInt32LE(this.#high | 0, 4);
    return checksum;
  }
}

export function crc64(bytes: Uint8Array): Buffer {
  return new Crc64().add(bytes).bytes();
}
