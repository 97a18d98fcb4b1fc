/** Takes the encoded replies of pieces apart, and joins them. See the store's `encoded-reply.ts`. */
import { ByteReader } from '../../store/base/bytes.ts';
import { ReplyEncoder, writeEncodedElement, writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import { noReply, type ReplyWriter } from '../../store/reply.ts';

/** Encodes what `write` writes, followed by `elements` if it opens an aggregate. */
export function encode(
  write: (reply: ReplyWriter) => void,
  elements: readonly Uint8Array[] = [],
): Uint8Array {
  const encoder = new ReplyEncoder(noReply, Infinity);
  write(encoder);
  return elements.length === 0 ? encoder.view() : Buffer.concat([encoder.view(), ...elements]);
}

export const OK: Uint8Array = encode((reply) => reply.ok());
export const NULL_ARRAY: Uint8Array = encode((reply) => reply.nullArray());
export const TRUE: Uint8Array = encode((reply) => reply.boolean(true));
export const FALSE: Uint8Array = encode((reply) => reply.boolean(false));
export const ZERO: Uint8Array = encode((reply) => reply.integer(0));
export const ONE: Uint8Array = encode((reply) => reply.integer(1));
const [ERROR_TAG] = encode((reply) => reply.error(''));

export function isError(reply: Uint8Array): boolean {
  return reply[0] === ERROR_TAG;
}

export function isSame(reply: Uint8Array, other: Uint8Array): boolean {
  return Buffer.compare(reply, other) === 0;
}

export function arrayOf(elements: readonly Uint8Array[]): Uint8Array {
  return encode((reply) => reply.array(elements.length), elements);
}

/** Returns the elements of an aggregate, and none for any other reply. */
export function elementsOf(reply: Uint8Array): Uint8Array[] {
  const reader = new ByteReader(reply);
  return Array.from({ length: writeEncodedElement(reader, noReply) }, () => {
    const start = reader.offset;
    writeEncodedReply(reader, noReply);
    return reply.subarray(start, reader.offset);
  });
}

/** Returns the value of an integer or a bulk string, and null for any other reply. */
export function scalarOf(reply: Uint8Array): string | null {
  let scalar: string | null = null;
  writeEncodedElement(new ByteReader(reply), {
    ...noReply,
    bulk: (value) => void (scalar = value),
    integer: (value) => void (scalar = String(value)),
  });
  return scalar;
}
