/** Handles byte order marks, encodings and line ends of text files. Readers see only UTF-8. */
import { isUtf8 } from 'node:buffer';
import { type Cursor, UnreadableFile } from './input.ts';

export { toText } from '../store/base/bytes.ts';

export const LF = 0x0a;
export const CR = 0x0d;
/** The byte order mark in UTF-8. */
export const MARK: Buffer = Buffer.of(0xef, 0xbb, 0xbf);
/** Bytes that are decoded at a time. This is also the precision of the offset in a decoding error. */
const DECODED_BYTES = 64 * 1024;

export const NOT_UTF8 =
  'this text is not UTF-8; save the file as UTF-8, or name its code page, as in kvorum import --encoding windows-1252';

/** Skips a byte order mark. Concatenated files have one in the middle. */
export function skipMark(cursor: Cursor): boolean {
  if (cursor.peek() !== MARK[0]) return false;
  if (!cursor.last) cursor.need(MARK.length, 'a byte order mark');
  const found = MARK.equals(cursor.ahead().subarray(0, MARK.length));
  if (found) cursor.view(MARK.length, 'a byte order mark');
  return found;
}

/** Returns the standard name of an encoding; null if it is not known. */
export function encodingNamed(name: string): string | null {
  try {
    return new TextDecoder(name).encoding;
  } catch {
    return null;
  }
}

/** Yields the text in UTF-8. */
export async function* inUtf8(
  file: string,
  chunks: AsyncIterable<Buffer>,
  encoding: string,
): AsyncGenerator<Buffer> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  let offset = 0;
  const decode = (bytes?: Buffer): Buffer => {
    try {
      const decoded = Buffer.from(decoder.decode(bytes, { stream: bytes !== undefined }));
      offset += decoded.length;
      return decoded;
    } catch {
      const reason = `the text from here on is not all ${encoding.toUpperCase()}; save the file as UTF-8`;
      throw new UnreadableFile(file, offset, reason);
    }
  };
  for await (const chunk of chunks)
    for (let at = 0; at < chunk.length; at += DECODED_BYTES)
      yield decode(chunk.subarray(at, at + DECODED_BYTES));
  yield decode();
}

/** Returns the number of the line that holds the byte at `offset`. Lines end with LF, CR LF or CR. */
export async function lineAt(chunks: AsyncIterable<Buffer>, offset: number): Promise<number> {
  let [line, before, left] = [1, 0, offset];
  if (left === 0) return line;
  for await (const chunk of chunks) {
    for (const byte of chunk.subarray(0, left)) {
      if (byte === CR || (byte === LF && before !== CR)) line++;
      before = byte;
    }
    left -= chunk.length;
    if (left <= 0) break;
  }
  return line;
}

/** Whether a byte string is valid UTF-8. */
export function isUtf8Text(bytes: string): boolean {
  return Buffer.byteLength(bytes) === bytes.length || isUtf8(Buffer.from(bytes, 'latin1'));
}

/** Returns the UTF-8 of a text as a byte string. */
export function utf8Of(text: string): string {
  return Buffer.from(text).toString('latin1');
}
