/** All mutations, by the name that `--group` takes. */
import { LEASES } from './leases.ts';
import { MUTATIONS, type Mutation } from './mutations.ts';
import { SHARD_LEASES } from './shard-leases.ts';
import { SLOT_WAITS } from './slot-waits.ts';
import { SLOW_ENTRIES } from './slow-entries.ts';
import { TESTED, type TestedMutation } from './tested.ts';
import { MANAGER_GUARDS } from './transactions/manager.ts';
import { PARTICIPANT_GUARDS } from './transactions/participant.ts';
import { SLOT_LOCKS } from './transactions/slot-locks.ts';

export type Mutations = readonly (Mutation | TestedMutation)[];

export const GROUPS: Readonly<Record<string, Mutations>> = {
  simulated: MUTATIONS,
  tested: TESTED,
  leases: [...LEASES, ...SHARD_LEASES],
  'slow-entries': SLOW_ENTRIES,
  transactions: [...PARTICIPANT_GUARDS, ...SLOT_LOCKS, ...SLOT_WAITS, ...MANAGER_GUARDS],
};

export const ALL: Mutations = Object.values(GROUPS).flat();
