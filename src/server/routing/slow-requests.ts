/**
 * Keeps the forwarded requests that may be slow out of other clients' RPCs, because a response arrives only
 * when the leader has run all requests of its RPC.
 *
 * A client with such a request queues here with all its requests, until its next RPC ends. These RPCs are
 * sent beside the ordinary one. The forwarding node may not have the keys, so it has no estimates: the number
 * of slow calls in an RPC follows the time that earlier ones took.
 */
import { AdaptiveLimit, type AdaptiveLimitOptions } from '../engine/slices/adaptive-limit.ts';
import { BATCH_BYTES_MAX } from '../engine/batching/batch.ts';
import { LEADER_WAIT_MS } from '../engine/engine.ts';
import { type Client, type Request, slowCallsOf } from '../engine/request.ts';
import { kindOf } from '../engine/slices/write-costs.ts';

/** Maximum number of requests in one RPC. */
export const RPC_REQUESTS_MAX = 4_096;
/** The slow calls of one RPC. `targetMs` does not include the round trip. */
export const RPC_CALLS: AdaptiveLimitOptions = {
  min: 1,
  max: RPC_REQUESTS_MAX,
  targetMs: 100,
  validMs: 10_000,
};
/** If an RPC takes this much longer than a round trip, other clients don't wait for it. */
export const OVERDUE_MS = 20;
/** Each response can take much memory on both nodes. */
export const SLOW_RPCS_MAX = 3;

/** A request that is queued for forwarding. */
export interface QueuedRequest {
  readonly request: Request;
  readonly bytes: number;
  /** In ms of the monotonic clock. The request is rejected if there is still no leader then. */
  until: number;
}

interface ClientQueue {
  requests: QueuedRequest[];
  /** The kind of the first slow request. */
  readonly kind: string;
  /** The slow calls that were added. */
  calls: number;
  /** Whether earlier requests are in an RPC. */
  isBusy: boolean;
}

export interface SlowRpc {
  readonly requests: QueuedRequest[];
  readonly clients: Client[];
  /** In ms of the monotonic clock. */
  readonly sentAt: number;
}

export class SlowRequests {
  /** In order of arrival. */
  readonly #queues = new Map<Client, ClientQueue>();
  readonly #inFlight = new Set<SlowRpc>();
  readonly #calls = new AdaptiveLimit(RPC_CALLS);
  /** The time of the fastest RPC to the current leader. */
  #roundTripMs = Infinity;
  /** When the leader last ran one of these requests. */
  #servedAt = -Infinity;

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** Whether requests of the client are queued here, or in one of these RPCs. */
  has(client: Client): boolean {
    return this.#queues.has(client);
  }

  /**
   * Takes over the requests of clients with a slow one, and returns the others. `inFlight`: the requests of
   * the ordinary RPC, whose clients have to wait for it.
   */
  claim(waiting: QueuedRequest[], inFlight: readonly QueuedRequest[]): QueuedRequest[] {
    const queues = this.#queues;
    let busy: Set<Client> | undefined;
    for (const { request } of waiting) {
      if (slowCallsOf(request) === 0 || queues.has(request.client)) continue;
      busy ??= new Set(inFlight.map((each) => each.request.client));
      if (busy.has(request.client)) continue;
      queues.set(request.client, { requests: [], kind: kindOf(request), calls: 0, isBusy: false });
    }
    if (queues.size === 0) return waiting;
    return waiting.filter((queued) => {
      const queue = queues.get(queued.request.client);
      if (queue === undefined) return true;
      queue.requests.push(queued);
      queue.calls += slowCallsOf(queued.request);
      return false;
    });
  }

  /** Returns the RPC to send now, if any. */
  nextRpc(now: number): SlowRpc | null {
    if (this.isEmpty || this.#inFlight.size >= SLOW_RPCS_MAX) return null;
    for (const { sentAt } of this.#inFlight) if (this.#delayOf(now - sentAt) < OVERDUE_MS) return null;
    const ready = this.#readyClients();
    if (ready.length === 0) return null;
    const rpc: SlowRpc = { requests: [], clients: [], sentAt: now };
    let callsLeft = Math.floor(this.#calls.at(now));
    let bytesLeft = BATCH_BYTES_MAX;
    for (const [at, [client, queue]] of ready.entries()) {
      const callsMax = Math.ceil(callsLeft / (ready.length - at));
      let [count, calls] = [0, 0];
      for (const queued of queue.requests) {
        const more = slowCallsOf(queued.request);
        const isFull = queued.bytes > bytesLeft || rpc.requests.length === RPC_REQUESTS_MAX;
        if (rpc.requests.length > 0 && (isFull || (more > 0 && calls >= callsMax))) break;
        rpc.requests.push(this.#withDeadline(queued));
        bytesLeft -= queued.bytes;
        calls += more;
        count++;
      }
      if (count === 0) break;
      queue.requests.splice(0, count);
      queue.isBusy = true;
      rpc.clients.push(client);
      if ((callsLeft -= calls) <= 0) break;
    }
    this.#inFlight.add(rpc);
    return rpc;
  }

  /** Returns the clients that may share the next RPC, in the order of their turns. */
  #readyClients(): [Client, ClientQueue][] {
    const queues = [...this.#queues];
    const idle = queues.filter(([, { isBusy }]) => !isBusy);
    const overdueKinds = new Set(queues.flatMap(([, { isBusy, kind }]) => (isBusy ? [kind] : [])));
    const ofOtherKinds = idle.filter(([, { kind }]) => !overdueKinds.has(kind));
    const ready = ofOtherKinds.length > 0 ? ofOtherKinds : idle;
    // The first RPC serves those who have waited longest. The others are for clients who would otherwise wait
    // for all of them, although their request may well be short: other commands and newcomers first.
    if (this.#inFlight.size > 0) ready.reverse().sort(([, one], [, other]) => one.calls - other.calls);
    const isPipeline = ([, { calls }]: [Client, ClientQueue]): boolean => calls > 1;
    const [first] = ready;
    return first === undefined ? [] : ready.filter((each) => isPipeline(each) === isPipeline(first));
  }

  /** Takes back requests of the RPC that was just returned, which are not sent after all. */
  putBack(requests: readonly QueuedRequest[]): void {
    for (const [client, own] of Map.groupBy(requests, ({ request }) => request.client)) {
      const queue = this.#queues.get(client) as ClientQueue;
      queue.requests = own.concat(queue.requests);
    }
  }

  /** Called for every RPC that got a response, also an ordinary one. */
  responded(ms: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs, ms);
  }

  leaderChanged(): void {
    this.#roundTripMs = Infinity;
  }

  /** Returns the remaining requests of the RPC's clients. `calls`: how many slow calls the leader has run. */
  ended(rpc: SlowRpc, calls: number, now: number): QueuedRequest[] {
    this.#inFlight.delete(rpc);
    if (calls > 0) {
      this.#servedAt = now;
      this.#calls.measured(calls, this.#delayOf(now - rpc.sentAt), now);
    }
    return this.#take(rpc.clients);
  }

  /** Removes the requests of all clients that have none in flight. */
  takeAll(): QueuedRequest[] {
    return this.#take([...this.#queues].flatMap(([client, { isBusy }]) => (isBusy ? [] : [client])));
  }

  #take(clients: readonly Client[]): QueuedRequest[] {
    const taken: QueuedRequest[] = [];
    for (const client of clients) {
      for (const queued of this.#queues.get(client)?.requests ?? []) taken.push(this.#withDeadline(queued));
      this.#queues.delete(client);
    }
    return taken;
  }

  /** Time spent behind slow requests does not count as time without a leader. */
  #withDeadline(queued: QueuedRequest): QueuedRequest {
    queued.until = Math.max(queued.until, this.#servedAt + LEADER_WAIT_MS);
    return queued;
  }

  /** Returns the part of an RPC's time that is not the round trip. */
  #delayOf(ms: number): number {
    return this.#roundTripMs === Infinity ? ms : ms - this.#roundTripMs;
  }
}
