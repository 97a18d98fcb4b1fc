/** The ways to write bytes in an editor. The user sees which one applies, and only the user changes it. */
import { bytesOf, hexOf, parsed, shown, textOf } from './bytes.ts';

export type NotationName = 'Text' | 'Hex' | 'Escapes';

interface Notation {
  /** Returns `null` if the notation can't express the bytes. */
  readonly write: (bytes: string) => string | null;
  /** Returns `null` for malformed text. */
  readonly read: (text: string) => string | null;
  readonly hint: string;
}

export const NOTATIONS: Readonly<Record<NotationName, Notation>> = {
  Text: { write: (bytes) => textOf(bytes), read: bytesOf, hint: '' },
  Hex: {
    write: (bytes) => Array.from(bytes, hexOf).join(' '),
    read(text) {
      const words = text.split(/\s+/);
      if (words.some((word) => word.length % 2 === 1 || /[^\da-f]/i.test(word))) return null;
      return words.join('').replaceAll(/../g, (hex) => String.fromCharCode(Number.parseInt(hex, 16)));
    },
    hint: 'Write each byte as two hexadecimal digits.',
  },
  Escapes: {
    write: (bytes) => shown(bytes, Infinity, true),
    read: parsed,
    hint: 'Each \\xHH is one byte, and \\x5c is a backslash.',
  },
};

/** Returns the notation in which an editor opens. It is never one that gives typed text another meaning. */
export function notationOf(bytes: string): NotationName {
  return textOf(bytes) === null ? 'Hex' : 'Text';
}
