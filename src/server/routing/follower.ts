/**
 * Forwards requests from a follower to the leader, for clients that can't follow redirects.
 *
 * ```
 *   clients ─submit─▶ waiting ────one RPC at a time─────▶ leader ──▶ outcomes ──▶ clients
 *                        ▲                                               │
 *                        └────── requests certainly not run ◀────────────┘
 * ```
 *
 * One RPC is in flight at a time, and requests that arrive meanwhile are batched for the next one: the higher
 * the load, the more requests share a round trip. RPCs are sent in the order of their requests, and each
 * completes before the next one is sent, so the requests of each client run in order.
 * Clients with requests that may be slow get separate RPCs: see `slow-requests.ts`.
 *
 * When the leader changes, requests that were not sent yet wait for the next leader. Requests that were sent
 * but got no response may have run, so writes are reported as having an unknown outcome. Reads, and requests
 * that certainly did not run, are retried, unless a later request of the same client did run. In that case
 * they are rejected, and the client has to retry them.
 *
 * Writes whose clients have given up are not sent (`abandonment/client-wait.ts`), and those that are sent
 * have a deadline (`deadlines.ts`).
 *
 * A request for another shard is rejected immediately, and so are all later requests of its client.
 *
 * A large response is cut short: the remaining reads are returned to their connections, which resubmit them
 * as the peers read the replies.
 *
 * A blocked client waits here, not on the leader: this node sees changes as it applies the log, and then
 * retries the command.
 */
import type { NodeId } from '../../raft/types.ts';
import type { Wait } from '../../store/context.ts';
import { ByteReader } from '../../store/base/bytes.ts';
import { writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import { FORMAT_OF } from '../../store/entry-format.ts';
import { noReply } from '../../store/reply.ts';
import type { Interruptions } from '../abandonment/interruptions.ts';
import { type Clock, coalesced } from '../clock.ts';
import { exceedsPendingBytes } from '../engine/admission.ts';
import { BATCH_BYTES_MAX } from '../engine/batching/batch.ts';
import { type Engine, LEADER_WAIT_MS } from '../engine/engine.ts';
import {
  BACKPRESSURE,
  NOT_LEADER,
  type Outcome,
  REPLIED,
  replyWithError,
  UNKNOWN,
  writeCopiedReply,
  WRONG_SHARD,
} from '../engine/outcome.ts';
import {
  type Client,
  dropIfCancelled,
  isAbandonedWrite,
  isBlocking,
  isRetry,
  isWrite,
  permitted,
  rejectedWith,
  type Request,
  sizeOf,
  slowCallsOf,
  unknownToLeader,
  unlessAbandoned,
} from '../engine/request.ts';
import { busy, replyTooLong, versionError } from '../errors.ts';
import { RpcError } from '../../transport/rpc.ts';
import {
  decodeOutcomes,
  encodeRequests,
  leaderChecksPermissions,
  type ForwardedOutcome,
  type ForwardableRequest,
} from './codec.ts';
import { type Deadlines, ExpiredRpcError, type SendRpc } from './deadlines.ts';
import { FORWARDED_REPLY_BYTES_MAX, LARGE_RESPONSE_BYTES } from './leader.ts';
import { type LocalEngine, routeInternal } from './router.ts';
import { type QueuedRequest, RPC_REQUESTS_MAX, SlowRequests, type SlowRpc } from './slow-requests.ts';

/** Delay before looking for a leader again, or checking that the target of the RPC is still the leader. */
const CHECK_MS = 50;
/**
 * How long to keep waiting for a deposed leader's response: it is the first to know the outcome of its last
 * entries.
 */
const REPLACED_MS = 1_000;
/** RPC timeout. Without a quorum the leader itself gives up within two election timeouts. */
const RPC_TIMEOUT_MS = 30_000;
/**
 * Maximum number of one client's reads that precede a write of the same client in an RPC. The leader can't
 * postpone these reads.
 */
const READS_BEFORE_WRITE_MAX = 8;

/** An RPC in flight. Times are in ms of the monotonic clock. */
interface InFlightRpc {
  readonly leader: NodeId;
  readonly at: number;
  readonly requests: readonly Request[];
  readonly controller: AbortController;
  /** When the target node stopped being the known leader; `null` while it still is. */
  replacedAt: number | null;
  isWithdrawn: boolean;
}

export interface ForwarderOptions {
  readonly self: NodeId;
  readonly engine: LocalEngine & {
    readonly store: Pick<Engine['store'], 'format' | 'appliedIndex'>;
    readonly versionRises?: boolean;
    leaderAddress(): { readonly id: NodeId } | null;
  };
  readonly clock: Clock;
  readonly ask: SendRpc;
  /** Sends the RPCs that have writes. Shared by all forwarders to one shard. */
  readonly deadlines?: Deadlines;
  readonly interruptions?: Interruptions | undefined;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  /** In order of arrival. */
  #waiting: QueuedRequest[] = [];
  readonly #slow = new SlowRequests();
  readonly #inFlight = new Set<InFlightRpc>();
  /** The requests of the ordinary RPC, while one is in flight. */
  #sent: readonly QueuedRequest[] | null = null;
  #lastLeader: NodeId | null = null;
  #pendingBytes = 0;
  readonly #flushSoon: () => void;
  /**
   * Schedules a check: looks for a leader again, or verifies that the target of the RPC is still the leader.
   */
  readonly #checkLater: () => void;
  #stopped = false;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#flushSoon = coalesced(options.clock, this.#flush);
    this.#checkLater = coalesced(options.clock, () => this.#check(), CHECK_MS);
  }

  /** Bytes of the requests that have no reply yet. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Returns a forwarder to the same leader, whose requests do not queue after those of this one. */
  fork(): Forwarder {
    return new Forwarder(this.#options);
  }

  /** Queues a request. The reply comes later, never within this call. */
  submit(request: Request): void {
    const size = sizeOf(request);
    const held = this.#pendingBytes;
    const isSlow = slowCallsOf(request) > 0;
    const overtakes = !isSlow && !this.#slow.isEmpty && !this.#slow.has(request.client);
    const full = exceedsPendingBytes(held, size, overtakes) && request.kind !== 'text' && !isRetry(request);
    const { store, versionRises = false } = this.#options.engine;
    const rejection = full ? busy(held) : versionError(unknownToLeader(request, store.format), versionRises);
    const taken = rejection === null ? request : rejectedWith(rejection, request);
    const bytes = rejection === null ? size : sizeOf(taken);
    this.#pendingBytes += bytes;
    this.#waiting.push({ request: taken, bytes, until: this.#options.clock.monotonic() + LEADER_WAIT_MS });
    if (this.#sent === null || isSlow) this.#flushSoon();
  }

  /** Completes all requests now. Queued requests are rejected; the outcome of writes in flight is unknown. */
  stop(): void {
    this.#stopped = true;
    for (const { controller } of this.#inFlight) controller.abort();
    this.#reject([...this.#slow.takeAll(), ...this.#waiting.splice(0)]);
  }

  /** Sends the waiting requests to the leader, which may be this node. */
  readonly #flush = (): void => {
    if (this.#waiting.length === 0 && this.#slow.isEmpty) return;
    const { engine, self, clock, interruptions } = this.#options;
    // Until the sockets are drained, it is unknown which clients have gone.
    if (interruptions?.defers(this.#flush) === true) return;
    const leader = engine.leaderAddress()?.id ?? null;
    const isLocal = routeInternal(engine, true) === 'log';
    if (!this.#stopped && !isLocal && leader !== null && leader !== self) return this.#send(leader);
    if (this.#inFlight.size > 0) return;
    this.#waiting = this.#slow.takeAll().concat(this.#waiting);
    if (this.#stopped) this.#reject(this.#waiting.splice(0));
    else if (isLocal) this.#submitLocally();
    else {
      const now = clock.monotonic();
      const expired = this.#waiting.findIndex(({ until }) => until > now);
      this.#reject(this.#waiting.splice(0, expired === -1 ? Infinity : expired));
      this.#checkLater();
    }
  };

  /**
   * Submits the queued requests to the local engine, because this node is now the leader. Reads also go
   * through the log, so that all requests stay in order.
   */
  #submitLocally(): void {
    for (const { request, bytes } of this.#waiting.splice(0)) {
      this.#pendingBytes -= bytes;
      this.#options.engine.submit('log', request);
    }
  }

  /** Starts the RPCs that may be sent now. */
  #send(leader: NodeId): void {
    const slow = this.#slow;
    if (leader !== this.#lastLeader) slow.leaderChanged();
    this.#lastLeader = leader;
    this.#waiting = slow.claim(this.#waiting, this.#sent ?? []);
    if (this.#sent === null && this.#waiting.length > 0)
      void this.#forward(leader, (this.#sent = this.#nextBatch()), null);
    const rpc = slow.nextRpc(this.#options.clock.monotonic());
    if (rpc === null) return;
    const { now, later } = splitBatch(rpc.requests);
    slow.putBack(later);
    void this.#forward(leader, this.#started(now), rpc);
  }

  /** Dequeues as many requests as fit in one RPC, and at least one. */
  #nextBatch(): readonly QueuedRequest[] {
    let bytes = 0;
    const end = this.#waiting.findIndex(
      (waiting, at) => (bytes += waiting.bytes) > BATCH_BYTES_MAX && at > 0,
    );
    const first = this.#waiting.splice(0, Math.min(end === -1 ? Infinity : end, RPC_REQUESTS_MAX));
    const { now, later } = splitBatch(first);
    if (later.length > 0) this.#waiting = later.concat(this.#waiting);
    return this.#started(now);
  }

  /** Returns the requests as they are sent. */
  #started(batch: readonly QueuedRequest[]): readonly QueuedRequest[] {
    const started = readsLast(batch.filter((waiting) => this.#starts(waiting)).map(withoutAbandonedWrite));
    if (leaderChecksPermissions(this.#options.engine.store.format)) return started;
    return started.map((waiting) => ({ ...waiting, request: permitted(waiting.request) }));
  }

  /** Returns false, and drops the request, if it is a retry for a client that is no longer blocked. */
  #starts({ request, bytes }: QueuedRequest): boolean {
    if (!dropIfCancelled(request)) return true;
    this.#pendingBytes -= bytes;
    return false;
  }

  /** `slowRpc`: null for the ordinary RPC. */
  async #forward(leader: NodeId, batch: readonly QueuedRequest[], slowRpc: SlowRpc | null): Promise<void> {
    const { clock, engine } = this.#options;
    const forwarded = batch.flatMap(({ request }) => (request.kind === 'text' ? [] : [request]));
    const controller = new AbortController();
    const rpc: InFlightRpc = {
      leader,
      at: clock.monotonic(),
      requests: forwarded,
      controller,
      replacedAt: null,
      isWithdrawn: false,
    };
    this.#inFlight.add(rpc);
    this.#checkLater();
    const { format, appliedIndex } = engine.store;
    const hasDeadline = format >= FORMAT_OF.forwardingDeadlines && forwarded.some(isWrite);
    const ask = (hasDeadline ? this.#options.deadlines?.send : null) ?? this.#options.ask;
    let hasExpired = false;
    const outcomes =
      forwarded.length === 0
        ? []
        : await ask(leader, encodeRequests(forwarded, format, appliedIndex), controller.signal)
            .then((response) => outcomesOf(forwarded, response))
            .catch((error: unknown) => {
              hasExpired = error instanceof ExpiredRpcError;
              return outcomesWithoutResponse(forwarded, error);
            });
    this.#inFlight.delete(rpc);
    const now = clock.monotonic();
    // The other clients have waited for their turn, not for a leader.
    if (rpc.isWithdrawn) for (const waiting of batch) waiting.until = now + LEADER_WAIT_MS;
    if (outcomes.some(hasRun)) this.#slow.responded(now - rpc.at);
    if (slowRpc === null) this.#sent = null;
    else
      this.#waiting = this.#slow.ended(slowRpc, slowCallsRun(forwarded, outcomes), now).concat(this.#waiting);
    const isLong = reportSizes(forwarded, outcomes) || bytesOf(outcomes) > LARGE_RESPONSE_BYTES;
    const moved = new Set(
      forwarded.filter((_, at) => outcomes[at] === WRONG_SHARD).map(({ client }) => client),
    );
    const again = hasExpired ? batch : this.#settle(batch, outcomes, isLong, moved);
    this.#waiting.unshift(...again);
    if (moved.size > 0) {
      const behind = this.#waiting.filter(({ request }) => moved.has(request.client));
      this.#waiting = this.#waiting.filter(({ request }) => !moved.has(request.client));
      this.#reject(behind);
    }
    if (again.length > 0 && !hasExpired && !isLong && moved.size === 0) this.#checkLater();
    else this.#flushSoon();
  }

  /**
   * Replies to the requests that have an outcome, and returns those to retry. `isLong`: the response was
   * large, so clients take their retries back where they can. `moved`: clients with a request for another
   * shard.
   */
  #settle(
    batch: readonly QueuedRequest[],
    outcomes: readonly ForwardedOutcome[],
    isLong: boolean,
    moved: ReadonlySet<Client>,
  ): QueuedRequest[] {
    const results = alignOutcomes(batch, outcomes);
    const lastRun = new Map<Client, number>();
    results.forEach((outcome, at) => {
      const client = batch[at]?.request.client;
      if (client !== undefined && outcome !== null && outcome.kind !== 'notRun') lastRun.set(client, at);
    });
    const now = this.#options.clock.monotonic();
    const again: QueuedRequest[] = [];
    const held = new Set<Client>();
    const served = new Set<Client>();
    batch.forEach((waiting, at) => {
      const { request } = waiting;
      const { client } = request;
      const outcome = results[at] ?? null;
      const behindAll = outcome?.kind === 'notRun' && at > (lastRun.get(client) ?? -1);
      if (behindAll && (isLong || waiting.until > now) && !moved.has(client)) held.add(client);
      if (held.has(client)) {
        again.push(waiting);
        return;
      }
      this.#pendingBytes -= waiting.bytes;
      served.add(client);
      client.complete(request, deliver(request, outcome ?? NOT_LEADER));
    });
    if (!isLong) held.clear();
    if (this.#waiting.length > 0)
      for (const client of served) if (client.flowControl?.isCongested(null) === true) held.add(client);
    return held.size > 0 ? this.#giveBack(again, held) : again;
  }

  /**
   * Returns the requests of `clients` in `again` and in the queue to those that have flow control. The result
   * is the rest of `again`.
   */
  #giveBack(again: readonly QueuedRequest[], clients: ReadonlySet<Client>): QueuedRequest[] {
    const takes = ({ request }: QueuedRequest): boolean =>
      clients.has(request.client) && request.client.flowControl !== null && !isBlocking(request);
    const back = [...again, ...this.#waiting].filter(takes);
    this.#waiting = this.#waiting.filter((waiting) => !takes(waiting));
    for (const { request, bytes } of back) {
      this.#pendingBytes -= bytes;
      request.client.complete(request, BACKPRESSURE);
    }
    return again.filter((waiting) => !takes(waiting));
  }

  #reject(waiting: readonly QueuedRequest[]): void {
    for (const { request, bytes } of waiting) {
      this.#pendingBytes -= bytes;
      request.client.complete(request, deliver(request, NOT_LEADER));
    }
  }

  #check(): void {
    const { engine, clock } = this.#options;
    const now = clock.monotonic();
    for (const rpc of this.#inFlight) {
      if (engine.leaderAddress()?.id === rpc.leader) rpc.replacedAt = null;
      else rpc.replacedAt ??= now;
      const replaced = rpc.replacedAt !== null && now - rpc.replacedAt > REPLACED_MS;
      if (replaced || now - rpc.at > RPC_TIMEOUT_MS) rpc.controller.abort();
      else if (!rpc.isWithdrawn && rpc.requests.some((request) => isAbandonedWrite(request, 'forward'))) {
        rpc.isWithdrawn = true;
        this.#options.deadlines?.withdraw(rpc.leader, rpc.controller.signal);
      }
      this.#checkLater();
    }
    this.#flush();
  }
}

function withoutAbandonedWrite(waiting: QueuedRequest): QueuedRequest {
  const request = unlessAbandoned(waiting.request, 'forward');
  return request === waiting.request ? waiting : { ...waiting, request };
}

/**
 * Splits requests into those for this RPC and those for `later`. If a write follows too many reads of its
 * client, that write and all later requests of the client are left for later.
 */
function splitBatch(requests: readonly QueuedRequest[]): {
  readonly now: QueuedRequest[];
  readonly later: QueuedRequest[];
} {
  const reads = new Map<Client, number>();
  const [now, later]: [QueuedRequest[], QueuedRequest[]] = [[], []];
  for (const waiting of requests) {
    const { request } = waiting;
    const before = reads.get(request.client) ?? 0;
    const waits = before === Infinity || (before >= READS_BEFORE_WRITE_MAX && isWrite(request));
    if (waits) reads.set(request.client, Infinity);
    else if (!isWrite(request)) reads.set(request.client, before + 1);
    (waits ? later : now).push(waiting);
  }
  return { now, later };
}

/**
 * Moves reads that follow all writes of their client to the end, where the leader may postpone them to the
 * next RPC. Only the order of each client's requests matters.
 */
function readsLast(batch: readonly QueuedRequest[]): readonly QueuedRequest[] {
  const lastWrites = new Map<Client, number>();
  batch.forEach(({ request }, at) => {
    if (isWrite(request)) lastWrites.set(request.client, at);
  });
  if (lastWrites.size === 0) return batch;
  const isBehind = ({ request }: QueuedRequest, at: number): boolean =>
    at > (lastWrites.get(request.client) ?? -1);
  return [
    ...batch.filter((waiting, at) => !isBehind(waiting, at)),
    ...batch.filter((waiting, at) => isBehind(waiting, at)),
  ];
}

function hasRun({ kind }: ForwardedOutcome): boolean {
  return kind !== 'notRun' && kind !== 'unknown';
}

function slowCallsRun(requests: readonly Request[], outcomes: readonly ForwardedOutcome[]): number {
  return outcomes.reduce(
    (sum, outcome, at) => sum + (hasRun(outcome) ? slowCallsOf(requests[at] as Request) : 0),
    0,
  );
}

/** Tells clients the sizes of replies that exceeded their limits. Returns whether a read was postponed. */
function reportSizes(requests: readonly Request[], outcomes: readonly ForwardedOutcome[]): boolean {
  let isPostponed = false;
  outcomes.forEach((outcome, at) => {
    if (outcome.kind === 'tooLong' && outcome.bytes !== undefined)
      requests[at]?.client.flowControl?.replyLimit?.tooLong(outcome.bytes);
    if (outcome.kind !== 'notRun' || outcome.withheldBytes === undefined) return;
    isPostponed = true;
    if (outcome.withheldBytes > 0)
      requests[at]?.client.flowControl?.replyLimit?.withheld(outcome.withheldBytes);
  });
  return isPostponed;
}

function bytesOf(outcomes: readonly ForwardedOutcome[]): number {
  return outcomes.reduce((sum, outcome) => sum + (outcome.kind === 'reply' ? outcome.reply.length : 0), 0);
}

/** Throws if the response can't be decoded or does not match the requests. */
function outcomesOf(requests: readonly ForwardableRequest[], response: Uint8Array): ForwardedOutcome[] {
  const outcomes = decodeOutcomes(response);
  // Validates all replies before the first is written to a client, because a partly written reply can't be
  // undone.
  for (const outcome of outcomes)
    if (outcome.kind === 'reply') writeEncodedReply(new ByteReader(outcome.reply), noReply);
  if (outcomes.length !== requests.length)
    throw new Error(`got ${outcomes.length} outcomes for ${requests.length} forwarded requests`);
  requests.forEach((request, at) => {
    const outcome = outcomes[at];
    if (outcome?.kind === 'blocked' && !couldWait(request, outcome.wait))
      throw new Error(`unexpected blocked outcome for a forwarded ${request.kind}`);
  });
  return outcomes;
}

/**
 * Whether "blocked" is a valid outcome for the request. Only a client that was already blocked may get
 * `null`, meaning still blocked.
 */
function couldWait(request: ForwardableRequest, wait: Wait | null): boolean {
  const waits = request.kind === 'command' ? request.waits : undefined;
  return waits !== undefined && (waits.again || wait !== null);
}

/**
 * Returns the outcomes for an RPC that got no response. Reads can be retried; writes only if the RPC never
 * arrived.
 */
function outcomesWithoutResponse(
  requests: readonly ForwardableRequest[],
  error: unknown,
): ForwardedOutcome[] {
  const sent = !(error instanceof RpcError) || error.sent;
  return requests.map((request) => (sent && isWrite(request) ? UNKNOWN : NOT_LEADER));
}

/**
 * Returns an outcome for each forwarded request, and `null` for each locally known reply that was queued
 * among them.
 */
function alignOutcomes(
  batch: readonly QueuedRequest[],
  outcomes: readonly ForwardedOutcome[],
): (ForwardedOutcome | null)[] {
  let next = 0;
  return batch.map(({ request }) => (request.kind === 'text' ? null : (outcomes[next++] ?? null)));
}

/** Writes the reply to a request, if it has one, and returns the outcome for its client. */
function deliver(request: Request, outcome: ForwardedOutcome): Outcome {
  const { client } = request;
  if (request.kind === 'text') {
    request.write(client.reply);
    return REPLIED;
  }
  switch (outcome.kind) {
    case 'reply':
      return writeCopiedReply(client.reply, outcome.reply, outcome.repeated);
    case 'tooLong':
      return replyWithError(client.reply, replyTooLong(FORWARDED_REPLY_BYTES_MAX));
    case 'watched':
      client.reply.ok();
      return outcome;
    case 'notRun':
      // A postponed read gets here only if it can't be retried in order.
      return outcome.reason === 'backpressure' ? NOT_LEADER : outcome;
    case 'unknown':
    case 'blocked':
      return outcome;
  }
}
