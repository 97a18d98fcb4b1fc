/** Quotes and escapes strings for the Lua libraries. */
import type { Lua } from '../lua.ts';

/** A script pays for a result only when it gets it, which may be many strings later, or never. */
const RESULT_BYTE_STEPS = 4;

/**
 * Escapes strings with a lookup table. A regular expression with a replacer function is a hundred times
 * slower if most bytes need escaping.
 */
export class Escapes {
  /** The escape sequence for each byte value, if it needs one. */
  readonly #table: readonly (Uint8Array | undefined)[];
  readonly #any: RegExp;

  /** `any`: matches a byte that needs an escape. */
  constructor(any: RegExp, escape: (character: string) => string) {
    this.#any = any;
    this.#table = Array.from({ length: 256 }, (_, code) => {
      const character = String.fromCharCode(code);
      return any.test(character) ? Buffer.from(escape(character), 'latin1') : undefined;
    });
  }

  /** Returns the escaped text in quotes. */
  quote(lua: Lua, text: string): string {
    if (!this.#any.test(text)) return `"${text}"`;
    let size = 0;
    for (let at = 0; at < text.length; at++) size += this.#table[text.charCodeAt(at)]?.length ?? 1;
    // Check that there is memory for the text and the result, each as a string and as a buffer.
    lua.require(2 * (text.length + size));
    lua.chargeRequest(RESULT_BYTE_STEPS * size);
    const from = Buffer.from(text, 'latin1');
    const to = Buffer.allocUnsafe(size);
    let length = 0;
    for (const code of from) {
      const escape = this.#table[code];
      if (escape === undefined) to[length++] = code;
      else for (const byte of escape) to[length++] = byte;
    }
    return `"${to.latin1Slice(0, length)}"`;
  }
}
