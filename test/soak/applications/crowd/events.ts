/** What happens to one node under the crowd. */
import { setTimeout as sleep } from 'node:timers/promises';
import { MAIN } from '../../../support/build.ts';
import type { Processes } from '../../../support/faults/processes.ts';
import type { Cluster, NodeProcess } from '../../../support/nodes/cluster.ts';
import { change, transferTo, voters } from '../../../support/nodes/members.ts';

/** Long enough for a node to notice, and too short for an election. */
export const STALL_MS = 600;

export interface Target {
  readonly machines: Processes;
  readonly cluster: Cluster;
  readonly node: NodeProcess;
}

export interface CrowdEvent {
  readonly isPlanned: boolean;
  /** Whether the node's subscribers must get all messages that it acknowledges until `begin` has finished. */
  readonly deliversOwnMessages?: true;
  /** An unplanned fault must take effect synchronously, because the time of this call divides the jobs. */
  readonly begin: (target: Target) => Promise<unknown>;
  /** How long after `begin` writes are checked. They must resume without the help of `end`. */
  readonly holdMs: number;
  readonly end?: (target: Target) => Promise<unknown>;
}

const start = ({ machines, node }: Target) => machines.start(node);

async function stop({ machines, node }: Target): Promise<void> {
  const code = await machines.stop(node);
  if (code !== 0) throw new Error(`${node.id} has stopped with exit code ${code}`);
}

/** Moves leadership away from a leader, or to a follower. */
async function transfer({ cluster, node }: Target): Promise<void> {
  const to = node === (await cluster.leader()) ? await cluster.follower() : node;
  await transferTo(cluster, to);
}

/** Ids are never reused, so the machine comes back as a new member. */
async function rejoin(target: Target): Promise<void> {
  const { machines, cluster, node } = target;
  await stop(target);
  await machines.discard(node);
  await machines.start(await machines.join(await cluster.leader()));
  await voters(
    cluster,
    cluster.nodes.map(({ id }) => id),
  );
}

export const EVENTS: Readonly<Record<string, CrowdEvent>> = {
  kill: { isPlanned: false, begin: ({ machines, node }) => machines.kill(node), holdMs: 2000, end: start },
  // No connection is closed or reset until the machine is back.
  'power-loss': {
    isPlanned: false,
    begin: ({ machines, node }) => Promise.all([machines.pause(node), machines.isolate(node, 'both')]),
    holdMs: 3000,
    async end({ machines, node }) {
      await machines.disconnect(node);
      await machines.kill(node);
      await machines.start(node);
    },
  },
  // Clients still reach the node, and it lasts until the node has given up on pops whose timeout has passed.
  partition: {
    isPlanned: false,
    begin: ({ machines, node }) => machines.isolate(node, 'both'),
    holdMs: 8000,
    end: ({ machines, node }) => machines.heal(node),
  },
  stall: {
    isPlanned: false,
    async begin({ machines, node }) {
      await machines.pause(node);
      await sleep(STALL_MS);
      await machines.resume(node);
    },
    holdMs: 2000,
  },
  restart: { isPlanned: true, deliversOwnMessages: true, begin: stop, holdMs: 0, end: start },
  transfer: { isPlanned: true, begin: transfer, holdMs: 2000 },
  removal: {
    isPlanned: true,
    begin: ({ cluster, node }) => change(cluster, `DELETE /v1/cluster/members/${node.id}`),
    holdMs: 3000,
    end: rejoin,
  },
};

/** Restarts a node with this build. */
export const UPGRADE: CrowdEvent = {
  isPlanned: true,
  begin: stop,
  holdMs: 0,
  end: ({ machines, node }) => machines.start(Object.assign(node, { main: MAIN })),
};

export const FINALIZE: CrowdEvent = {
  isPlanned: true,
  begin: ({ machines, node }) => machines.kvorum(node, 'cluster', 'finalize'),
  holdMs: 2000,
};
