/**
 * Slots move back and forth between two shards of three nodes, and each move meets a fault at one exact step:
 * the leader stands still in its trap (`trap.ts`) until the fault is in place. A {@link Rig} says what the
 * nodes are: processes (`faults.ts`) or containers (`../cluster/shards.test.ts`).
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { MoveStatus, ShardsStatus } from '../../src/server/shards/status.ts';
import { fillDisk, freeDisk } from '../cluster/disks.ts';
import { caughtUp, leaderOf, type Machine, SECRET, statusOf } from '../cluster/machines.ts';
import { until, urlOf } from '../integration/cluster.ts';
import { whileRemoving } from './removals.ts';
import { CAUGHT, type Step, STEPS } from './steps.ts';

/**
 * `kill`: the leader. `cut`: the leader's links to its followers. `full`: all disks of the shard. `apart`:
 * all links between the two shards.
 */
export const FAULTS = ['kill', 'cut', 'full', 'apart'] as const;
export type Fault = (typeof FAULTS)[number];
export type Trial = readonly [Fault, Step];

/** The slots that move. */
export const MOVING = { first: 0, last: 11_999 } as const;
/** How long cut links and full disks last after the shard has noticed them. */
const LASTS_MS = 500;
/** Longer than the new owner waits for a chunk, so that it asks again. */
const APART_MS = 3200;
const MISSES_MAX = 3;

export interface Rig<Node extends Machine> {
  /** `main` owns the moving slots at first. */
  readonly shards: Readonly<Record<'main' | 's2', readonly Node[]>>;
  /** The directory of the node's trap, on this machine. */
  trapOf(node: Node): string;
  /** Where the node's own disk is mounted, on this machine. */
  diskOf(node: Node): string;
  kill(node: Node): Promise<unknown>;
  start(node: Node): Promise<void>;
  /** Silently drops the traffic between `some` and `others`, until the result is called. */
  cut(some: readonly Node[], others: readonly Node[]): Promise<() => unknown>;
}

/** The shard whose log has the step, with its leader in the trap. */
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
  /** The shard that has the moving slots. */
  owner: 'main' | 's2' = 'main';

  constructor(rig: Rig<Node>) {
    this.#rig = rig;
  }

  /** Rejects unless the move ends well. */
  async run([fault, step]: Trial): Promise<void> {
    const nodes = Object.values(this.#rig.shards).flat();
    for (let misses = 0; misses < MISSES_MAX; misses++)
      if (await whileRemoving(nodes, MOVING, () => this.#moveWith(fault, step))) return;
    throw new Error(`${fault} at ${step}: the leader changed before the step in ${MISSES_MAX} moves`);
  }

  /** Resolves to false if an election came before the step. Such a move meets no fault. */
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
    // The answer may be lost in the fault.
    const asked = ask(via, '/move', { slots: `${MOVING.first}-${MOVING.last}`, to }).catch(String);
    await until(`the step ${step}`, () => existsSync(caught));
    const isHit = (await Promise.all(followers.map(statusOf))).every((status) => status?.term === term);
    if (isHit) await this.#suffer(fault, { leader, followers, otherShard, release });
    else release();

    let move: MoveStatus | undefined;
    await until(`the end of the move (${JSON.stringify(await asked)})`, async () => {
      move = (await ask<ShardsStatus>(via, '')).moves.find(({ id }) => !known.includes(id));
      return move !== undefined && move.endedAt > 0;
    });
    if (move?.phase !== 'done') throw new Error(`${fault} at ${step}: ${JSON.stringify(move)}`);
    this.owner = to;
    return isHit;
  }

  /** Resolves when the fault has had its effect and is over. */
  async #suffer(fault: Fault, { leader, followers, otherShard, release }: Scene<Node>): Promise<unknown> {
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
        await sleep(LASTS_MS);
        return heal();
      }
      case 'full':
        await Promise.all(nodes.map((node) => fillDisk(rig.diskOf(node))));
        // The leader would end a handover in space that it has taken before, and notice nothing. The next one
        // has had time to look at its disk.
        await leaderAmong(followers);
        release();
        for (const node of nodes)
          await until(`${node.id} to miss space`, async () => (await statusOf(node))?.diskLow === true);
        await sleep(LASTS_MS);
        return Promise.all(nodes.map((node) => freeDisk(rig.diskOf(node))));
      case 'apart': {
        const heal = await rig.cut(nodes, otherShard);
        release();
        await sleep(APART_MS);
        return heal();
      }
    }
  }
}

export async function leaderAmong<Node extends Machine>(all: readonly Node[]): Promise<Node> {
  const leader = await leaderOf({ all, isUp: () => true });
  return all.find((node) => node === leader)!;
}

async function settledLeader<Node extends Machine>(all: readonly Node[]): Promise<Node> {
  await caughtUp({ all, isUp: () => true });
  return leaderAmong(all);
}

/** `path`: behind `/v1/shards`. */
async function ask<Answer>(node: Machine, path: string, body?: object): Promise<Answer> {
  const answer = await fetch(`${urlOf(node)}/v1/shards${path}`, {
    headers: { authorization: `Bearer ${SECRET}`, 'content-type': 'application/json' },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  if (!answer.ok) throw new Error(await answer.text());
  return (await answer.json()) as Answer;
}
