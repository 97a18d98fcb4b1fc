/**
 * The reasons why a connection stops parsing requests. Soon afterwards it also stops reading its socket, and
 * TCP makes the client wait. So the constants below limit what one client can make the node hold;
 * `client-memory.ts` limits all clients together.
 */
import { heapBytes } from '../../memory/heap.ts';
import type { ReplicaRequest } from '../commands/context.ts';
import { CLIENT_REPLY_BYTES } from '../engine/request-group.ts';
import type { RespWriter } from '../resp/writer.ts';
import type { ShardCounts } from '../shards/proxy/replica-counts.ts';

/** Pending requests of one connection. At this number, all get their replies before more are parsed. */
export const PENDING_REQUESTS_MAX = 8_192;
/** The same limit for the memory of those requests. */
export const PIPELINE_BYTES_MAX: number = Math.min(8 * 1024 * 1024, heapBytes() / 48);
/** Bytes that may arrive while parsing is stalled. Beyond this, the socket is no longer read. */
export const UNPARSED_BYTES_MAX: number = 128 * 1024;

export const NOTHING = (): void => {};

/** A WAIT in progress. Times are in milliseconds of the port's clock. */
export interface ReplicaWait extends ReplicaRequest {
  /** An entry of this node that includes the connection's writes; null until a follower has applied them. */
  index: number | null;
  /** How many nodes besides the leader are known to have the writes. */
  have: number;
  /** Null unless the connection has written to other shards. */
  readonly shards: ShardCounts | null;
  readonly startedAt: number;
  /** When a follower asks the leader next; `Infinity` while it awaits the response. */
  askAt: number;
}

export class BackPressure {
  readonly #writer: RespWriter;
  #held: (() => void) | null = null;
  #replicaWait: ReplicaWait | null = null;
  #postponed: readonly string[] | null = null;
  #draining = false;
  #awaitsMemory = false;
  #awaitsReservation = false;
  #hasUnreportedSubscriptions = false;
  #awaitedReports = 0;

  constructor(writer: RespWriter) {
    this.#writer = writer;
  }

  /** Whether replies must be sent before more requests run. */
  get congested(): boolean {
    return (
      this.#draining ||
      this.#awaitsMemory ||
      this.#awaitsReservation ||
      this.awaitsReport ||
      this.#writer.length > CLIENT_REPLY_BYTES
    );
  }

  /** Whether a request that has started must complete before the next one is parsed. */
  get awaitsCompletion(): boolean {
    return this.#held !== null || this.#replicaWait !== null;
  }

  /** Whether a started request must complete before the next one is parsed, or a request is postponed. */
  get blocked(): boolean {
    return this.awaitsCompletion || this.#postponed !== null;
  }

  /** Whether a command waits to run after the pending requests. */
  get holdsCommand(): boolean {
    return this.#held !== null && this.#held !== NOTHING;
  }

  /** Whether parsing must wait. */
  get stalled(): boolean {
    return this.blocked || this.congested;
  }

  get replicaWait(): ReplicaWait | null {
    return this.#replicaWait;
  }

  /** The request that waits for a pause to end, for the node to catch up, or for its slot. */
  get postponed(): readonly string[] | null {
    return this.#postponed;
  }

  /** Whether the client has yet to receive the bytes that were written to the socket. */
  get draining(): boolean {
    return this.#draining;
  }

  /** Stops parsing until all pending requests have their replies. `run` is called then. */
  hold(run?: () => void): void {
    this.#held = run ?? this.#held ?? NOTHING;
  }

  /** Ends the hold and returns its callback; null if there was no hold. */
  release(): (() => void) | null {
    const run = this.#held;
    this.#held = null;
    return run;
  }

  /** Records the WAIT command in progress. Null ends the wait. */
  awaitReplicas(wait: ReplicaWait | null): void {
    this.#replicaWait = wait;
  }

  /** Records the request that has to wait. Pass null when that request is dispatched again. */
  postpone(args: readonly string[] | null): void {
    this.#postponed = args;
  }

  /** Whether replies and further requests wait until other nodes know of changed subscriptions. */
  get awaitsReport(): boolean {
    return this.#awaitedReports > 0;
  }

  onSubscriptionsChanged(): void {
    this.#hasUnreportedSubscriptions = true;
  }

  /** Returns whether the subscriptions have changed since the last call. */
  takeSubscriptionChange(): boolean {
    const hasChanged = this.#hasUnreportedSubscriptions;
    this.#hasUnreportedSubscriptions = false;
    return hasChanged;
  }

  awaitReport(waits: boolean): void {
    this.#awaitedReports += waits ? 1 : -1;
  }

  awaitDrain(waits: boolean): void {
    this.#draining = waits;
  }

  /** A slow read waits until there is memory for its reply. */
  awaitMemory(waits: boolean): void {
    this.#awaitsMemory = waits;
  }

  /** A leader has withheld a reply, until this node has reserved memory for it. */
  awaitReservation(waits: boolean): void {
    this.#awaitsReservation = waits;
  }
}
