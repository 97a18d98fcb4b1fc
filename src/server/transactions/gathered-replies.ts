/**
 * The memory for the replies that one request gathers from several shards. A shard reports only the size of a
 * long reply, so the request can wait for memory, or be rejected, before such replies are fetched.
 */
import type { ClientMemory } from '../client-memory.ts';
import type { Clock } from '../clock.ts';
import type { Client } from '../engine/request.ts';
import { ERRORS, errorText } from '../errors.ts';
import { ReplyReservation } from '../reply-limit.ts';
import { BUFFERED_REPLY_BYTES_MAX, LARGE_RESPONSE_BYTES } from '../routing/leader.ts';

/** The most by which a piece's reply shrinks when it is joined with others: headers, or a summand. */
const PIECE_OVERHEAD_BYTES = 32;

/** `size`: a lower bound of the reply's size. */
export function crossShardReplyTooLong(size: number): string {
  return errorText(ERRORS.crossShardReplyTooLong, { size, bytes: BUFFERED_REPLY_BYTES_MAX });
}

export class GatheredReplies extends ReplyReservation {
  /** The only writes with a limit are prepares, which their manager can abort. */
  override readonly coversWrites: boolean = true;
  /** Whether a reply of the current round is missing because of its size. */
  isExceeded = false;
  /** The sizes of this round's replies, whether or not they were fetched. */
  totalBytes = 0;
  largestBytes = 0;
  readonly #isReservedByClient: boolean;
  readonly #shardBytesMax: number;

  /** `shardBytesMax`: a longer reply of a shard is not fetched without a reservation. */
  constructor(memory: ClientMemory, client: Client, shardBytesMax: number = LARGE_RESPONSE_BYTES) {
    super(memory);
    this.#isReservedByClient = client.flowControl?.replyLimit?.isGranted === true;
    this.#shardBytesMax = shardBytesMax;
  }

  override get isGranted(): boolean {
    return this.#isReservedByClient || super.isGranted;
  }

  override get bytesMax(): number {
    // A limit makes the leader report the size of a reply that it can't forward at all.
    return this.isGranted ? Number.MAX_SAFE_INTEGER : Math.min(super.bytesMax, this.#shardBytesMax);
  }

  /** Call before the shards are asked. */
  beginRound(): void {
    this.isExceeded = false;
    this.totalBytes = this.largestBytes = 0;
  }

  received(bytes: number): void {
    this.#count(bytes);
    this.charge(bytes);
  }

  override withheld(bytes: number): void {
    this.isExceeded = true;
    this.#count(bytes);
  }

  override tooLong(bytes: number): void {
    this.withheld(bytes);
  }

  #count(bytes: number): void {
    this.totalBytes += bytes;
    this.largestBytes = Math.max(this.largestBytes, bytes);
  }

  /** Returns the error if the replies of this round, to `pieces` pieces, are certainly too long to join. */
  rejection(pieces: number): string | null {
    const size = this.totalBytes - PIECE_OVERHEAD_BYTES * pieces;
    const isTooLong = Math.max(size, this.largestBytes) > BUFFERED_REPLY_BYTES_MAX;
    return isTooLong ? crossShardReplyTooLong(Math.max(size, this.largestBytes)) : null;
  }

  /** Keeps the memory until the request is complete, when its client counts the joined reply. */
  releaseSoon(clock: Pick<Clock, 'soon'>): void {
    if (this.holdsMemory) clock.soon(() => this.release());
  }

  /** Waits for memory for all replies of this round, so that the next round can fetch them. */
  override reserve(): Promise<void> {
    return super.reserve(this.totalBytes);
  }
}
