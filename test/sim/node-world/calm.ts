/** A world without random faults, for scripted scenarios. */
import { ZERO } from '../origin.ts';
import type { Machine } from './machine.ts';
import { NodeWorld, type NodeWorldOptions } from './world.ts';

export const CALM: NodeWorldOptions = {
  seed: 1,
  origin: ZERO,
  voters: 3,
  learners: 0,
  majorityHasCorrectClocks: true,
  heartbeatMs: 20,
  segmentBytes: 12_288,
  snapshotEntries: 20,
  snapshotBytes: 1_000_000,
  chunkBytes: 3000,
  clients: 3,
  client: {
    thinkMs: 5,
    timeoutMs: 1000,
    readRate: 0.2,
    keys: 2,
    lifeMs: 200,
    paddingBytes: 100,
    pipeline: 3,
    idempotentRate: 0,
  },
  generating: 0,
  scripting: 0,
  waiting: 0,
  waitingKeys: 1,
  wild: false,
  watch: null,
};

/** Returns a running cluster that has already served some writes. */
export async function calm(changes: Partial<NodeWorldOptions> = {}): Promise<NodeWorld> {
  const world = new NodeWorld({ ...CALM, ...changes });
  const { coverage } = world;
  const written = (): number =>
    coverage.of('writes acknowledged') + coverage.of('generated commands completed');
  await world.runUntil('some writes', () => written() > 50, 10_000);
  return world;
}

export function leaderOf(world: NodeWorld): Machine {
  const leader = world.leader();
  if (leader === null) throw new Error('there is no leader');
  return leader;
}

export function followerOf(world: NodeWorld): Machine {
  return world.machines.find((machine) => machine !== world.leader())!;
}

export async function moreWrites(world: NodeWorld, count = 50): Promise<void> {
  const before = world.coverage.of('writes acknowledged');
  await world.runUntil(
    'more writes',
    () => world.coverage.of('writes acknowledged') >= before + count,
    30_000,
  );
}

export async function converge(world: NodeWorld): Promise<void> {
  world.clientsActive = false;
  await world.runUntil('all nodes equal', () => world.isQuiet && world.hasConverged(), 30_000);
  world.compareAll();
  for (const client of world.clients) client.readEverything();
  await world.runUntil('everything is read', () => world.clients.every(({ isIdle }) => isIdle), 30_000);
}
