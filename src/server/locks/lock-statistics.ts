/** The numbers about leases and locks that INFO and the metrics show. */
import type { StateMachine } from '../../store/state-machine.ts';

export type LockStatistics = Readonly<
  Record<'leases' | 'leasedKeys' | 'locks' | 'waiters', number> & StateMachine['leases']['counts']
>;

export function lockStatistics({ databases: { all }, leases }: StateMachine): LockStatistics {
  const sum = (count: (keyspace: (typeof all)[number]) => number): number =>
    all.reduce((total, keyspace) => total + count(keyspace), 0);
  return {
    ...leases.counts,
    leases: leases.size,
    leasedKeys: sum(({ table }) => table.leased.size),
    locks: sum(({ locks }) => locks.size),
    waiters: sum(({ locks }) => locks.waiting),
  };
}
