/** Groups the pieces of a plan by shard, and splits each shard's reply into the replies of its pieces. */
import type { ByteReader } from '../../store/base/bytes.ts';
import type { Call, Watch } from '../../store/command.ts';
import { selectedCommand } from '../../store/commands/databases.ts';
import { writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import { noReply } from '../../store/reply.ts';
import type { Client, Request } from '../engine/request.ts';
import type { Piece } from './plan.ts';
import { encode } from './split-replies.ts';

/** The pieces that run in one shard, in their order. */
export class Part {
  readonly pieces: Piece[] = [];
  /** The index of each piece in the plan's list. */
  readonly positions: number[] = [];

  /** Returns the pieces as a transaction. `first`: a call that precedes them. */
  request(client: Client, watches: readonly Watch[], first?: Call): Request {
    const calls = first === undefined ? [] : [first];
    const database = this.pieces[0]?.database ?? 0;
    let selected = database;
    for (const piece of this.pieces) {
      if (piece.database !== selected)
        calls.push({ command: selectedCommand, args: [selectedCommand.name, String(piece.database)] });
      selected = piece.database;
      calls.push(piece);
    }
    return { kind: 'transaction', client, database, calls, watches, once: null };
  }

  /** Reads the elements of the transaction's reply, and returns those of the pieces. */
  readReplies(reader: ByteReader, bytes: Uint8Array): Uint8Array[] {
    return this.pieces.map(({ database }, at) => {
      if (at > 0 && database !== this.pieces[at - 1]?.database) writeEncodedReply(reader, noReply);
      const start = reader.offset;
      writeEncodedReply(reader, noReply);
      return bytes.subarray(start, reader.offset);
    });
  }

  /** Copies the replies of the pieces to their positions in `all`. */
  insertReplies(replies: readonly Uint8Array[], all: Uint8Array[]): void {
    this.positions.forEach((position, at) => (all[position] = replies[at] as Uint8Array));
  }

  equals({ pieces }: Part): boolean {
    return (
      pieces.length === this.pieces.length &&
      this.pieces.every((piece, at) => isSamePiece(piece, pieces[at] as Piece))
    );
  }
}

function isSamePiece(one: Piece, other: Piece): boolean {
  if (one.database !== other.database || one.args.length !== other.args.length) return false;
  return one.args.every((arg, at) => arg === other.args[at]);
}

/** Omits the shards without pieces. */
export function partsOf(pieces: readonly Piece[], ownerOf: (slot: number) => string): Map<string, Part> {
  const parts = new Map<string, Part>();
  pieces.forEach((piece, at) => {
    const shard = ownerOf(piece.slot);
    let part = parts.get(shard);
    if (part === undefined) parts.set(shard, (part = new Part()));
    part.pieces.push(piece);
    part.positions.push(at);
  });
  return parts;
}

/** The reply to a transaction whose watched key has changed. It is compared by identity. */
export const WATCH_FAILED: Uint8Array = encode((reply) => reply.nullArray());
