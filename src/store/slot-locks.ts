/**
 * Checks calls against slot locks. The leader holds back requests for locked slots before it proposes them,
 * so in the state machine these checks only catch what the leader cannot foresee.
 */
import { type Call, decidesOutcome, keysOf, type Watch } from './command.ts';
import { coversAllKeys } from './key-specs.ts';
import { NO_SLOT, SEVERAL_SLOTS, SlotFinder } from './slots/footprint.ts';
import { keySlot } from './slots/slot.ts';
import type { TransactionTable } from './transactions/table.ts';

export const SLOT_LOCKED = 'TRYAGAIN a transaction across shards has locked the slot; not applied';

const finder = new SlotFinder();

/** Returns the slots that a call names, or null if it may use any slot. */
export function slotsOfCall({ command, args }: Call): readonly number[] | null {
  if (coversAllKeys(command)) return null;
  const { slot } = finder.reset().addCall(command, args);
  if (slot !== SEVERAL_SLOTS) return slot === NO_SLOT ? [] : [slot];
  if (command.readsPatterns === true) return null;
  return keysOf(command, args).map(keySlot);
}

export function isCallLocked(transactions: TransactionTable, call: Call): boolean {
  if (transactions.size === 0) return false;
  return slotsOfCall(call)?.some((slot) => transactions.lockOf(slot) !== undefined) ?? true;
}

/**
 * Returns the time at which a read sees its keys. Time stands still in a locked slot: otherwise a read could
 * find a key expired whose TTL the commit then removes.
 */
export function timeOfRead(transactions: TransactionTable, call: Call, now: number): number {
  const slots = slotsOfCall(call) ?? [];
  return slots.reduce((time, slot) => Math.min(time, transactions.lockOf(slot)?.time ?? time), now);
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
