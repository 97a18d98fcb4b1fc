/**
 * Defines when memory is full. The size and `maxmemory` are replicated, and each entry carries the leader's
 * other limits, so every node gets the same result.
 */
import type { Meta } from './meta.ts';
import { EVICTION_POLICIES, type EvictionPolicy } from './settings.ts';

/**
 * `full`: the data exceeds a limit, and no key can be evicted. The rules are those of Redis at `maxmemory`.
 * `exhausted`: the writes that these rules allow have used up the reserve too, or eviction does not keep up.
 */
export type MemoryState = 'available' | 'full' | 'exhausted';

/** The sizes of the data above which the memory of the smallest node is full, and exhausted. */
export interface DataLimits {
  readonly fullBytes: number;
  readonly exhaustedBytes: number;
}

export const NO_DATA_LIMITS: DataLimits = {
  fullBytes: Number.MAX_SAFE_INTEGER,
  exhaustedBytes: Number.MAX_SAFE_INTEGER,
};

/** The size statistics of a store. */
interface Held {
  readonly bytes: number;
  hasEvictable(among: 'size' | 'expiring'): boolean;
}

export function evictionPolicy(meta: Meta): EvictionPolicy {
  const name = meta.get('settings', 'maxmemory-policy');
  return EVICTION_POLICIES.find((policy) => policy === name) ?? 'noeviction';
}

/** Whether the policy evicts only keys with a TTL. */
export function isVolatile(policy: EvictionPolicy): boolean {
  return policy.startsWith('volatile');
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
  return held.hasEvictable(isVolatile(policy) ? 'expiring' : 'size');
}

/** `pending`: the bytes of requests that the nodes have to hold besides the data. */
export function memoryStateOf(held: Held, meta: Meta, limits: DataLimits, pending = 0): MemoryState {
  if (held.bytes + pending > limits.exhaustedBytes) return 'exhausted';
  const isOver = held.bytes + pending > limits.fullBytes || excessBytes(held, meta) > 0;
  return isOver && !mayEvict(held, meta) ? 'full' : 'available';
}
