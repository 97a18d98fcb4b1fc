/** Holds a shard's reply that this node processes before it replies to its client. */
import type { ReplyEncoder } from '../../../store/encoding/encoded-reply.ts';
import { MeasuringEncoder, SHORT_REPLY_BYTES } from '../../reply-limit.ts';
import { FORWARDED_REPLY_BYTES_MAX } from '../../routing/leader.ts';
import type { GatheredReplies } from '../../transactions/gathered-replies.ts';

/** What the buffers of one node share. */
export interface ReplyBuffers {
  /** The buffer that was opened last. All replies of a batch are written before any is processed. */
  latest: BufferedReply | null;
}

export class BufferedReply {
  readonly limit: GatheredReplies | undefined;
  readonly #buffers: ReplyBuffers;
  #encoder: ReplyEncoder | null = null;

  constructor(buffers: ReplyBuffers, limit?: GatheredReplies) {
    this.#buffers = buffers;
    this.limit = limit;
  }

  /** Created when the reply arrives, so that its limit allows for the replies that have arrived before. */
  get encoder(): ReplyEncoder {
    if (this.#encoder !== null) return this.#encoder;
    let bytesMax = FORWARDED_REPLY_BYTES_MAX;
    if (this.limit !== undefined) {
      this.#buffers.latest?.close();
      this.#buffers.latest = this;
      bytesMax = Math.min(bytesMax, Math.max(SHORT_REPLY_BYTES, this.limit.bytesMax));
    }
    return (this.#encoder = new MeasuringEncoder(bytesMax));
  }

  /** Reports the complete reply to the limit, once. */
  close(): void {
    if (this.#buffers.latest !== this || this.#encoder === null) return;
    this.#buffers.latest = null;
    const { overflowed, size } = this.#encoder;
    if (overflowed) this.limit?.tooLong(size);
    else this.limit?.received(size);
  }
}
