/**
 * Leases and locks over HTTP. None of these requests needs an idempotency key: see `coordination/claim.ts`.
 */
import { count, items } from '../../common/collection-values.ts';
import { toBuffer } from '../../common/text.ts';
import type { Value } from '../../common/value.ts';
import type { Command } from '../backend.ts';
import { pause } from '../coordination/retry.ts';
import { type Guard, type LeaseService, lockCommand, type LockRequest } from '../coordination/service.ts';
import { hasCode } from '../errors.ts';
import type { HttpResponse } from './http.ts';
import { PROBLEMS, type Requests } from './requests.ts';
import { bodyOf, problemOf } from './responses.ts';
import { type JsonReply, percentEncoded, valueOf } from './wire.ts';
import { realClock } from '../../time/real-clock.ts';

/** The caller repeats a renewal long before this. */
const RENEW_TIMEOUT_MS = 10_000;
/** Names that are the same after a proxy has decoded and normalized a path. */
const PATH_SAFE_NAME = /^[\w:{}-]+(?:[./][\w:{}-]+)*$/;
/** How often a waiter repeats its command at a node that cannot hold the request. */
const LOCK_POLL_MS = 100;

export class HttpLeaseService implements LeaseService {
  readonly #requests: Requests;

  constructor(requests: Requests) {
    this.#requests = requests;
  }

  async grant(ttl: number, signal: AbortSignal): Promise<number> {
    return count(await this.#command(['KVORUM.LEASE', 'GRANT', String(ttl)], signal));
  }

  async renew(ids: readonly number[], attempt: number, signal: AbortSignal): Promise<readonly boolean[]> {
    const { nodes } = this.#requests;
    const args = ['KVORUM.LEASE', 'MRENEW', ...ids.map(String)];
    const request = this.#requests.command(args);
    const response = await nodes.send(request, RENEW_TIMEOUT_MS, signal, attempt).catch((error: unknown) => {
      // A node that is down must not use up an attempt.
      if (!hasCode(error, 'UNAVAILABLE') || nodes.size === 1) throw error;
      return nodes.send(request, RENEW_TIMEOUT_MS, signal, attempt === 0 ? 0 : attempt + 1);
    });
    return items(replyOf(response, args)).map((each) => each === 1);
  }

  async revoke(id: number, signal: AbortSignal): Promise<void> {
    await this.#command(['KVORUM.LEASE', 'REVOKE', String(id)], signal);
  }

  /** The name is sent in the query, because proxies rewrite paths. */
  async lock(request: LockRequest, signal: AbortSignal): Promise<number | null> {
    const name = percentEncoded(request.name);
    let response = await this.#postLock(request, signal, '/v1/locks', `name=${name}`);
    // A node of release 0.5 has only the route with the name in its path.
    if (problemOf(response)?.code === 'method') {
      if (!PATH_SAFE_NAME.test(request.name)) return this.#lockByCommand(request, signal);
      response = await this.#postLock(request, signal, `/v1/locks/${name}`);
    }
    return problemOf(response)?.code === 'locked'
      ? null
      : (bodyOf(response, 'lock') as { token: number }).token;
  }

  #postLock(
    { lease, limit, value, waitMs }: LockRequest,
    signal: AbortSignal,
    route: string,
    ...parameters: string[]
  ): Promise<HttpResponse> {
    const waiting = waitMs === 0 ? [] : [`wait=${waitMs / 1000}`, 'queue=true'];
    const request = {
      method: 'POST',
      path: this.#requests.path(route, ...parameters, `lease=${lease}`, `limit=${limit}`, ...waiting),
      headers: value === undefined ? PROBLEMS : { ...PROBLEMS, 'content-type': 'application/octet-stream' },
      body: value === undefined ? undefined : toBuffer(value),
    } as const;
    return this.#requests.attempt(request, signal, waitMs);
  }

  async #lockByCommand(request: LockRequest, signal: AbortSignal): Promise<number | null> {
    const reply = await this.#command(lockCommand(request), signal);
    if (reply !== null) return count(reply);
    await pause(realClock, Math.min(request.waitMs, LOCK_POLL_MS), signal);
    return null;
  }

  async unlock({ lock, token }: Guard, lease: number, signal: AbortSignal): Promise<boolean> {
    return (
      (await this.#command(['KVORUM.UNLOCK', lock, String(lease), 'TOKEN', String(token)], signal)) === 1
    );
  }

  async holds({ lock, token }: Guard, signal: AbortSignal): Promise<boolean> {
    try {
      await this.#command(['KVORUM.GUARD', lock, String(token)], signal);
      return true;
    } catch (error) {
      if (hasCode(error, 'NOTHELD')) return false;
      throw error;
    }
  }

  async #command(args: Command, signal: AbortSignal): Promise<Value> {
    const requests = this.#requests;
    return replyOf(await requests.attempt(requests.command(args), signal), args);
  }
}

function replyOf(response: HttpResponse, [command = '']: Command): Value {
  const name = command.toLowerCase();
  return valueOf((bodyOf(response, name) as { result: JsonReply }).result, name, 'stored');
}
