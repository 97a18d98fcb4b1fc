/** All mutations, by the name that `--group` takes. */
import { MUTATIONS, type Mutation } from './mutations.ts';
import { SLOW_ENTRIES, type TestedMutation } from './slow-entries.ts';

export type Mutations = readonly (Mutation | TestedMutation)[];

export const GROUPS: Readonly<Record<string, Mutations>> = {
  simulated: MUTATIONS,
  'slow-entries': SLOW_ENTRIES,
};

export const ALL: Mutations = Object.values(GROUPS).flat();
