/** The guards of the read lease. */
import type { Mutation, TestedMutation } from './mutations.ts';

const IN_CORE = { world: 'core', readLease: 'bounded' } as const;

export const READ_LEASE_GUARDS: readonly (Mutation | TestedMutation)[] = [
  {
    name: 'read-lease-wait',
    fault: 'a new leader does not wait for the lease of the old one',
    file: 'raft/replication.ts',
    find: 'if (role.leaseWaitEnd !== null) return;',
    replace: '',
    ...IN_CORE,
  },
  {
    name: 'read-lease-margin',
    fault: 'a new leader waits without a margin for drift',
    file: 'raft/read-lease.ts',
    find: ' * (1 + CLOCK_DRIFT_MAX)',
    replace: '',
    test: 'src/raft/read-lease.test.ts',
    title: 'for a lease and its margin',
  },
  {
    name: 'read-lease-start',
    fault: 'a lease counts from the reply to its round',
    file: 'raft/reads.ts',
    find: 'reads.confirmed = oldest;',
    replace: 'reads.confirmed = { ...oldest, startedAt: node.now, startedAtWall: node.wall };',
    ...IN_CORE,
  },
  {
    name: 'read-lease-pause',
    fault: 'the first read after a pause uses the time from before it',
    file: 'raft/node.ts',
    find: 'node.now = event.now;',
    replace:
      "if (event.type === 'read' && wasPaused(node, event.now)) event = { ...event, wall: node.wall }; else node.now = event.now;",
    ...IN_CORE,
  },
  {
    name: 'read-lease-wall',
    fault: 'a lease outlasts the suspension of its machine',
    file: 'raft/read-lease.ts',
    find: 'Math.abs(wall - startedAtWall)',
    replace: '0',
    ...IN_CORE,
  },
];
