/** Runs the lease and lock logic of `kvorum/client` on simulated connections and a simulated clock. */
import { Coordinator } from '../../../../src/client/coordination/coordinator.ts';
import type { LeaseService } from '../../../../src/client/coordination/service.ts';
import type { Environment } from '../../../soak/locks/contender.ts';
import type { LockLibrary } from '../../../soak/locks/library-contender.ts';
import { type Connection, counterOf } from '../../../soak/locks/protocol.ts';

/** The client's option `timeout`. */
const RETRY_FOR_MS = 3000;

export interface SimulatedLibrary extends LockLibrary {
  readonly coordinator: Coordinator;
}

/** `timeoutMs` applies to a single request. */
export function simulatedLibrary(environment: Environment, timeoutMs: number): SimulatedLibrary {
  const idle: Connection[] = [];
  const send = async (commands: string[][], signal?: AbortSignal, waitMs = 0): Promise<unknown> => {
    const connection = idle.pop() ?? environment.connect();
    const close = (): void => connection.close();
    signal?.addEventListener('abort', close);
    const outcome = await connection.send(commands, timeoutMs + waitMs);
    signal?.removeEventListener('abort', close);
    if (signal?.aborted !== true) idle.push(connection);
    if (outcome.kind === 'reply') return outcome.reply;
    if (outcome.kind === 'error') throw errorOf(outcome.text);
    throw errorOf(outcome.kind === 'unknown' ? 'UNKNOWN' : 'UNAVAILABLE');
  };
  const call = (signal: AbortSignal, ...args: (string | number)[]) => send([args.map(String)], signal);
  const service: LeaseService = {
    grant: async (ttl, signal) => Number(await call(signal, 'KVORUM.LEASE', 'GRANT', ttl)),
    renew: async (ids, _attempt, signal) =>
      ((await call(signal, 'KVORUM.LEASE', 'MRENEW', ...ids)) as number[]).map(Boolean),
    revoke: async (id, signal) => {
      environment.promised?.(id, 0);
      await call(signal, 'KVORUM.LEASE', 'REVOKE', id);
    },
    lock: ({ name, lease, limit, waitMs }, signal) => {
      const waits = waitMs > 0 ? ['WAIT', `${Math.ceil(waitMs)}`, 'QUEUE'] : [];
      const args = ['KVORUM.LOCK', name, `${lease}`, 'LIMIT', `${limit}`, ...waits];
      return send([args], signal, waitMs) as Promise<number | null>;
    },
    unlock: async ({ lock, token }, lease, signal) =>
      (await call(signal, 'KVORUM.UNLOCK', lock, lease, 'TOKEN', token)) === 1,
    holds: async ({ lock, token }, signal) =>
      (await call(signal, 'KVORUM.GUARD', lock, token).catch(nullIfNotHeld)) !== null,
  };
  const { now, after } = environment;
  const coordinator = new Coordinator(service, { now, after, keepAlive: () => () => {} }, RETRY_FOR_MS);
  return {
    coordinator,
    lock: (name, options) => coordinator.lock(name, options),
    increment: (lock, { token }) =>
      send([
        ['KVORUM.GUARD', lock.name, `${token}`],
        ['INCR', counterOf(lock)],
      ]).then((replies) => Number((replies as unknown[])[1]), nullIfNotHeld),
    close: () => coordinator.close(),
  };
}

function errorOf(text: string): Error {
  return Object.assign(new Error(text), { code: text.split(' ')[0] });
}

function nullIfNotHeld(error: { readonly code: string }): null {
  if (error.code !== 'NOTHELD') throw error;
  return null;
}
