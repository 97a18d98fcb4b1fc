/**
 * Slots migrate back and forth between two shards of three nodes, and each migration suffers a fault at one
 * exact step. The leader is frozen at that step by `trap.ts` until the fault is in place. A {@link Rig}
 * provides the nodes, either as processes (`faults.ts`) or as containers (`../cluster/shards.test.ts`).
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ShardsStatus } from '../../src/server/shards/admin/status-types.ts';
import { fillDisk, freeDisk } from '../cluster/disks.ts';
import { caughtUp, leaderAmong, type Machine, SECRET, statusOf } from '../cluster/machines.ts';
import { request } from '../integration/cluster.ts';
import { until, waitFor } from '../support/wait.ts';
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
/** How long a partition or a full disk lasts after the shard has noticed it. */
const FAULT_DURATION_MS = 500;
/** Longer than the target waits for a chunk, so that it retries. */
const SHARD_PARTITION_MS = 3200;
const MISSES_MAX = 3;

export interface Rig<Node extends Machine> {
  /** `main` owns the moving slots at first. */
  readonly shards: Readonly<Record<'main' | 's2', readonly Node[]>>;
  /** The node's directory for `trap.ts`, on the host. */
  trapOf(node: Node): string;
  /** Where the node's own disk is mounted on the host. */
  diskOf(node: Node): string;
  kill(node: Node): Promise<unknown>;
  start(node: Node): Promise<void>;
  /** Silently drops the traffic between `some` and `others`, until the returned function is called. */
  cut(some: readonly Node[], others: readonly Node[]): Promise<() => unknown>;
}

/** The shard whose log records the step, while its leader is frozen. */
interface Scene<Node> {
  readonly leader: Node;
  readonly followers: readonly Node[];
  readonly otherShard: readonly Node[];
  readonly release: () => void;
}

/** Returns a trial of each of the faults at each step. */
export function trialsOf(faults: readonly Fault[]): Trial[] {
  return faults.flatMap((fault) => (Object.keys(STEPS) as Step[]).map((step): Trial => [fault, step]));
}

export class Trials<Node extends Machine> {
  readonly #rig: Rig<Node>;
  /** The shard that currently owns the migrating slots. */
  owner: 'main' | 's2' = 'main';

  constructor(rig: Rig<Node>) {
    this.#rig = rig;
  }

  /** Runs one trial. Rejects unless the migration succeeds. */
  async run([fault, step]: Trial): Promise<void> {
    const nodes = Object.values(this.#rig.shards).flat();
    for (let misses = 0; misses < MISSES_MAX; misses++)
      if (await whileRemoving(nodes, MOVING, () => this.#moveWith(fault, step))) return;
    throw new Error(`${fault} at ${step}: the leader changed before the step in ${MISSES_MAX} migrations`);
  }

  /**
   * Resolves to false if an election happened before the step. No fault is injected into such a migration.
   */
  async #moveWith(fault: Fault, step: Step): Promise<boolean> {
    const rig = this.#rig;
    const to = this.owner === 'main' ? 's2' : 'main';
    const [own, other] =
      STEPS[step].side === 'to' ? ([to, this.owner] as const) : ([this.owner, to] as const);
    const [nodes, otherShard] = [rig.shards[own], rig.shards[other]];
    const [leader, via] = await Promise.all([settledLeader(nodes), settledLeader(otherShard)]);
    const followers = nodes.filter((node) => node !== leader);
    const term = (await statusOf(leader))?.term;
    const known = (await ask<ShardsStatus>(via, '')).moves.map(({ id }) => id);

    const caught = join(rig.trapOf(leader), CAUGHT);
    const release = (): void => rmSync(caught, { force: true });
    writeFileSync(join(rig.trapOf(leader), step), '');
    // The fault may cause the response to be lost.
    const asked = ask(via, '/move', { slots: `${MOVING.first}-${MOVING.last}`, to }).catch(String);
    await until(`the step ${step}`, () => existsSync(caught));
    const isHit = (await Promise.all(followers.map(statusOf))).every((status) => status?.term === term);
    if (isHit) await this.#injectFault(fault, { leader, followers, otherShard, release });
    else release();

    const move = await waitFor(`the end of the migration (${JSON.stringify(await asked)})`, async () => {
      const found = (await ask<ShardsStatus>(via, '')).moves.find(({ id }) => !known.includes(id));
      return found !== undefined && found.endedAt > 0 && found;
    });
    if (move.phase !== 'done') throw new Error(`${fault} at ${step}: ${JSON.stringify(move)}`);
    this.owner = to;
    return isHit;
  }

  /** Injects the fault. Resolves when it has taken effect and been removed. */
  async #injectFault(
    fault: Fault,
    { leader, followers, otherShard, release }: Scene<Node>,
  ): Promise<unknown> {
    const rig = this.#rig;
    const nodes = [leader, ...followers];
    switch (fault) {
      case 'kill':
        await rig.kill(leader);
        release();
        await leaderAmong(followers);
        return rig.start(leader);
      case 'cut': {
        const heal = await rig.cut([leader], followers);
        release();
        await leaderAmong(followers);
        await sleep(FAULT_DURATION_MS);
        return heal();
      }
      case 'full':
        await Promise.all(nodes.map((node) => fillDisk(rig.diskOf(node))));
        // The current leader would finish the cutover in preallocated space and notice nothing. So wait for
        // the next leader, which has had time to check its disk.
        await leaderAmong(followers);
        release();
        for (const node of nodes)
          await until(
            `${node.id} to report low disk space`,
            async () => (await statusOf(node))?.diskLow === true,
          );
        await sleep(FAULT_DURATION_MS);
        return Promise.all(nodes.map((node) => freeDisk(rig.diskOf(node))));
      case 'apart': {
        const heal = await rig.cut(nodes, otherShard);
        release();
        await sleep(SHARD_PARTITION_MS);
        return heal();
      }
    }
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
