/**
 * A chunk holds the next items of a migration. The source reads it, and the target applies it through its own
 * log.
 *
 * ```
 * chunk := header  item*       the header is JSON, and each is a string; see `items.ts`
 * ```
 */
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { LeaseTerms } from '../replicated/leases.ts';
import type { Position } from '../slots/state.ts';
import type { WithheldEvent } from '../shard/withheld-events.ts';

/** What the target needs besides the keys for the cutover. Sent when nothing is left to copy. */
export interface Cutover {
  readonly epoch: number;
  /** The time of the source's log. A key that was seen as expired there must stay expired on the target. */
  readonly time: number;
  /** The source's Lamport timestamp, if it is later than `time`: see `transactions/messages.ts`. */
  readonly timestamp?: number;
  /** The databases from which a key was ever removed. */
  readonly databases: readonly number[];
  /** The ids of all sessions if the source has ever evicted one, otherwise null. */
  readonly sessions: readonly number[] | null;
  /** See `ShardState.sessionHorizon`. */
  readonly sessionHorizon?: number | undefined;
  /** The horizon of the source's idempotency keys. From log format 10 on. */
  readonly horizon?: number;
  /** The horizon of the source's `LinkedWrites`, if it has one. */
  readonly senderHorizon?: number;
  /** The leases that the target had not received from the first shard, if any. From log format 8 on. */
  readonly leases?: readonly LeaseTerms[];
}

export interface ChunkHeader {
  readonly attempt: number;
  /** The progress of the copy after this chunk. */
  readonly next: Position;
  /** Upper bound of the key versions in the chunk. */
  readonly writeNumber: number;
  readonly handover: Cutover | null;
  /**
   * Expiry and eviction events that the source has withheld (see `withheld-events.ts`) for the keys whose
   * values end in this chunk. Release 0.4.0 ignores them.
   */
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
