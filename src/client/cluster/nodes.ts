/**
 * The nodes of a cluster, and which of them gets the next request. All requests go to the current node until
 * it fails. Any node can serve them, but a leader saves a hop, so the client looks for one in the background.
 */
import { CommandError, StoreError } from '../../files/errors.ts';
import { onAbort } from '../signals.ts';
import { type ClusterOptions, Endpoint, type HttpRequest, type HttpResponse } from './http.ts';

/** Further requests wait in the client. Renewals and waits for locks are not counted. */
const REQUESTS_IN_FLIGHT_MAX = 64;
const PROBE_TIMEOUT_MS = 1000;
/** While requests succeed, the leader is looked for this often, and this soon after a failure. */
const PROBE_INTERVAL_MS = 10_000;
const PROBE_AFTER_FAILURE_MS = 1000;
/** Errors after which the same node may be tried again. */
const CONGESTION: ReadonlySet<string> = new Set(['BUSY', 'TRYAGAIN']);

export interface Problem {
  readonly code: string;
  readonly detail: string;
}

export class Nodes {
  readonly #all: readonly Endpoint[];
  /** When the first request failed since the last success; null if none has. */
  failingSince: number | null = null;
  #current: number;
  #successes = 0;
  #probeAt = Infinity;
  /** Why each node has last failed. */
  readonly #failures = new Map<Endpoint, Error>();
  /** Long polls at the current node. */
  readonly #polls = new Set<AbortController>();
  #inFlight = 0;
  readonly #waiting = new Set<() => void>();
  #isClosed = false;

  /** `first`: the index of the node to start with. */
  constructor(options: ClusterOptions, first = 0) {
    this.#current = first;
    this.#all = options.urls.map((url) => new Endpoint(url, options));
  }

  get size(): number {
    return this.#all.length;
  }

  /** The last failure of each node since the last success, for error messages. */
  get failures(): string {
    return Array.from(this.#failures.values(), ({ message }) => message).join('; ');
  }

  /** The node for the next request, and its last failure since the last success of any node. */
  get current(): { readonly node: Endpoint; readonly failure: Error | undefined } {
    const node = this.#all[this.#current] as Endpoint;
    return { node, failure: this.#failures.get(node) };
  }

  recordSuccess(): void {
    this.#failures.clear();
    this.failingSince = null;
  }

  /** If the node is the current one, fails over to the next, unless it is only congested. */
  recordFailure(node: Endpoint, error: Error, isCongested = false): void {
    this.failingSince ??= performance.now();
    this.#failures.set(node, error);
    if (node === this.#all[this.#current] && !isCongested) this.#moveTo((this.#current + 1) % this.size);
  }

  /** Runs `work` when few enough other requests are in flight. Until then, the signal cancels it. */
  async limited<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    if (this.#inFlight < REQUESTS_IN_FLIGHT_MAX) this.#inFlight++;
    else await this.#waitForTurn(signal);
    try {
      return await work();
    } finally {
      const [next] = this.#waiting;
      if (next === undefined) this.#inFlight--;
      else this.#waiting.delete(next);
      next?.();
    }
  }

  /**
   * Sends the request once, to the node that is `skip` places after the current one. Rejects with
   * `UNAVAILABLE` or `UNKNOWN` if a retry may succeed, and resolves to any other response.
   */
  async send(request: HttpRequest, silentMs: number, signal?: AbortSignal, skip = 0): Promise<HttpResponse> {
    const successes = this.#successes;
    const at = (this.#current + skip) % this.size;
    const node = this.#all[at] as Endpoint;
    let isCongested = false;
    try {
      const response = await node.send(request, silentMs, signal);
      const { status, isReplayed } = response;
      if ((status >= 500 || status === 429) && !isReplayed) {
        const problem = problemOf(response);
        isCongested = CONGESTION.has(problem?.code ?? '');
        // A response without a code is from a proxy, which may have passed the request on.
        const isRejected = problem !== undefined && (status === 503 || status === 429);
        if (problem?.code !== 'OOM' && problem?.code !== 'TOOLONG')
          throw new StoreError(
            isRejected ? 'UNAVAILABLE' : 'UNKNOWN',
            `${node.host}: ${problem === undefined ? `status ${status}` : `${problem.code} ${problem.detail}`}`,
          );
      }
      this.recordSuccess();
      // Another node takes over if it is the first to respond.
      if (this.#successes++ === successes && skip > 0) this.#moveTo(at);
      if (performance.now() >= this.#probeAt) void this.findLeader();
      return response;
    } catch (error) {
      if (signal?.aborted !== true) this.recordFailure(node, error as Error, isCongested);
      throw error;
    }
  }

  /** Like `send`, but fails as soon as the client turns to another node, because this one may hang. */
  async poll(request: HttpRequest, silentMs: number, signal: AbortSignal): Promise<HttpResponse> {
    const controller = new AbortController();
    const abort = (): void => controller.abort();
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    this.#polls.add(controller);
    try {
      return await this.send(request, silentMs, controller.signal);
    } finally {
      this.#polls.delete(controller);
      signal.removeEventListener('abort', abort);
    }
  }

  /** Turns to a leader, unless the current node is one. Never rejects. */
  async findLeader(): Promise<void> {
    if (this.size === 1 || this.#isClosed) return;
    this.#probeAt = performance.now() + PROBE_INTERVAL_MS;
    const before = this.#current;
    const probe = async (at: number): Promise<number> => {
      const request = { method: 'GET', path: '/health', isBackground: true } as const;
      const response = await this.#all[at]?.send(request, PROBE_TIMEOUT_MS);
      if ((response?.json as { role?: string } | undefined)?.role !== 'leader')
        throw new Error('not a leader');
      return at;
    };
    const others = Array.from(this.#all.keys()).filter((at) => at !== before);
    const leader = await probe(before)
      .catch(() => Promise.any(this.#isClosed ? [] : others.map(probe)))
      .catch(() => before);
    if (this.#current === before) this.#moveTo(leader);
  }

  close(): void {
    this.#isClosed = true;
    for (const node of this.#all) node.close();
  }

  #waitForTurn(signal: AbortSignal | undefined): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.add(resolve);
    const unlisten = onAbort(signal, () => {
      if (this.#waiting.delete(resolve)) reject(signal?.reason);
    });
    return promise.finally(unlisten);
  }

  #moveTo(at: number): void {
    if (at === this.#current) return;
    this.#current = at;
    this.#probeAt = Math.min(this.#probeAt, performance.now() + PROBE_AFTER_FAILURE_MS);
    for (const poll of this.#polls) poll.abort();
  }
}

export function problemOf({ json }: HttpResponse): Problem | undefined {
  return typeof (json as Partial<Problem> | undefined)?.code === 'string' ? (json as Problem) : undefined;
}

/** Returns the body of a successful response, and throws the error of any other. */
export function bodyOf(response: HttpResponse, command: string): unknown {
  const { status, json } = response;
  if (status === 204 || (status < 300 && json !== undefined)) return json;
  const problem = problemOf(response);
  if (status === 413)
    throw new StoreError('VALUE_TOO_LARGE', `${command}: ${problem?.detail ?? 'too large'}`);
  if (status === 431)
    throw new StoreError('KEY_TOO_LARGE', `${command}: the name or prefix is too long for a URL`);
  if (problem === undefined)
    throw new StoreError(
      'INVALID_OPTION',
      `${command}: unexpected response with status ${status}; connect to the HTTP port of kvorum 0.5 or later`,
    );
  if (problem.code === 'invalid') throw new StoreError('INVALID_ARGUMENT', `${command}: ${problem.detail}`);
  throw new CommandError(command, `${problem.code} ${problem.detail}`);
}
