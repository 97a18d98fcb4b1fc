/**
 * Slots move to and fro between two shards of three containers while clients use them, and each move meets
 * one fault. Every move must end, no acknowledged write may be lost or doubled, and the history must be
 * linearizable.
 *
 * A fault begins as soon as the status shows its phase or a later one. A handover takes only milliseconds, so
 * the exact step at which it is hit differs from run to run.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, inject, test } from 'vitest';
import type { MoveStatus, ShardsStatus } from '../../src/server/shards/status.ts';
import { until } from '../integration/cluster.ts';
import { call, send } from '../integration/sharded.ts';
import { expectLinearizable } from '../linearizability/expect.ts';
import { Containers } from './containers.ts';
import { command, leaderOf, type Machine, statusOf } from './machines.ts';
import { SlotLoad, tagIn } from './slot-load.ts';

const MOVING = '6000-9999';
const TAGS = { main: tagIn(0, 5999), moving: tagIn(6000, 9999), s2: tagIn(10_000, 16_383) };
/**
 * Keys that nobody touches. With them the copy takes several chunks, and the old owner has keys to remove.
 */
const BALLAST = Array.from({ length: 400 }, (_, at) => [
  `${TAGS.moving}ballast${at}`,
  `${at},`.padEnd(2000, 'x'),
]);
const PHASES: readonly MoveStatus['phase'][] = ['queued', 'copying', 'handing over', 'ending', 'done'];
/** Longer than most requests between shards take. */
const CUT_MS = 1000;
const SOME = 10;

interface Side {
  readonly name: string;
  readonly nodes: readonly Machine[];
  readonly leader: Machine;
}

/** Resolves when the fault has had its effect and is over. */
type Fault = (old: Side, next: Side) => Promise<void>;

let machines: Containers;
let load: SlotLoad;

async function sideOf(name: string): Promise<Side> {
  const nodes = name === 'main' ? machines.all.slice(0, 3) : machines.all.slice(3);
  return { name, nodes, leader: await leaderOf(machines, nodes) };
}

async function ask<Answer>({ httpPort }: Machine, path: string, body?: object): Promise<Answer> {
  const answer = await fetch(`http://127.0.0.1:${httpPort}/v1/shards${path}`, {
    headers: { authorization: 'Bearer kvorum-test', 'content-type': 'application/json' },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  if (!answer.ok) throw new Error(await answer.text());
  return (await answer.json()) as Answer;
}

/** Returns the old and the new owner of the next move. */
async function sides(): Promise<[Side, Side]> {
  const [main, s2] = await Promise.all([sideOf('main'), sideOf('s2')]);
  let counts: number[] = [];
  await until('both shards to answer', async () => {
    counts = (await ask<ShardsStatus>(main.leader, '')).shards.map(({ slotCount }) => slotCount);
    return counts.reduce((sum, count) => sum + count) === 16_384;
  });
  return counts[0] === 10_000 ? [main, s2] : [s2, main];
}

function followersOf({ nodes, leader }: Side): Machine[] {
  return nodes.filter((node) => node !== leader);
}

async function killLeader(side: Side): Promise<void> {
  await machines.kill(side.leader);
  await leaderOf(machines, followersOf(side));
  await machines.start(side.leader);
}

/** The other shard and the clients still reach the leader. */
async function cutLeader(side: Side): Promise<void> {
  await machines.cut(side.leader, followersOf(side));
  await leaderOf(machines, followersOf(side));
  await machines.heal(side.leader);
}

async function cutShards(old: Side, next: Side): Promise<void> {
  await Promise.all(next.nodes.map((node) => machines.cut(node, old.nodes)));
  await sleep(CUT_MS);
  await Promise.all(next.nodes.map((node) => machines.heal(node)));
}

async function fillDisks({ nodes }: Side): Promise<void> {
  await Promise.all(nodes.map((node) => machines.fillDisk(node)));
  for (const node of nodes)
    await until(`${node.id} to miss space`, async () => (await statusOf(node))?.diskLow === true);
  await sleep(CUT_MS);
  await Promise.all(nodes.map((node) => machines.freeDisk(node)));
}

async function moveWith(phase: MoveStatus['phase'], fault: Fault, bytesPerSecond: number): Promise<void> {
  const [old, next] = await sides();
  const body = { slots: MOVING, to: next.name, bytesPerSecond };
  const [opened] = (await ask<Pick<ShardsStatus, 'moves'>>(next.leader, '/move', body)).moves;
  const reached = async (wanted: MoveStatus['phase']): Promise<boolean> => {
    const move = (await ask<ShardsStatus>(next.leader, '')).moves.find(({ id }) => id === opened?.id);
    if (move?.phase === 'failed') throw new Error(`the move has failed: ${move.note}`);
    return move !== undefined && PHASES.indexOf(move.phase) >= PHASES.indexOf(wanted);
  };
  // Without a pause between two looks, or the short phases would be over.
  await until(phase, async () => {
    for (let looks = 0; looks < 100; looks++) if (await reached(phase)) return true;
    return false;
  });
  await fault(old, next);
  await until('the end of the move', () => reached('done'));
  await load.progress(SOME);
  expect((await sides())[0].name).toBe(next.name);
}

describe.skipIf(inject('machines') === 'processes')('slots move between two shards', () => {
  beforeAll(async () => {
    machines = await Containers.create({ size: 3, clusters: 2, ownDisks: true });
    await Promise.all(machines.all.map((machine) => machines.start(machine)));
    const strict = ['CONFIG', 'SET', 'cross-slot-requests', 'no'];
    await until('the setting', async () => (await call((await sideOf('main')).leader, ...strict)) === 'OK');
    const { leader } = await sideOf('main');
    expect(await call(leader, 'MSET', ...BALLAST.flat())).toBe('OK');
    await command(machines, leader, 'shard', 'add', 's2', 'http://n4:7380');
    await machines.kvorum(leader, 'shard', 'move', '10000-16383', 's2');
    const addresses = machines.all.map(({ port }) => ({ host: '127.0.0.1', port }));
    load = new SlotLoad(addresses, [TAGS.main, TAGS.s2, TAGS.moving, TAGS.moving, TAGS.moving, TAGS.moving]);
    await load.progress(SOME);
  });
  afterAll(async () => {
    await load?.stop();
    await machines?.dispose();
  });
  afterEach(async ({ task }) => {
    if (task.result?.state === 'pass') return;
    for (const machine of machines.all) console.error(`--- ${machine.id}\n${await machines.log(machine)}`);
  });

  // Five faults, so that each one meets both directions in turn.
  describe.each(['copying', 'handing over', 'ending'] as const)('%s', (phase) => {
    test.each<[string, Fault]>([
      ['the leader of the old owner is killed', (old) => killLeader(old)],
      ['the leader of the new owner is killed', (_old, next) => killLeader(next)],
      ['the leader of the old owner loses its followers', (old) => cutLeader(old)],
      ['the leader of the new owner loses its followers', (_old, next) => cutLeader(next)],
      ['the shards lose each other', cutShards],
    ])('%s', (_name, fault) => moveWith(phase, fault, phase === 'copying' ? 2 ** 20 : 2 ** 30));
  });

  // A node looks at its disk once a second, which is too late for the short phases.
  test.each<[string, Fault]>([
    ['old', (old) => fillDisks(old)],
    ['new', (_old, next) => fillDisks(next)],
  ])('copying: the disks of the %s owner are full', (_name, fault) => moveWith('copying', fault, 400_000));

  test('no write is lost or doubled, and the other keys are as they were', async () => {
    await load.stop();
    expect(await load.faults()).toEqual([]);
    expectLinearizable(load.history);
    const [owner] = await sides();
    const [values] = await send(owner.leader, ['MGET', ...BALLAST.map(([key]) => key!)]);
    expect(values).toEqual(BALLAST.map(([, value]) => value));
    const unknown = load.history.filter(({ outcome }) => outcome === null).length;
    console.log(`${load.history.length} operations, ${unknown} of them writes of unknown outcome`);
  });
});
