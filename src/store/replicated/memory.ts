/**
 * Checks the `maxmemory` limit. The settings and the size are both replicated, so every node gets the same
 * result.
 */
import type { Meta } from './meta.ts';
import { EVICTION_POLICIES, type EvictionPolicy } from './settings.ts';

/** The size statistics of a store. */
interface Held {
  readonly bytes: number;
  hasEvictable(among: 'size' | 'expiring'): boolean;
}

export function evictionPolicy(meta: Meta): EvictionPolicy {
  const name = meta.get('settings', 'maxmemory-policy');
  return EVICTION_POLICIES.find((policy) => policy === name) ?? 'noeviction';
}

/** Bytes used beyond the limit. Negative below the limit, 0 without one. */
export function excessBytes({ bytes }: Held, meta: Meta): number {
  const limit = Number(meta.get('settings', 'maxmemory') ?? 0);
  return limit === 0 ? 0 : bytes - limit;
}

/** Whether there is a key that may be evicted. */
export function mayEvict(held: Held, meta: Meta): boolean {
  const policy = evictionPolicy(meta);
  if (policy === 'noeviction') return false;
  return held.hasEvictable(policy.startsWith('allkeys') ? 'size' : 'expiring');
}

/** Whether commands that need memory are rejected. */
export function isFull(held: Held, meta: Meta): boolean {
  return excessBytes(held, meta) > 0 && !mayEvict(held, meta);
}
