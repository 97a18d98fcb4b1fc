/**
 * Proof that these tests can fail: a build that serves reads without confirming with a quorum must be caught,
 * by the same scenario and the same check of the history that the real build passes.
 *
 * Two other classic faults can't be shown here: an acknowledgement before fsync, and a forgotten vote. Both
 * need a disk that loses unsynced data, and killing a container or a process leaves the kernel's cache
 * intact. The simulator finds these faults (`npm run test:mutation`: append-durable, own-disk, vote-durable,
 * candidacy-durable, vote-once).
 */
import { expect, inject, onTestFinished, test } from 'vitest';
import { Workload } from '../../support/nodes/workload.ts';
import { check, type Verdict } from '../../support/linearizability/checker.ts';
import { explain } from '../../support/linearizability/explain.ts';
import { caughtUp, command, leaderAmong } from '../../support/faults/machines.ts';
import { buildWithout } from './sabotage.ts';
import { startMachines } from './start.ts';

const WRITES_PER_STEP = 200;
/**
 * The slow node's heartbeat interval is four times that of the others, so it still considers itself the
 * leader for seconds after they have elected another one. A slow clock has the same effect, and no guarantee
 * may depend on clocks.
 */
const HEARTBEAT_MS = { slow: 800, quick: 200 };

/**
 * Isolates a leader with a slow clock while clients continue to read from it. Returns the checker's verdict
 * on the history.
 */
async function readFromDeposedLeader(dist: string | null): Promise<Verdict> {
  const machines = await startMachines(inject('machines'), {
    size: 3,
    settings: (id) => ({ KVORUM_HEARTBEAT: `${id === 'n1' ? HEARTBEAT_MS.slow : HEARTBEAT_MS.quick}` }),
    ...(dist === null ? {} : { dist }),
  });
  onTestFinished(() => machines.dispose());
  const [slow, ...quick] = machines.all;
  await command(machines, slow!, 'cluster', 'transfer', slow!.id);
  const load = Workload.start({
    // Most clients use the node that will be deposed.
    addresses: () => [slow!, slow!, slow!, ...quick],
    followerReaders: 8,
  });
  await load.progress(WRITES_PER_STEP);
  expect(await leaderAmong(machines.up)).toBe(slow);
  await machines.isolate(slow!, 'both');
  await leaderAmong(quick);
  await load.progress(WRITES_PER_STEP);
  await machines.heal(slow!);
  await caughtUp(machines.up);
  const history = await load.stop();
  const verdict = check(history);
  if (dist === null && verdict.verdict !== 'linearizable') console.error(explain(history));
  return verdict;
}

test('a deposed leader serves no stale read before it learns that it was deposed', async () => {
  expect((await readFromDeposedLeader(null)).verdict).toBe('linearizable');
});

test('a build that serves reads without a ReadIndex round fails the linearizability check', async () => {
  const broken = await buildWithout('read-round');
  onTestFinished(() => broken.remove());
  expect((await readFromDeposedLeader(broken.dist)).verdict).toBe('violated');
});
