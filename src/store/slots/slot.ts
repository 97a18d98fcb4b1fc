/** Redis Cluster's hash slots: the slot of a key decides which shard has the key. */
export const SLOTS = 16384;

/** CRC-16/XMODEM (polynomial 0x1021), by which Redis Cluster is defined. */
const TABLE: Uint16Array = table();

function table(): Uint16Array {
  return Uint16Array.from({ length: 256 }, (_unused, byte) => {
    let crc = byte << 8;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc & 0x8000) === 0 ? crc << 1 : (crc << 1) ^ 0x1021;
    return crc & 0xffff;
  });
}

/** Returns the slot of a key. Only text between its first `{` and the next `}` counts, if there is any. */
export function keySlot(key: string): number {
  const close = tagEnd(key);
  const end = close === -1 ? key.length : close;
  let crc = 0;
  for (let at = close === -1 ? 0 : key.indexOf('{') + 1; at < end; at += 1) {
    crc = ((crc << 8) & 0xffff) ^ (TABLE[((crc >> 8) ^ key.charCodeAt(at)) & 0xff] ?? 0);
  }
  return crc % SLOTS;
}

/** Returns the slot of all keys that start with `prefix`; null unless it contains their hash tag. */
export function slotOfPrefix(prefix: string): number | null {
  return tagEnd(prefix) === -1 ? null : keySlot(prefix);
}

/** Returns the position of the `}` that ends the key's hash tag; -1 for a key without a tag. */
export function tagEnd(key: string): number {
  const open = key.indexOf('{');
  const close = open < 0 ? -1 : key.indexOf('}', open + 1);
  return close > open + 1 ? close : -1;
}
