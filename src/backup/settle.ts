/** Finishes the transactions across shards that were open at the point in time of a backup. */
import type { StateMachine } from '../store/state-machine.ts';
import type { Decision } from '../store/transactions/messages.ts';
import { applyMessage } from './shard-changes.ts';

/**
 * Commits the prepares that have a decision, aborts the others, and drops the shard's own decisions.
 * `decisions`: those of all shards at the same point in time, by id.
 */
export function settle(store: StateMachine, decisions: ReadonlyMap<string, Decision>): void {
  const { name, transactions } = store.shard;
  for (const id of Array.from(transactions.prepared.keys())) {
    const decision = decisions.get(id);
    if (decision === undefined) applyMessage(store, { type: 'abort', id });
    else
      applyMessage(store, { type: 'commit', id, number: decision.numbers[name] ?? 0, time: decision.time });
  }
  const ids = [...transactions.decisions.keys()];
  if (ids.length > 0) applyMessage(store, { type: 'forget', ids, time: 0 });
}

/**
 * For a shard that is restored alone: aborts the prepares whose outcome makes no difference, such as the lock
 * of `kvorum backup`. The resolver finishes the others after the recovery.
 */
export function abortPreparesWithoutWrites(store: StateMachine): void {
  const { state, transactions } = store.shard;
  // A frozen shard accepts no messages.
  if (state?.clusterId === '') return;
  for (const { id, writes } of Array.from(transactions.prepared.values()))
    if (writes.length === 0) applyMessage(store, { type: 'abort', id });
}
