/**
 * Retries a request until `timeout`. All attempts of a write carry the same idempotency key, so it runs at
 * most once. Once an attempt has an unknown outcome, only an outcome from the log settles it.
 */
import { randomUUID } from 'node:crypto';
import { StoreError } from '../../files/errors.ts';
import type { Command } from '../backend.ts';
import { retry } from '../coordination/retry.ts';
import { hasCode } from '../errors.ts';
import { systemClock } from '../system-clock.ts';
import type { HttpRequest, HttpResponse } from './http.ts';
import { bodyOf, type Nodes, problemOf } from './nodes.ts';
import { toJson } from './wire.ts';

/** The first attempt may take this share of the timeout. An attempt that uses it up doubles it. */
const ATTEMPT_SHARE = 1 / 4;
const FIRST_ATTEMPT_MS_MAX = 3000;
export const PROBLEMS = { accept: 'application/json, application/problem+json' } as const;
const JSON_HEADERS = { ...PROBLEMS, 'content-type': 'application/json', 'kvorum-replies': 'typed' };

export interface RetryOptions {
  /** Names the request in errors. */
  readonly name: string;
  readonly isWrite: boolean;
  readonly signal?: AbortSignal | undefined;
  /** Whether one attempt may take all of the timeout. */
  readonly isSlow?: boolean;
}

export class Requests {
  readonly nodes: Nodes;
  readonly timeoutMs: number;
  /** How long a node may take before the client tries another. */
  readonly attemptMs: number;
  readonly #database: number;

  constructor(nodes: Nodes, database: number, timeoutMs: number) {
    this.nodes = nodes;
    this.#database = database;
    this.timeoutMs = timeoutMs;
    this.attemptMs = Math.min(ATTEMPT_SHARE * timeoutMs, FIRST_ATTEMPT_MS_MAX);
  }

  /** Returns the path with the database and the other parameters, which must be encoded. */
  path(route: string, ...parameters: string[]): string {
    const query = this.#database === 0 ? parameters : [...parameters, `db=${this.#database}`];
    return query.length === 0 ? route : `${route}?${query.join('&')}`;
  }

  post(route: string, body: unknown): HttpRequest {
    return { method: 'POST', path: this.path(route), headers: JSON_HEADERS, body: JSON.stringify(body) };
  }

  command(args: Command): HttpRequest {
    return this.post('/v1/command', args.map(toJson));
  }

  /** Makes a single attempt, with the errors of `Nodes.send`. */
  attempt(request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    const { nodes, attemptMs, timeoutMs } = this;
    return this.#queued(signal, async (until) => {
      if (performance.now() < until) return nodes.send(request, attemptMs, signal);
      throw new StoreError('UNAVAILABLE', `no node responded within ${timeoutMs} ms (${nodes.failures})`);
    });
  }

  /** Resolves to the body of the response. */
  async run(given: HttpRequest, { name, isWrite, signal, isSlow }: RetryOptions): Promise<unknown> {
    const { nodes, timeoutMs } = this;
    const request = isWrite
      ? { ...given, headers: { ...given.headers, 'idempotency-key': randomUUID() } }
      : given;
    let attemptMs = isSlow === true ? timeoutMs : this.attemptMs;
    let hasUnknownOutcome = false;
    let response: HttpResponse;
    try {
      response = await this.#queued(signal, (until) =>
        retry(systemClock, until, signal, async () => {
          const start = performance.now();
          if (start >= until) throw new StoreError('UNAVAILABLE', 'timeout');
          try {
            return await nodes.send(request, Math.min(attemptMs, until - start), signal);
          } catch (error) {
            hasUnknownOutcome ||= isWrite && hasCode(error, 'UNKNOWN');
            if (performance.now() - start >= attemptMs - 1) attemptMs *= 2;
            throw error;
          }
        }),
      );
    } catch (error) {
      const isAborted = signal?.aborted === true;
      const why = isAborted ? 'aborted' : `no node served it within ${timeoutMs} ms (${nodes.failures})`;
      if (hasUnknownOutcome) throw unknownOutcome(name, why, error);
      throw isAborted ? error : new StoreError('UNAVAILABLE', `${name}: ${why}`, error);
    }
    const problem = response.status < 300 ? undefined : problemOf(response);
    if (isWrite && (problem?.code === 'APPLIED' || problem?.code === 'TOOLONG'))
      throw new StoreError('APPLIED', `${name}: ${problem.detail}`);
    if (hasUnknownOutcome && !isOutcome(response))
      throw unknownOutcome(name, `a retry got ${problem?.code ?? response.status}`);
    return bodyOf(response, name);
  }

  /**
   * Passes the deadline to `work`. Time in the client's own queue counts only while the cluster is failing.
   */
  #queued<T>(signal: AbortSignal | undefined, work: (until: number) => Promise<T>): Promise<T> {
    const { nodes, timeoutMs } = this;
    const queuedAt = performance.now();
    return nodes.limited(signal, () =>
      work(Math.max(queuedAt, nodes.failingSince ?? performance.now()) + timeoutMs),
    );
  }
}

/**
 * Whether the response also holds for an earlier attempt. A rejection before the log does not: permissions,
 * memory or the lease may have changed since that attempt was run.
 */
function isOutcome(response: HttpResponse): boolean {
  const { status, isReplayed } = response;
  return (
    status < 300 ||
    isReplayed ||
    status === 412 ||
    (status === 400 && problemOf(response)?.code !== 'NOLEASE')
  );
}

export function unknownOutcome(name: string, why: string, cause?: unknown): StoreError {
  return new StoreError('UNKNOWN', `${name}: the write may or may not be applied: ${why}`, cause);
}
