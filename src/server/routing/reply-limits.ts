/**
 * Limits the replies to one forwarding RPC for each of its clients, so that a client that does not read costs
 * the forwarding node as little as it would cost the leader. See `../reply-limit.ts`.
 */
import type { ByteReader, ByteWriter } from '../../store/base/bytes.ts';
import { type Client, isBlocking, isWrite, type Request } from '../engine/request.ts';

/** What the leader knows of the client of a request. */
export interface ClientLimits {
  /** How many requests earlier in the RPC the same client's previous request is; 0 if there is none. */
  readonly previous: number;
  /** See `ReplyLimit.bytesMax`; 0 if there is no limit. */
  readonly replyBytesMax: number;
}

export function readLimits(reader: ByteReader): ClientLimits {
  return { previous: reader.varint('a position'), replyBytesMax: reader.varint('a limit') };
}

/** Writes the {@link ClientLimits} of an RPC's requests, in their order. */
export class LimitWriter {
  readonly #lastPositions = new Map<Client, number>();
  #client: Client | null = null;
  #position = 0;
  readonly #memoryShare: number;

  /** `memoryShare`: the fraction of the memory for replies that this RPC may use. */
  constructor(memoryShare: number) {
    this.#memoryShare = memoryShare;
  }

  write(writer: ByteWriter, request: Request): void {
    const { client } = request;
    const position = this.#position++;
    if (client === this.#client) writer.varint(1);
    else {
      if (this.#client !== null) this.#lastPositions.set(this.#client, position - 1);
      this.#client = client;
      writer.varint(position - (this.#lastPositions.get(client) ?? position));
    }
    const bytes = Math.floor(this.#memoryShare * replyBytesMaxOf(request));
    writer.varint(bytes === Infinity ? 0 : Math.max(1, bytes));
  }
}

function replyBytesMaxOf(request: Request): number {
  const limit = request.client.flowControl?.replyLimit ?? null;
  if (limit === null || isBlocking(request)) return Infinity;
  return limit.coversWrites || !isWrite(request) ? limit.bytesMax : Infinity;
}
