/**
 * Encodes a reply of any size. Like the writer of a direct connection, it shares long strings with the store.
 */
import { allocating } from '../../memory/garbage.ts';
import { ByteWriter } from '../../store/base/bytes.ts';
import { ReplyEncoder } from '../../store/encoding/encoded-reply.ts';
import { noReply } from '../../store/reply.ts';
import { LONG_BYTES, OUTPUT_BYTES_MAX } from '../resp/writer.ts';

/** Whole encoded elements, or the characters of the bulk string whose header ends the previous piece. */
export type Piece = Uint8Array | string;

export class PieceEncoder extends ReplyEncoder {
  /** What precedes `view()`; null for a short reply. */
  #pieces: Piece[] | null = null;
  #pieceBytes = 0;

  constructor() {
    super(noReply, Infinity);
  }

  override get length(): number {
    return this.#pieceBytes + super.length;
  }

  override get size(): number {
    return this.length;
  }

  override get unread(): boolean {
    return this.length > OUTPUT_BYTES_MAX;
  }

  override bulk(value: string | null): void {
    if (value !== null && value.length >= LONG_BYTES) {
      this.bulkHeader(value.length);
      this.#endPiece();
      this.#add(value);
    } else {
      super.bulk(value);
      if (super.length >= LONG_BYTES) this.#endPiece();
    }
  }

  /** Returns the complete reply, and keeps no reference to it. */
  takePieces(): Piece[] {
    this.#endPiece();
    return this.#pieces?.splice(0) ?? [];
  }

  /** Like {@link takePieces}, but in one buffer. */
  takeJoined(): Uint8Array {
    return this.#pieces === null ? this.view() : joinPieces(this.takePieces(), this.length);
  }

  #endPiece(): void {
    // The piece, and the buffers that have grown to its size.
    allocating(4 * super.length);
    if (super.length > 0) this.#add(this.take());
  }

  #add(piece: Piece): void {
    if (!this.unread) (this.#pieces ??= []).push(piece);
    this.#pieceBytes += piece.length;
  }
}

export function joinPieces(pieces: readonly Piece[], bytes: number): Uint8Array {
  allocating(bytes);
  const writer = new ByteWriter(bytes);
  for (const piece of pieces) {
    if (typeof piece === 'string') writer.characters(piece);
    else writer.bytes(piece);
  }
  return writer.view();
}
