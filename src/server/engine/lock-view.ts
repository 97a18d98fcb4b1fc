/** What the applied state of a node shows about the leases that wait for a lock. */
import { keySlot } from '../../store/slots/slot.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { Lock } from '../../store/types/lock.ts';
import type { CommandRequest } from './request.ts';

/** A lease's token, or why it has none. `absent`: the lease is alive, but not in the queue. */
export type Standing = number | 'queued' | 'absent' | 'ended';

export interface LockQuery {
  readonly key: string;
  readonly database: number;
  readonly leases: readonly number[];
}

export interface LockView {
  /** The view includes all writes up to this number. */
  readonly writeNumber: number;
  /** The write that created the lock; null if there is no lock. */
  readonly createVersion: number | null;
  /** One for each lease of the query. */
  readonly standings: readonly Standing[];
}

/** Whether the store's shard owns the key. */
export function ownsKey({ shard }: StateMachine, key: string): boolean {
  return shard.state === null || shard.owns(keySlot(key));
}

export function viewOfLock(store: StateMachine, { key, database, leases }: LockQuery): LockView {
  const entry = store.databases.at(database).peek(key);
  const lock = entry?.type === 'lock' && entry.value instanceof Lock ? entry.value : undefined;
  return {
    // A commit writes with numbers that were reserved by its prepare.
    writeNumber: store.shard.transactions.lockOfKey(key)?.number ?? store.writeNumber,
    createVersion: lock === undefined ? null : (entry?.createVersion ?? null),
    standings: leases.map((lease) => {
      const token = lock?.claimOf(lease)?.token;
      if (token !== undefined) return token === 0 ? 'queued' : token;
      return store.leases.live(lease) === undefined ? 'ended' : 'absent';
    }),
  };
}

/** Whether the request is a KVORUM.LOCK that may linger, and would join a queue behind other waiters. */
export function joinsLockQueue(store: StateMachine, request: CommandRequest): boolean {
  if (request.waits?.mayLinger !== true) return false;
  const lock = store.databases.at(request.database ?? 0).peek(request.args[1] ?? '')?.value;
  return lock instanceof Lock && lock.waiting > 0;
}
