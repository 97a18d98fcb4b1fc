/** How a request ends, on every route: see `Client.complete`. The common outcomes are constants. */
import { ByteReader } from '../../store/base/bytes.ts';
import type { Watch } from '../../store/command.ts';
import type { Wait } from '../../store/context.ts';
import { writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { SHORT_REPLY_BYTES } from '../reply-limit.ts';

/** Only `replied` and `watched` follow a reply. After any other, the client decides what its peer gets. */
export type Outcome =
  | Replied
  /** The result of a `watch` request, whose reply was `+OK`. */
  | { readonly kind: 'watched'; readonly watches: readonly Watch[] }
  | Blocked
  | NotRun
  /** The write may or may not have been applied. */
  | { readonly kind: 'unknown' }
  /** A blocked command can no longer wait on this node. */
  | { readonly kind: 'lost' }
  /** A blocking command was dropped, because its client no longer waits for it. */
  | { readonly kind: 'cancelled' };

/** The reply, which may be an error, was written to `Client.reply`. */
interface Replied {
  readonly kind: 'replied';
  /** Whether it is the cached reply of an earlier attempt of the same request. */
  readonly repeated: boolean;
  /** Its long strings, up to this size, may have been built for it and are not stored. */
  readonly allocatedBytes: number;
}

/**
 * A blocking command ran, and has nothing to return yet. A client that wants to wait submits the command to
 * `BlockedClients` or `LockWaits`, which complete it in their turn.
 */
export interface Blocked {
  readonly kind: 'blocked';
  /** Null if a retry has found a different type than the command waits for. */
  readonly wait: Wait | null;
  /** The versions of the keys. */
  readonly seen: readonly Watch[];
}

/**
 * The request was not run and never will be, so it may be submitted again.
 * - `notLeader`: no leader has accepted it.
 * - `wrongShard`: its slot belongs to another shard, or stays locked.
 * - `backpressure`: the peer has to read its replies first. Only for a client with `flowControl`.
 */
export interface NotRun {
  readonly kind: 'notRun';
  readonly reason: 'notLeader' | 'wrongShard' | 'backpressure';
}

export const REPLIED: Replied = { kind: 'replied', repeated: false, allocatedBytes: 0 };
export const NOT_LEADER: NotRun = { kind: 'notRun', reason: 'notLeader' };
export const WRONG_SHARD: NotRun = { kind: 'notRun', reason: 'wrongShard' };
export const BACKPRESSURE: NotRun = { kind: 'notRun', reason: 'backpressure' };
export const UNKNOWN = { kind: 'unknown' } as const;
export const LOST = { kind: 'lost' } as const;
export const CANCELLED = { kind: 'cancelled' } as const;

export function replied(repeated: boolean, allocatedBytes: number = 0): Outcome {
  return repeated || allocatedBytes > 0 ? { kind: 'replied', repeated, allocatedBytes } : REPLIED;
}

export function replyWithError(reply: ReplyWriter, error: string): Outcome {
  reply.error(error);
  return REPLIED;
}

/** Writes an encoded reply, whose strings are copies that only this client holds. */
export function writeCopiedReply(reply: ReplyWriter, encoded: Uint8Array, repeated: boolean): Outcome {
  writeEncodedReply(new ByteReader(encoded), reply);
  return replied(repeated, encoded.length >= SHORT_REPLY_BYTES ? encoded.length : 0);
}
