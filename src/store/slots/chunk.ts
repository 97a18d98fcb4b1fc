/**
 * A chunk: the next items of a move, which the old owner reads and the new owner writes through its log.
 *
 * ```
 * chunk := header  item*       the header is JSON, and each is a string; see `items.ts`
 * ```
 */
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Position } from './state.ts';
import type { WithheldEvent } from './withheld-events.ts';

/** What the new owner needs to know besides the keys, when nothing is left to copy. */
export interface Handover {
  readonly epoch: number;
  /** Of the old owner's log: a key that was seen as expired must stay so. */
  readonly time: number;
  /** The databases from which a key was ever removed. */
  readonly databases: readonly number[];
  /** All sessions, if the old owner has ever forgotten one. */
  readonly sessions: readonly number[] | null;
}

export interface ChunkHeader {
  readonly attempt: number;
  /** The position behind the chunk. */
  readonly next: Position;
  /** No version in the chunk is higher. */
  readonly writeNumber: number;
  readonly handover: Handover | null;
  /** What the source has withheld for the keys that end in the chunk. Release 0.4.0 ignores it. */
  readonly events?: readonly WithheldEvent[];
}

export function encodeChunk(header: ChunkHeader, items: Uint8Array): string {
  const writer = new ByteWriter(items.length + 1024);
  writer.string(JSON.stringify(header));
  writer.bytes(items);
  return writer.view().toString('latin1');
}

export function decodeChunk(chunk: string): { readonly header: ChunkHeader; readonly items: ByteReader } {
  const items = new ByteReader(Buffer.from(chunk, 'latin1'));
  return { header: JSON.parse(items.string('the header of a chunk')) as ChunkHeader, items };
}
