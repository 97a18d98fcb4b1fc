/** What a connection needs of its socket, and of the link that replaces it for a gateway's client. */
import type { Wait } from '../../store/context.ts';
import type { Space } from '../pubsub/subscriptions.ts';
import type { Login } from '../access/login-queue.ts';
import type { Command } from '../commands/context.ts';
import type { CommandRequest, Request } from '../engine/request.ts';
import type { Output } from '../sockets/output.ts';

/** The members of `net.Socket` that a connection uses. */
export interface ClientSocket {
  readonly writableHighWaterMark: number;
  readonly writableFinished: boolean;
  on(event: 'end' | 'drain' | 'close' | 'error', listener: () => void): unknown;
  pause(): unknown;
  resume(): unknown;
  end(onEnded: () => void): unknown;
  destroy(): unknown;
  destroySoon(): void;
}

export type ClientOutput = Pick<Output, 'unsent' | 'direct' | 'put' | 'write'>;

/** See `links/linked-client.ts`, the only implementation. */
export interface ClientLink {
  readonly socket: ClientSocket & ClientOutput & { handBack(): void };
  readonly remoteAddress: string;
  /** The gateway's address, which it cannot choose, unlike that of its client. */
  readonly localAddress: string;
  readonly secure: boolean;
  /** Whether the client may already have been resumed elsewhere, so that none of its writes may run here. */
  readonly isFenced: boolean;
  /** Returns the request to dispatch, if any. `unparsedBytes`: the input that follows it. */
  onParsed(args: readonly string[], unparsedBytes: number): readonly string[] | null;
  postpones(command: Command, args: readonly string[]): boolean;
  /** Call when the request is no longer postponed. Returns the error if it must not run. */
  onStart(command: Command, args: readonly string[]): string | null;
  onDispatched(): void;
  /** Gives the request an idempotency id if it needs one. */
  identify(request: Request): void;
  onSubmit(): void;
  /** Returns what remains of the wait. */
  onBlocked(request: CommandRequest, wait: Wait): Wait;
  onLogin(login: Login | null): void;
  onSubscription(space: Space, name: string, isSubscribed: boolean): void;
  /** Returns the text to send instead. */
  onError(text: string): string;
  /** Call at the end of a turn. `isBetweenReplies`: whether all output so far is complete, and sent. */
  report(isBetweenReplies: boolean): void;
}
