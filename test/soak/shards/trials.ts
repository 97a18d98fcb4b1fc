/**
 * Slots migrate back and forth between two shards of three nodes, and each migration suffers a fault at one
 * exact step. The leader is frozen at that step by `trap.ts` until the fault is in place. The nodes are
 * processes (`processes.ts`) or containers (`../../suites/cluster/shards.slow.test.ts`).
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ShardsStatus } from '../../../src/server/shards/admin/status-types.ts';
import {
  caughtUp,
  leaderAmong,
  type Machine,
  type Machines,
  SECRET,
  statusOf,
} from '../../support/faults/machines.ts';
import { request } from '../../support/nodes/cluster.ts';
import { crash, fullDisk, shardPartition, split } from '../faults.ts';
import { until, waitFor } from '../../support/wait.ts';
import { whileRemoving } from './removals.ts';
import { CAUGHT, type Step, STEPS } from './steps.ts';

/**
 * `kill` kills the leader. `cut` partitions the leader from its followers. `full` fills all disks of the
 * shard. `apart` partitions the two shards from each other.
 */
export const FAULTS = ['kill', 'cut', 'full', 'apart'] as const;
export type Fault = (typeof FAULTS)[number];
export type Trial = readonly [Fault, Step];

/** The slots that migrate. */
export const MOVING = { first: 0, last: 11_999 } as const;
/**
 * Each fault, and how many ms it lasts after the shard has noticed it. The shards are apart for longer than
 * the target waits for a chunk, so that it retries.
 */
const PLANS = {
  kill: [crash, 0],
  cut: [split, 500],
  full: [fullDisk, 500],
  apart: [shardPartition, 3200],
} as const;
const MISSES_MAX = 3;

/** Returns a trial of each of the faults at each step. */
export function trialsOf(faults: readonly Fault[]): Trial[] {
  return faults.flatMap((fault) => (Object.keys(STEPS) as Step[]).map((step): Trial => [fault, step]));
}

export class Trials {
  readonly #machines: Machines;
  readonly #trapOf: (node: Machine) => string;
  /** The shard that currently owns the migrating slots. */
  owner: 'main' | 's2' = 'main';

  /** `trapOf` returns a node's directory for `trap.ts`, on the host. */
  constructor(machines: Machines, trapOf: (node: Machine) => string) {
    this.#machines = machines;
    this.#trapOf = trapOf;
  }

  /** Runs one trial. Rejects unless the migration succeeds. */
  async run([fault, step]: Trial): Promise<void> {
    for (let misses = 0; misses < MISSES_MAX; misses++)
      if (await whileRemoving(this.#machines.all, MOVING, () => this.#moveWith(fault, step))) return;
    throw new Error(`${fault} at ${step}: the leader changed before the step in ${MISSES_MAX} migrations`);
  }

  /**
   * Resolves to false if an election happened before the step. No fault is injected into such a migration.
   */
  async #moveWith(fault: Fault, step: Step): Promise<boolean> {
    const machines = this.#machines;
    const shards = { main: machines.all.slice(0, 3), s2: machines.all.slice(3) };
    const to = this.owner === 'main' ? 's2' : 'main';
    const [own, other] =
      STEPS[step].side === 'to' ? ([to, this.owner] as const) : ([this.owner, to] as const);
    const [nodes, otherShard] = [shards[own], shards[other]];
    const [leader, via] = await Promise.all([settledLeader(nodes), settledLeader(otherShard)]);
    const followers = nodes.filter((node) => node !== leader);
    const term = (await statusOf(leader))?.term;
    const known = (await ask<ShardsStatus>(via, '')).moves.map(({ id }) => id);

    const caught = join(this.#trapOf(leader), CAUGHT);
    const release = (): void => rmSync(caught, { force: true });
    writeFileSync(join(this.#trapOf(leader), step), '');
    // The fault may cause the response to be lost.
    const asked = ask(via, '/move', { slots: `${MOVING.first}-${MOVING.last}`, to }).catch(String);
    await until(`the step ${step}`, () => existsSync(caught));
    const isHit = (await Promise.all(followers.map(statusOf))).every((status) => status?.term === term);
    if (isHit) {
      const [plan, durationMs] = PLANS[fault];
      const victims = fault === 'full' ? nodes : [leader];
      const { begin, noticed, end } = plan({ machines, shard: nodes, victims });
      await begin();
      // The current leader would finish the cutover in preallocated space and notice nothing. So wait for
      // the next leader, which has had time to check its disk.
      if (fault === 'full') await leaderAmong(followers);
      release();
      if (fault === 'kill' || fault === 'cut') await leaderAmong(followers);
      await noticed?.();
      await sleep(durationMs);
      await end();
    } else release();

    const move = await waitFor(`the end of the migration (${JSON.stringify(await asked)})`, async () => {
      const found = (await ask<ShardsStatus>(via, '')).moves.find(({ id }) => !known.includes(id));
      return found !== undefined && found.endedAt > 0 && found;
    });
    if (move.phase !== 'done') throw new Error(`${fault} at ${step}: ${JSON.stringify(move)}`);
    this.owner = to;
    return isHit;
  }
}

async function settledLeader<Node extends Machine>(all: readonly Node[]): Promise<Node> {
  await caughtUp(all);
  return leaderAmong(all);
}

/** Sends an HTTP request to a node. `path` is relative to `/v1/shards`. */
async function ask<Result>(node: Machine, path: string, body?: object): Promise<Result> {
  const response = await request(node, `${body ? 'POST' : 'GET'} /v1/shards${path}`, body, {
    secret: SECRET,
  });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as Result;
}
