/** The interfaces through which the parts of a connection use the connection and its port. */
import type { Socket } from 'node:net';
import type { ClientLink } from './client-socket.ts';
import type { MemoryHolder } from '../client-memory.ts';
import type { ClientConnection, Command, PortContext } from '../commands/context.ts';
import type { Client, Request } from '../engine/request.ts';
import type { PushQueue } from '../pubsub/push-queue.ts';
import type { RespWriter } from '../resp/writer.ts';
import type { BackPressure } from './back-pressure.ts';
import type { ByUser } from './by-user.ts';
import type { LocalSlices } from './local-slices.ts';
import type { Totals } from './totals.ts';
import type { Transaction } from './transaction.ts';
import type { Outcome } from '../engine/outcome.ts';
import type { LimitReport } from './limit-report.ts';

/** Takes the input of a connection that has become a gateway's link. */
export interface LinkReceiver {
  receive(bytes: Buffer, length: number): void;
}

/** The part of a client port that its connections need. */
export interface ConnectionOwner<C> extends PortContext {
  readonly byUser: ByUser<C>;
  readonly totals: Totals;
  readonly localSlices: Pick<LocalSlices<C>, 'holds' | 'spend'>;
  /** Calls `turn` of the connection at the end of this event-loop turn. */
  touch(connection: C): void;
  /** Checks every few milliseconds whether the connection's WAIT has finished. */
  poll(connection: C): void;
  /** See `routing/replica-count.ts`. */
  readonly countReplicas: (index: number) => Promise<number>;
  /** Whether requests wait for the node to catch up. Some time after startup they are rejected instead. */
  readonly starting: boolean;
  /** Which requests CLIENT PAUSE currently delays. */
  readonly paused: 'all' | 'writes' | null;
  /** Returns the error that tells a client where to send a request for `slot`. */
  redirection(slot: number, connection: C): string;
  /** Returns the error for a cluster, or the shard of the slot, without a known leader. */
  clusterDown(slot?: number): string;
  /** Hands the connection's socket to a new link. Returns the error if that is not possible. */
  openLink(connection: C, socket: Socket, version: string, gatewayId: string): LinkReceiver | string;
  /** Logs a warning about a misbehaving client. */
  warn(connection: C, what: string): void;
}

/** See `Connection`, the only implementation. */
export interface ConnectionCore extends ClientConnection, MemoryHolder, Omit<Client, keyof ClientConnection> {
  readonly port: ConnectionOwner<this>;
  /** Null unless the client is a gateway's. */
  readonly link: ClientLink | null;
  readonly limitReport: LimitReport;
  readonly writer: RespWriter;
  readonly pushes: PushQueue;
  readonly backPressure: BackPressure;
  readonly transaction: Transaction;
  readonly nextDatabase: number;
  readonly hasMoreRequests: boolean;
  readonly monitors: boolean;
  readonly inputEnded: boolean;
  readonly ignoresInput: boolean;
  readonly closed: boolean;
  heldUntil: number;
  /** Acts on the final outcome of the request whose turn it is. */
  applyOutcome(request: Request, outcome: Outcome): void;
  /** Counts the oldest pending request as completed. */
  endPending(): void;
  /** Called when pending requests are completed or handed back. Schedules the connection's turn. */
  onOutcome(): void;
  /** See `RequestParser.countRepeats`. */
  countRepeats(args: readonly string[], max: number): number;
  /** Drops the first of those copies, which has run without being parsed. */
  skipRepeat(command: Command): void;
  disconnect(): void;
  countMemory(): void;
}
