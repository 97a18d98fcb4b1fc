/**
 * Owns the order of one connection's requests and replies. A request is *buffered* until it is submitted, and
 * then *pending* until it is completed or handed back.
 *
 * - The pending requests are one group (`engine/request-group.ts`), on one route (`routing/router.ts`). Reads
 *   go through the log with the writes around them. Requests for another route wait until none is pending.
 * - Requests that the route hands back are retried, redirected, or buffered until the client has read.
 * - A reply that is known before its turn stays here (`reply-order.ts`).
 * - A command that acts on this node waits until all earlier requests have their replies.
 */
import { keysOf } from '../../store/command.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { type NotRun, type Outcome, writeCopiedReply } from '../engine/outcome.ts';
import {
  type CommandRequest,
  isWrite,
  type ReorderBuffer,
  type Request,
  type RequestGroup,
} from '../engine/request.ts';
import { CLIENT_REPLY_BYTES, Group, type GroupOwner } from '../engine/request-group.ts';
import { LONG_BYTES } from '../resp/writer.ts';
import { isRemote, type Route } from '../routing/router.ts';
import { PIPELINE_BYTES_MAX, PENDING_REQUESTS_MAX } from './back-pressure.ts';
import type { ConnectionCore } from './connection-core.ts';
import { footprintOf, KeyList } from '../../store/slots/footprint.ts';
import { type KnownReply, ReplyOrder } from './reply-order.ts';

/**
 * After backpressure, a group has at most this many times the requests that the last one completed, so that a
 * long pipeline is not submitted again and again.
 */
const GROUP_GROWTH = 4;
const GROUP_LENGTH_MIN = 64;

export interface PipelinedConnection extends ConnectionCore {
  readonly pipeline: Pipeline;
  readonly keyWait: ConnectionCore['keyWait'] & { onReplied(): void };
}

export class Pipeline implements GroupOwner<Request>, ReorderBuffer {
  /** Whether the current replies include one to a write, which the client could not ask for again. */
  hasWritten = false;
  /** The memory of the replies that have arrived before their turn. */
  earlyBytes = 0;
  /**
   * The newest log index at the time of the reply to this connection's last write; null if another node may
   * have proposed it.
   */
  lastWriteIndex: number | null = 0;
  readonly #connection: PipelinedConnection;
  readonly #replies = new ReplyOrder();
  #group: RequestGroup = new Group<Request>(this);
  /** Includes a blocked command, and one that this node runs itself, although the group does not. */
  #pending = 0;
  #route: Route = 'read';
  /** Memory of the requests that were parsed since the pipeline was last idle. */
  #bytes = 0;
  /** Which replies are not sent. `this`: the reply to the current request, which is the only pending one. */
  #muted: 'none' | 'all' | 'next' | 'this' = 'none';
  /** A slow read has waited a long time for memory for its reply. */
  #hasWaited = false;
  /** Requests that are parsed and not yet submitted. */
  #buffered: Request[] = [];
  #hasBufferedWrites = false;
  #groupLengthMax = Infinity;
  /** Requests that were completed since none was pending. */
  #completed = 0;

  constructor(connection: PipelinedConnection) {
    this.#connection = connection;
  }

  /** Whether no request is pending or buffered, so that a reply written now is in order. */
  get idle(): boolean {
    return this.#replies.length === 0;
  }

  /** The number of requests without a reply. */
  get length(): number {
    return this.#replies.length;
  }

  /** How many requests have had to wait for their reply, or still do. */
  get replyCount(): number {
    return this.#replies.total;
  }

  get group(): RequestGroup {
    return this.#group;
  }

  get hasPending(): boolean {
    return this.#pending !== 0;
  }

  get hasBuffered(): boolean {
    return this.#buffered.length > 0;
  }

  /** The route of the pending requests, or of the last ones. */
  get route(): Route {
    return this.#route;
  }

  /** The writer for the next reply, which follows the pushes so far. */
  get reply(): ReplyWriter {
    if (this.#group.isCut) this.#group.rejectOvertaken();
    const connection = this.#connection;
    // MONITOR gets a command before it has run, but must show the client's own after its reply.
    if (connection.pushes.hasReady && !connection.monitors) connection.pushes.write();
    return this.isMuted ? connection.limitReport.mutedReply : connection.writer;
  }

  /** Returns the memory of the parsed requests. The count restarts when all of them are complete. */
  updateBytes(): number {
    if (this.idle && !this.#connection.backPressure.blocked) this.#bytes = 0;
    return this.#bytes;
  }

  // --- CLIENT REPLY ----------------------------------------------------------------------------------------

  /** False after `CLIENT REPLY OFF`, unless a command is waiting that may turn the replies on again. */
  get expectsReplies(): boolean {
    return this.#muted !== 'all' || this.#connection.backPressure.holdsCommand;
  }

  get muted(): 'none' | 'all' | 'next' | 'this' {
    return this.#muted;
  }

  get isMuted(): boolean {
    return this.#muted === 'all' || this.#muted === 'this';
  }

  mute(which: 'none' | 'all' | 'next'): void {
    // CLIENT REPLY SKIP has no effect while all replies are already turned off.
    if (which !== 'next' || this.#muted !== 'all') this.#muted = which;
  }

  /** Ends `CLIENT REPLY OFF`. */
  resetMute(): void {
    if (this.#muted === 'all') this.#muted = 'none';
  }

  /** Ends `CLIENT REPLY SKIP` if the request that it applies to is complete. */
  endMute(): void {
    if (this.#muted === 'this' && this.idle && !this.#connection.backPressure.blocked) this.#muted = 'none';
  }

  // --- New requests ----------------------------------------------------------------------------------------

  /** Called before a request is dispatched. `bytes`: its memory, unless that was counted before. */
  beginRequest(bytes: number): void {
    this.#bytes += bytes;
    if (this.hasWritten && this.idle && this.#connection.writer.length === 0) this.hasWritten = false;
    if (this.#muted === 'next') this.#muted = 'this';
  }

  /** Called after the dispatch. Stops parsing if the pipeline is full, or this reply is to be skipped. */
  endRequest(): void {
    this.endMute();
    const isFull = this.length >= PENDING_REQUESTS_MAX || this.#bytes > PIPELINE_BYTES_MAX;
    if ((isFull || this.#muted === 'this') && !this.idle) this.#connection.backPressure.hold();
  }

  /** `write`: whether the request goes through the log. */
  add(request: Request, write: boolean): void {
    this.#connection.link?.identify(request);
    this.#replies.add();
    // A push to an empty array would allocate room for 17.
    if (this.#buffered.length === 0) this.#buffered = [request];
    else this.#buffered.push(request);
    if (write || (this.#connection.link !== null && isWrite(request)))
      this.#hasBufferedWrites = this.hasWritten = true;
  }

  /** Writes a reply that is already known: immediately, or after the replies to earlier requests. */
  respond(write: KnownReply): void {
    if (this.idle) write(this.reply);
    else this.#replies.set(this.#replies.add(), write);
  }

  respondWithError(text: string): void {
    this.respond((reply) => {
      reply.error(text);
      this.#connection.limitReport.endReply();
    });
  }

  /**
   * Stops parsing until the caller has written a reply and called `endPending`. The pipeline must be idle.
   */
  expectReply(then?: () => void): void {
    this.#replies.add();
    this.#pending = 1;
    this.#route = 'read';
    this.#connection.backPressure.hold(then);
  }

  /** Calls `run` when all earlier requests have their replies. */
  whenIdle(run: () => void): void {
    if (this.idle) return run();
    this.#connection.backPressure.hold(run);
  }

  /** If the pipeline is idle, lets parsing continue, and runs the callback that was waiting for that. */
  resume(): void {
    const run = this.idle ? this.#connection.backPressure.release() : null;
    if (run === null) return;
    run();
    this.endMute();
  }

  // --- Submission ------------------------------------------------------------------------------------------

  /**
   * Submits the buffered requests on one route. They stay buffered if pending requests have another route.
   */
  submit(): void {
    const { length } = this.#buffered;
    const connection = this.#connection;
    connection.link?.onSubmit();
    if (length === 0 || connection.backPressure.congested) return;
    if (this.#pending > 0 && (!this.#group.isOpen || this.#groupLengthMax !== Infinity)) return;
    const isSplit = length > this.#groupLengthMax;
    if (!isSplit) this.#groupLengthMax = Infinity;
    const requests = isSplit ? this.#buffered.slice(0, this.#groupLengthMax) : this.#buffered;
    const writes = this.#hasBufferedWrites && (!isSplit || requests.some(isWrite));
    const route = connection.port.router.route(requests, writes, connection);
    if (this.#pending === 0) this.#route = route;
    else if (route !== this.#route && (route !== 'read' || this.#route !== 'log')) return;
    this.#buffered = isSplit ? this.#buffered.slice(requests.length) : [];
    this.#hasBufferedWrites &&= isSplit && this.#buffered.some(isWrite);
    this.#send(requests);
  }

  #send(requests: Request[]): void {
    const { port } = this.#connection;
    this.#pending += requests.length;
    port.router.submitGroup(this.#route, this.#group.add(requests), this.#connection);
  }

  // --- Completed requests, and those that are handed back --------------------------------------------------

  /** Call when the first pending request has its reply. */
  countCompleted(): void {
    this.#replies.advance();
    this.#endPending();
  }

  get takesEarlyReplies(): boolean {
    return this.earlyBytes <= CLIENT_REPLY_BYTES && !this.#connection.port.memory.crowded;
  }

  pendingPositions(count: number): number[] {
    return this.#replies.unknownPositions(count);
  }

  completeAt(position: number, request: Request, outcome: Outcome, encoded: Uint8Array): void {
    const connection = this.#connection;
    this.earlyBytes += encoded.length;
    this.#replies.set(position, (reply) => {
      this.earlyBytes -= encoded.length;
      connection.applyOutcome(
        request,
        outcome.kind === 'replied' ? writeCopiedReply(reply, encoded, false) : outcome,
      );
    });
    this.#endPending();
    connection.port.memory.count(connection);
    connection.onOutcome();
  }

  #endPending(): void {
    this.#completed++;
    this.#writeKnownReplies();
    if (--this.#pending === 0) this.#endGroup();
  }

  #writeKnownReplies(): void {
    for (let write = this.#replies.takeKnown(); write !== undefined; write = this.#replies.takeKnown())
      write(this.reply);
  }

  #endGroup(): void {
    const { port, keyWait, transaction } = this.#connection;
    if (this.#buffered.length === 0) transaction.requestedWatchBytes = 0;
    if (this.#groupLengthMax !== Infinity)
      this.#groupLengthMax = Math.max(GROUP_LENGTH_MIN, GROUP_GROWTH * this.#completed);
    this.#completed = 0;
    keyWait.onReplied();
    if (this.#route === 'log') this.lastWriteIndex = port.engine.lastProposedIndex;
    else if (isRemote(this.#route)) {
      this.lastWriteIndex = null;
      // The route may not have seen yet that its group has ended.
      this.#group = new Group<Request>(this);
    }
  }

  handBack(requests: Request[], { reason }: NotRun): void {
    const { port } = this.#connection;
    this.#pending -= requests.length;
    const rest = reason === 'backpressure' ? requests : this.#rejectMisrouted(requests, reason);
    if (rest.length > 0 && reason !== 'backpressure' && (this.#connection.proxy || reason === 'notLeader')) {
      this.#route = port.router.fallback;
      this.#group = new Group<Request>(this);
      this.#send(rest);
    } else {
      this.#buffered = rest.concat(this.#buffered);
      this.#hasBufferedWrites ||= rest.some(isWrite);
      if (rest.length > 0) this.#groupLengthMax = GROUP_LENGTH_MIN;
      this.#endGroup();
    }
    this.#connection.onOutcome();
  }

  /** Redirects or rejects the requests that this node does not retry, and returns the others. */
  #rejectMisrouted(requests: Request[], reason: NotRun['reason']): Request[] {
    const {
      proxy,
      port: { router },
    } = this.#connection;
    const isFinal = isRemote(this.#route);
    if (proxy && !isFinal) return requests;
    const rest: Request[] = [];
    this.pendingPositions(requests.length).forEach((position, at) => {
      const request = requests[at] as Request;
      const slot = redirectSlotOf(request);
      // Without a key there is nothing to redirect by, and later requests follow such a one to the leader.
      const isRedirected =
        slot !== undefined &&
        (reason === 'notLeader' ? rest.length === 0 : at === 0 || router.isForeign(slot, this.#connection));
      if (isFinal || isRedirected || request.kind === 'text')
        this.#replies.set(position, this.replyIfNotRun(request));
      else rest.push(request);
    });
    this.#writeKnownReplies();
    return rest;
  }

  /** Returns the reply to a pending request that has not run, and that this node does not retry. */
  replyIfNotRun(request: Request): KnownReply {
    if (request.kind === 'text') return request.write;
    const { port, proxy, link } = this.#connection;
    // The gateway waits for a leader of this shard. This node has already waited for that of another.
    if (
      link !== null &&
      !port.engine.leading &&
      (this.#route !== 'shard' || port.engine.leaderAddress() === null)
    )
      return () => this.#connection.disconnect();
    const slot = redirectSlotOf(request);
    const isRedirected = slot !== undefined && !proxy && !isRemote(this.#route);
    const error = isRedirected ? port.redirection(slot, this.#connection) : port.clusterDown(slot);
    return (reply) => reply.error(error);
  }

  /** Whether this client or all clients have too many unsent replies. */
  mustDefer(request: Request): boolean {
    const { port, backPressure, writer } = this.#connection;
    if (writer.length > CLIENT_REPLY_BYTES) return true;
    if (request.kind === 'text') return false;
    const isFast = request.kind === 'command' && request.command.fast === true;
    if (isFast && (port.memory.isWithinLimit || !this.#readsLongString(request))) return false;
    const hasMemory = port.memory.admits(this.#connection, this.#hasWaited);
    backPressure.awaitMemory(!hasMemory);
    if (hasMemory) this.#hasWaited = false;
    return !hasMemory;
  }

  /** Even a fast command copies a string for each client, if the store keeps it outside of the heap. */
  #readsLongString({ command, args, database }: CommandRequest): boolean {
    const { store } = this.#connection.port.engine;
    const isLong = (key: string): boolean => (store.stored(key, database)?.bytes ?? 0) >= LONG_BYTES;
    return command.group === 'string' && keysOf(command, args).some(isLong);
  }

  /** See `MemoryHolder.retryRead`. */
  retryRead(waited: boolean): void {
    this.#connection.backPressure.awaitMemory(false);
    this.#hasWaited ||= waited;
  }
}

function redirectSlotOf(request: Request): number | undefined {
  const key = footprintOf(request, new KeyList()).redirectKey;
  return key === undefined ? undefined : keySlot(key);
}
