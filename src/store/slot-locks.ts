/**
 * Checks calls against slot locks. The leader holds back requests for locked slots before it proposes them,
 * so in the state machine these checks only catch what the leader cannot foresee.
 */
import { type Call, decidesOutcome, type Watch } from './command.ts';
import { coversAllKeys } from './key-specs.ts';
import { NO_SLOT, SEVERAL_SLOTS, Footprint, footprintOf, KeyList } from './slots/footprint.ts';
import type { TransactionTable } from './transactions/table.ts';

export const SLOT_LOCKED = 'TRYAGAIN a transaction across shards has locked the slot; not applied';

const footprint = new Footprint();

/** Whether slot locks must assume that the call uses every slot, and not only those of its footprint. */
export function mayUseAnySlot(call: Call): boolean {
  const { command } = call;
  return (
    coversAllKeys(command) ||
    (command.readsPatterns === true && footprintOf(call, footprint).slot === SEVERAL_SLOTS)
  );
}

/** Returns the earliest time of the transactions that lock a slot of the call; Infinity if none does. */
function lockTimeOf(transactions: TransactionTable, call: Call): number {
  const { slot } = footprintOf(call, footprint);
  if (slot === NO_SLOT) return Infinity;
  if (slot !== SEVERAL_SLOTS) return transactions.lockOf(slot)?.time ?? Infinity;
  let time = Infinity;
  for (const each of footprintOf(call, new KeyList()).slots)
    time = Math.min(time, transactions.lockOf(each)?.time ?? time);
  return time;
}

export function isCallLocked(transactions: TransactionTable, call: Call): boolean {
  return transactions.size > 0 && (mayUseAnySlot(call) || lockTimeOf(transactions, call) !== Infinity);
}

/**
 * Returns the time at which a read sees its keys. Time stands still in a locked slot: otherwise a read could
 * find a key expired whose TTL the commit then removes.
 */
export function timeOfRead(transactions: TransactionTable, call: Call, now: number): number {
  return mayUseAnySlot(call) ? now : Math.min(now, lockTimeOf(transactions, call));
}

/** Ignores reads, because followers may not have them. */
export function isTransactionLocked(
  transactions: TransactionTable,
  calls: readonly Call[],
  watches: readonly Watch[],
): boolean {
  return (
    watches.some(({ key }) => transactions.lockOfKey(key) !== undefined) ||
    calls.some((call) => decidesOutcome(call.command) && isCallLocked(transactions, call))
  );
}
