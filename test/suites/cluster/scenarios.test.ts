/**
 * Faults of machines and networks in a cluster of three nodes, while clients use it. At the end of each
 * scenario the whole history of the clients must be linearizable, and no acknowledged write may be lost.
 */
import { afterAll, afterEach, beforeAll, expect, inject, test } from 'vitest';
import { voters } from '../../support/nodes/members.ts';
import { Workload } from '../../support/nodes/workload.ts';
import { disconnection, freeze, isolation } from '../../soak/faults.ts';
import { until } from '../../support/wait.ts';
import {
  caughtUp,
  command,
  leaderAmong,
  type Machine,
  type Machines,
  others,
  statusOf,
} from '../../support/faults/machines.ts';
import { startMachines } from './start.ts';

/** Number of acknowledged writes that proves that the cluster works. */
const WRITES_PER_STEP = 200;

/** Number of acknowledged writes that takes a little over ten seconds. */
const LONG_OUTAGE_WRITES = 5000;

let machines: Machines;

beforeAll(async () => {
  machines = await startMachines(inject('machines'), { size: 3 });
});
afterAll(() => machines?.dispose());
afterEach(async ({ task }) => {
  if (task.result?.state === 'pass') return;
  for (const machine of machines.all) console.error(`--- ${machine.id}\n${await machines.log(machine)}`);
});

/** Runs a scenario under load, waits until the cluster has recovered, and checks the clients' history. */
async function underLoad(scenario: (load: Workload) => Promise<void>): Promise<void> {
  const load = Workload.start({ addresses: () => machines.all, followerReaders: 2 });
  try {
    await load.progress(WRITES_PER_STEP);
    await scenario(load);
    await load.progress(WRITES_PER_STEP);
  } finally {
    await load.abandon();
  }
  console.log(`${expect.getState().currentTestName}: ${await load.verify()}`);
  await caughtUp(machines.up);
}

/** Waits until exactly these machines are voters and no membership change is in progress. */
function waitForVoters(expected: readonly Machine[]): Promise<void> {
  const ids = expected.map(({ id }) => id);
  return voters({ leader: () => leaderAmong(expected) }, ids);
}

function nextLeader(old: Machine): Promise<Machine> {
  return leaderAmong(others(machines, old));
}

test('kill: the leader and then a follower are killed and restarted', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    await machines.kill(leader);
    const next = await nextLeader(leader);
    await load.progress(WRITES_PER_STEP);
    await machines.start(leader);
    await caughtUp(machines.up);
    const follower = others(machines, next).find((machine) => machine !== leader)!;
    await machines.kill(follower);
    await load.progress(WRITES_PER_STEP);
    await machines.start(follower);
  });
});

test('kill: a follower that was down for a long time soon counts towards the quorum again', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    const [away, other] = others(machines, leader);
    await machines.kill(away!);
    // The node's name can't be resolved meanwhile, and every attempt takes time.
    await load.progress(LONG_OUTAGE_WRITES);
    await machines.start(away!);
    await caughtUp(machines.up);
    // Now the leader needs the restarted node for its quorum.
    await machines.kill(other!);
    await load.progress(WRITES_PER_STEP);
    await machines.start(other!);
  });
});

test('kill: all nodes are killed simultaneously and restarted', async () => {
  await underLoad(async () => {
    await Promise.all(machines.all.map((machine) => machines.kill(machine)));
    await Promise.all(machines.all.map((machine) => machines.start(machine)));
    await leaderAmong(machines.up);
  });
});

test.each([
  ['pause: the leader is paused until another is elected, and resumes in a later term', freeze],
  ['disconnect: the leader is removed from the network and reconnected', disconnection],
  ['isolate: traffic between the leader and the others is dropped in both directions', isolation('both')],
  ['isolate: the leader can send but not receive', isolation('in')],
  ['isolate: the leader can receive but not send', isolation('out')],
])('%s', async (_title, plan) => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    const fault = plan({ machines, shard: machines.all, victims: [leader] });
    await fault.begin();
    await nextLeader(leader);
    await load.progress(WRITES_PER_STEP);
    await fault.end();
    await caughtUp(machines.up);
  });
});

test('isolate: a follower that cannot receive does not increase its term, so its return causes no disruption', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    const follower = others(machines, leader)[0]!;
    await machines.isolate(follower, 'in');
    await until('the follower to lose its leader', async () => (await statusOf(follower))?.leader === null);
    await load.progress(WRITES_PER_STEP);
    // The isolated follower must not have raised its term, which would force the other nodes into a new term.
    const lonely = (await statusOf(follower))!;
    expect(lonely.term).toBeLessThanOrEqual((await statusOf(leader))!.term);
    await machines.heal(follower);
    await caughtUp(machines.up);
  });
});

test('restart: the leader transfers leadership on SIGTERM and rejoins', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    expect(await machines.stop(leader)).toBe(0);
    expect(await machines.log(leader)).toContain('leadership transferred');
    await nextLeader(leader);
    await load.progress(WRITES_PER_STEP);
    await machines.start(leader);
  });
});

test('rolling restart: each node is restarted once the previous one has caught up', async () => {
  await underLoad(async (load) => {
    for (const machine of machines.all) {
      expect(await machines.stop(machine)).toBe(0);
      await load.progress(WRITES_PER_STEP);
      await machines.start(machine);
      await caughtUp(machines.up);
    }
  });
});

test('replace: a dead node is replaced with a new one', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    const dead = others(machines, leader)[0]!;
    await machines.kill(dead);
    await load.progress(WRITES_PER_STEP);
    const fresh = await machines.join(leader, { KVORUM_REPLACE: dead.id });
    await machines.start(fresh);
    await waitForVoters(others(machines, dead));
    await machines.discard(dead);
    await caughtUp(machines.up);
  });
});

test('replace: a running leader is replaced manually', async () => {
  await underLoad(async (load) => {
    const leader = await leaderAmong(machines.up);
    const fresh = await machines.join(leader);
    await machines.start(fresh);
    await waitForVoters(machines.all);
    await command(machines, fresh, 'cluster', 'remove', leader.id);
    await waitForVoters(others(machines, leader));
    await load.progress(WRITES_PER_STEP);
    await machines.discard(leader);
    await command(machines, fresh, 'cluster', 'transfer', fresh.id);
    expect(await leaderAmong(machines.up)).toBe(fresh);
    await load.progress(WRITES_PER_STEP);
  });
});
