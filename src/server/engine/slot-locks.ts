/**
 * The slot locks as a request will find them. For a write, these are the applied locks, changed by the
 * prepares and other messages that precede it in the log. So a prepare does not hold up the next entry, and a
 * request can share an entry with the commit that it waits for.
 *
 * The prediction errs only towards more locks: a prepare may still fail.
 */
import { contains, type Ranges, shared } from '../../store/slots/ranges.ts';
import type { Shard } from '../../store/shard/shard.ts';
import { messageOf, prepareOf } from '../../store/commands/two-phase-commit.ts';
import type { Prepare } from '../../store/transactions/messages.ts';
import type { Request } from './request.ts';

export type SlotLock = Pick<Prepare, 'id' | 'coordinator' | 'slots'>;

/** By the id of a transaction: its new lock, or null if it is unlocked. */
export type LockChanges = Map<string, SlotLock | null>;

export function prepareIn(request: Request): Prepare | null {
  return request.kind === 'transaction' ? prepareOf(request.calls) : null;
}

export class SlotLocks {
  /** The changes of the requests that were passed to {@link record}. */
  readonly recorded: LockChanges = new Map();
  readonly #shard: Shard;
  readonly #pending: LockChanges;

  /** `pending`: the changes that are in the log and not applied yet, oldest first. */
  constructor(shard: Shard, pending: readonly LockChanges[] = []) {
    this.#shard = shard;
    this.#pending = new Map(pending.flatMap((changes) => [...changes]));
  }

  /** Returns the locks on any of the slots. */
  on(slots: Ranges): SlotLock[] {
    const { transactions } = this.#shard;
    const found: SlotLock[] = [];
    const slot = onlySlotOf(slots);
    for (const lock of slot === null ? transactions.prepared.values() : [transactions.lockOf(slot)])
      if (lock !== undefined && this.#pending.get(lock.id) !== null && overlap(lock.slots, slots))
        found.push(lock);
    for (const lock of this.#pending.values())
      if (lock !== null && overlap(lock.slots, slots)) found.push(lock);
    return found;
  }

  /** Called for each request that is written into the next entry, in order. */
  record(request: Request): void {
    const prepare = prepareIn(request);
    if (prepare !== null) return this.#change(prepare.id, prepare);
    const message = request.kind === 'command' ? messageOf(request) : null;
    if (message === null || message.type === 'forget') return;
    const { id, type } = message;
    const { name, transactions } = this.#shard;
    const isCoordinator = (this.#pending.get(id) ?? transactions.prepared.get(id))?.coordinator === name;
    if (type === 'commit' || type === 'abort' || isCoordinator) this.#change(id, null);
  }

  #change(id: string, lock: SlotLock | null): void {
    this.#pending.set(id, lock);
    this.recorded.set(id, lock);
  }
}

export function overlap(ranges: Ranges, others: Ranges): boolean {
  const slot = onlySlotOf(others);
  return slot === null ? shared(ranges, others).length > 0 : contains(ranges, slot);
}

/** Returns null unless the ranges hold exactly one slot. */
export function onlySlotOf(ranges: Ranges): number | null {
  const range = ranges[0];
  return ranges.length === 1 && range !== undefined && range[0] === range[1] ? range[0] : null;
}
