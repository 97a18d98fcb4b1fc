import { expect, test } from 'vitest';
import { registrationOf } from '../../../soak/locks/protocol.ts';
import { planNodes } from '../nemesis.ts';
import type { NodeWorld } from '../world.ts';
import { ClientProcess } from './client-process.ts';
import { simulatedLibrary } from './library.ts';
import { LockWorld, simulateLocks } from './world.ts';

const TTL_MS = 10_000;
const SEEDS = [1, 2, 3];

test.each([1, 2, 3, 4, 5, 2548])(
  'seed %i violates no invariant, and produces the same run twice',
  async (seed) => {
    const run = await simulateLocks(seed);
    expect(run.failure).toBeNull();
    expect(await simulateLocks(seed)).toEqual(run);
  },
);

/** Starts three nodes and a client that has registered a key with its lease. */
async function registered(seed: number) {
  const stage = new LockWorld({ ...planNodes(seed, null).options, voters: 3, learners: 0 });
  const { world } = stage;
  const process = new ClientProcess(stage, 'client');
  let key = '';
  await stage.start();
  void (async () => {
    const { id } = await simulatedLibrary(process.environment, 1000).coordinator.lease({ ttl: TTL_MS });
    await process.environment.connect().send([['SET', registrationOf(id), 'up', 'LEASE', `${id}`]], 1000);
    key = registrationOf(id);
  })();
  await world.runUntil('a registration', () => key !== '', 30_000);
  await world.run(world.random.between(1000, TTL_MS));
  const isGone = (): boolean =>
    world.leader()?.driver?.caughtUp === true && world.leader()?.query('GET', key) === null;
  return { world, process, key, isGone };
}

/** Each starts an outage, and returns a function that ends it. */
const OUTAGES: Readonly<Record<string, (world: NodeWorld) => () => void>> = {
  'both followers are down': (world) => {
    const followers = world.machines.filter((machine) => machine !== world.leader());
    for (const machine of followers) world.crash(machine, true);
    return () => followers.forEach((machine) => machine.start());
  },
  'all nodes are down': (world) => {
    for (const machine of world.machines) world.crash(machine, true);
    return () => world.machines.forEach((machine) => machine.start());
  },
  'all nodes are partitioned': ({ machines, network }) => {
    const ids = machines.map(({ id }) => id);
    network.cutBetween(ids, ids);
    return () => network.heal();
  },
  'all nodes are paused': (world) => {
    for (const machine of world.machines) world.pause(machine, 30_000);
    return () => {};
  },
};

test.each(Object.keys(OUTAGES))('a live client keeps its key, unchanged, if %s for 30 s', async (outage) => {
  for (const seed of SEEDS) {
    const { world, key } = await registered(seed);
    const version = world.leader()!.query('KVORUM.VERSION', key);
    const changed: string[] = [];
    for (const { driver } of world.machines)
      driver!.events.watch({ changed: (name) => void changed.push(name) });
    const end = OUTAGES[outage]!(world);
    await world.run(30_000);
    end();
    await world.run(3 * TTL_MS);
    expect(version).not.toBeNull();
    for (const machine of world.machines) expect(machine.query('KVORUM.VERSION', key)).toEqual(version);
    expect(changed).toEqual([]);
  }
});

test.each(SEEDS)("a dead client's key goes within the TTL plus one second (seed %i)", async (seed) => {
  const { world, process, isGone } = await registered(seed);
  process.kill();
  await world.runUntil('the key is deleted', isGone, TTL_MS + 1000);
});

test.each([700, 2000, 4000])(
  "a dead client's key goes if the leader is killed after every %i ms",
  async (ms) => {
    const { world, process, isGone } = await registered(ms);
    process.kill();
    // A leader's last half second may not be counted.
    for (let left = Math.ceil(TTL_MS / (ms - 500)) + 1; left > 0 && !isGone(); left -= 1) {
      const leader = world.leader()!;
      world.crash(leader, false);
      await world.runUntil('a new leader', () => world.leader() !== null, 30_000);
      leader.start();
      await world.run(ms);
    }
    expect(isGone()).toBe(true);
  },
);
