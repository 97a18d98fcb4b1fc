/** The steps of the hash in digests. Members of different releases compare digests, so it must not change. */

/** Murmur3's step for a 32-bit word. */
export function mix(hash: number, word: number): number {
  let scrambled = Math.imul(word, 0xcc9e_2d51);
  scrambled = Math.imul((scrambled << 15) | (scrambled >>> 17), 0x1b87_3593);
  const mixed = hash ^ scrambled;
  return (Math.imul((mixed << 13) | (mixed >>> 19), 5) + 0xe654_6b64) | 0;
}

export function absorb(hash: number, text: string): number {
  let absorbed = hash;
  for (let at = 0; at < text.length; at++) absorbed = mix(absorbed, text.charCodeAt(at));
  return absorbed;
}

/** Murmur3's last step, after which every bit of the input affects every bit of the result. */
export function finish(hash: number): number {
  let mixed = hash;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85eb_ca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2_ae35);
  return mixed ^ (mixed >>> 16);
}
