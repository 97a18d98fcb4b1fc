/** The keys, connections and replies that the lock workloads share, in the simulator and with processes. */
import type { StateEvent } from './history.ts';

export interface LockSpec {
  /** Has a hash tag, so that its counter is in the same slot. */
  readonly name: string;
  readonly limit: number;
}

export type Outcome =
  | { readonly kind: 'reply'; readonly reply: unknown }
  | { readonly kind: 'error'; readonly text: string }
  /** Nothing was executed, or a blocked request must wait at another node. */
  | { readonly kind: 'refused' }
  /** The request may have been executed, or may still be executed. */
  | { readonly kind: 'unknown' };

/** Sends one request at a time, without retries. After a failure it tries another node. */
export interface Connection {
  /** Several commands form a transaction. */
  send(commands: readonly (readonly string[])[], timeoutMs: number): Promise<Outcome>;
  close(): void;
}

const REFUSAL = /^(?:MOVED|CLUSTERDOWN|BUSY|LOADING|TRYAGAIN|UNBLOCKED|OOM) /;

export function outcomeOfError(text: string): Outcome {
  if (text.startsWith('UNKNOWN ')) return { kind: 'unknown' };
  return REFUSAL.test(text) ? { kind: 'refused' } : { kind: 'error', text };
}

/** The key that guarded writes increment. */
export function counterOf({ name }: LockSpec): string {
  return `${name}:writes`;
}

export const REGISTRY = 'registry/';

/** The key that a client attaches to its lease. */
export function registrationOf(lease: number): string {
  return `${REGISTRY}${lease}`;
}

/** Decodes the RESP2 reply to KVORUM.LOCKINFO. */
export function stateOf(reply: unknown): Pick<StateEvent, 'holders' | 'waiters'> {
  if (reply === null) return { holders: [], waiters: [] };
  const claims = (name: string): unknown[] => fieldOf(reply, name) as unknown[];
  const leaseOf = (claim: unknown): number => Number(fieldOf(claim, 'lease'));
  return {
    holders: claims('holders').map((one) => ({ lease: leaseOf(one), token: Number(fieldOf(one, 'token')) })),
    waiters: claims('waiters').map(leaseOf),
  };
}

/** Returns a field of a map in a RESP2 reply. */
export function fieldOf(map: unknown, name: string): unknown {
  if (!Array.isArray(map) || !map.includes(name)) throw new Error(`no ${name} in ${JSON.stringify(map)}`);
  return map[map.indexOf(name) + 1];
}
