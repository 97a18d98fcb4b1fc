/** The Lamport timestamp of a shard: see `messages.ts`. */
import type { Shard } from './shard.ts';

/** In ms since 1970. No later request in the shard's log has a lower one. */
export function timestampOf({ time, shard }: { readonly time: number; readonly shard: Shard }): number {
  return Math.max(time, shard.transactions.time);
}
