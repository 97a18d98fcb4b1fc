/**
 * Runs the trials of `../../soak/shards/trials.ts` in containers, while clients use both migrating and
 * stationary slots. Every migration must finish, no acknowledged write may be lost or duplicated, and the
 * history must be linearizable.
 *
 * By default, each fault is injected at one step of the cutover. To inject every fault at every step:
 *
 *   KVORUM_TEST_TRIALS=all npm test -- --project cluster shards.slow.test --bail 1
 */
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, inject, test } from 'vitest';
import { Workload } from '../../support/nodes/workload.ts';
import { tagIn } from '../../soak/shards/removals.ts';
import { FAULTS, MOVING, type Trial, Trials, trialsOf } from '../../soak/shards/trials.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { Containers } from './containers.ts';
import { command, leaderAmong, type Machine } from '../../support/faults/machines.ts';

const DEFAULT_TRIALS: readonly Trial[] = [
  ['kill', 'accepted'],
  ['cut', 'released'],
  ['full', 'closing'],
  ['apart', 'released'],
];
const CHOSEN = process.env['KVORUM_TEST_TRIALS'] === 'all' ? trialsOf(FAULTS) : DEFAULT_TRIALS;
const TAGS = {
  moving: tagIn(MOVING.first, MOVING.last),
  main: tagIn(MOVING.last + 1, 13_999),
  s2: tagIn(14_000, 16_383),
};
/**
 * Keys that no client touches. There are enough to need several chunks to copy, and several log entries to
 * delete from the source.
 */
const BALLAST = Array.from({ length: 6000 }, (_, at) => [
  `${TAGS.moving}ballast${at}`,
  `${at},`.padEnd(100, 'x'),
]);
const WRITES_PER_STEP = 10;

let traps: string;
let machines: Containers;
let shards: Record<'main' | 's2', Machine[]>;
let trials: Trials;
/** One for each of the `TAGS`. */
let loads: Workload[] = [];

const progress = (): Promise<unknown> => Promise.all(loads.map((load) => load.progress(WRITES_PER_STEP)));

async function startContainers(): Promise<void> {
  traps = await mkdtemp(join(tmpdir(), 'kvorum-traps-'));
  machines = await Containers.create({
    size: 3,
    clusters: 2,
    ownDisks: true,
    // Without `RES_OPTIONS`, resolving a killed container's name takes 10 s. `scenarios.test.ts` covers that
    // case.
    settings: () => ({ KVORUM_SNAPSHOT_ENTRIES: '2000', RES_OPTIONS: 'timeout:1 attempts:1' }),
    mounts: (id) => [
      {
        source: resolve(import.meta.dirname, '../../soak/shards'),
        target: '/app/test/soak/shards',
        mode: 'ro',
      },
      { source: join(traps, id), target: '/trap' },
    ],
    preload: 'file:///app/test/soak/shards/trap.ts?/trap',
  });
  for (const { id } of machines.all) {
    await mkdir(join(traps, id));
    // The node runs as another user.
    await chmod(join(traps, id), 0o777);
  }
  await Promise.all(machines.all.map((machine) => machines.start(machine)));
  shards = { main: machines.all.slice(0, 3), s2: machines.all.slice(3) };
}

describe.skipIf(inject('machines') === 'processes')('slot migration between two shards', () => {
  beforeAll(async () => {
    await startContainers();
    const strict = ['CONFIG', 'SET', 'cross-slot-requests', 'no'];
    await until('the setting', async () => (await call(await leaderAmong(shards.main), ...strict)) === 'OK');
    const leader = await leaderAmong(shards.main);
    expect(await call(leader, 'MSET', ...BALLAST.flat())).toBe('OK');
    await command(machines, leader, 'shard', 'add', 's2', 'http://n4:7380');
    await machines.kvorum(leader, 'shard', 'move', '14000-16383', 's2');
    trials = new Trials(machines, ({ id }) => join(traps, id));
    loads = Object.values(TAGS).map((tag) =>
      Workload.start({ addresses: () => machines.all, tag, clients: 4, operationsPerSecond: 100 }),
    );
    await progress();
  });
  afterAll(async () => {
    await Promise.all(loads.map((load) => load.abandon()));
    await machines?.dispose();
    await rm(traps, { recursive: true });
  });
  afterEach(async ({ task }) => {
    if (task.result?.state === 'pass') return;
    for (const machine of machines.all) console.error(`--- ${machine.id}\n${await machines.log(machine)}`);
  });

  test.each(CHOSEN)('survives the fault %s at the step %s', async (...trial) => {
    await trials.run(trial);
    await progress();
  });

  test('no write is lost or duplicated, and untouched keys are unchanged', async () => {
    console.log((await Promise.all(loads.map((load) => load.verify()))).join('\n'));
    const owner = await leaderAmong(shards[trials.owner]);
    const values = await call(owner, 'MGET', ...BALLAST.map(([key]) => key!));
    expect(values).toEqual(BALLAST.map(([, value]) => value));
  });
});
