/** All mutations, by the name that `--group` takes. */
import { LINK_GUARDS } from './links.ts';
import { MUTATIONS, type Mutation, type TestedMutation } from './mutations.ts';
import { SCRIPTED_SHARD_GUARDS } from './shards.ts';
import { SLOW_ENTRIES } from './slow-entries.ts';
import { UNIT_TESTED } from './unit-tested.ts';
import { READ_LEASE_GUARDS } from './read-leases.ts';

export type Mutations = readonly (Mutation | TestedMutation)[];

export const GROUPS: Readonly<Record<string, Mutations>> = {
  simulated: [...MUTATIONS, ...SCRIPTED_SHARD_GUARDS],
  'read-lease': READ_LEASE_GUARDS,
  'slow-entries': SLOW_ENTRIES,
  links: LINK_GUARDS,
  'unit-tested': UNIT_TESTED,
};

export const ALL: Mutations = Object.values(GROUPS).flat();
