/**
 * All slots move back and forth between two shards of three processes. Each move meets a fault at one step.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Links } from '../cluster/links.ts';
import { Cluster, type NodeProcess, until } from '../integration/cluster.ts';
import { Sharded } from '../integration/sharded.ts';
import { fill, MiB, onSmallDisk } from '../integration/small-disk.ts';
import { Load } from './load.ts';
import { type Step, STEPS } from './steps.ts';

/** `kill`: the leader. `cut`: the leader's links in its shard. `full`: all disks of the shard. */
export type Fault = 'kill' | 'cut' | 'full';
export type Trial = readonly [Fault, Step];

/** Several chunks, and several entries of the sweep. */
const KEYS = 6000;
const FULL_MS = 1500;
const trapOf = ({ directory }: NodeProcess): string => `${directory}.trap`;

/** Rejects with the first error. */
export async function survive(
  trials: readonly Trial[],
  say: (line: string) => void = () => {},
): Promise<void> {
  const links = new Links();
  const mounted: NodeProcess[] = [];
  const [main, second] = [await Cluster.prepare(), await Cluster.prepare()];
  const sharded = new Sharded(main);
  sharded.shards.set('s2', second);
  let load: Load | undefined;
  try {
    for (const [name, cluster] of sharded.shards) {
      const doors: string[] = [];
      for (const id of ['a', 'b', 'c']) {
        const node = await cluster.add(`${name}${id}`);
        const url = `http://127.0.0.1:${await links.open(node.id, node.httpPort)}`;
        doors.push(`${node.id}=${url}`);
        node.entry = ['--http-url', url, '--snapshot-entries', '2000'];
        node.nodeArgs = [
          '--import',
          `${new URL('trap.ts', import.meta.url).href}?${encodeURIComponent(trapOf(node))}`,
        ];
        if (trials.some(([fault]) => fault === 'full')) mounted.push((onSmallDisk(node, 256 * MiB), node));
      }
      for (const node of cluster.nodes) node.entry = [...node.entry, '--peers', doors.join()];
      await Promise.all(cluster.nodes.map((node) => cluster.launch(node)));
    }
    await sharded.refuseCrossSlot();
    await sharded.add('s2', second);
    load = await Load.start(sharded, KEYS, 200);
    for (const [at, trial] of trials.entries()) {
      const [from, to] = at % 2 === 0 ? ['main', 's2'] : ['s2', 'main'];
      await load.step();
      await moveWith(sharded, links, trial, { from, to });
      await load.step();
      say(`${trial.join(' at ')}: the move is done; longest wait for a key ${load.takeGap()} ms`);
    }
    await sharded.move('0-16383', 'main');
    say(`${await load.end()} operations are linearizable, none is lost or doubled`);
  } finally {
    await load?.abandon();
    for (const { directory } of mounted) execFileSync('umount', ['--lazy', directory]);
    await Promise.all([sharded.stop(), links.close()]);
  }
}

async function moveWith(
  sharded: Sharded,
  links: Links,
  [fault, step]: Trial,
  sides: Record<'from' | 'to', string>,
): Promise<void> {
  const cluster = sharded.shards.get(sides[STEPS[step].side])!;
  await cluster.converged();
  const leader = await cluster.leader();
  const known = (await sharded.status()).moves.map(({ id }) => id);
  const newMove = async (): Promise<{ id: string } | undefined> =>
    (await sharded.status()).moves.find(({ id }) => !known.includes(id));
  writeFileSync(trapOf(leader), step);
  // The answer may be lost in the fault.
  const asked = sharded.ask('POST', '/move', { slots: '0-16383', to: sides.to }).catch(String);
  await until(`the step ${step}`, () => !existsSync(trapOf(leader)));
  if (fault === 'kill') {
    await cluster.kill(leader);
    await cluster.launch(leader);
  } else if (fault === 'cut') {
    links.hold(leader.id, 'both');
    leader.process?.kill('SIGCONT');
    await until('another leader', async () => {
      const others = await Promise.all(
        cluster.nodes.filter((node) => node !== leader).map((node) => cluster.status(node)),
      );
      return others.some((status) => status?.role === 'leader');
    });
    await sleep(500);
    links.mend(leader.id);
  } else {
    for (const node of cluster.nodes) await fill(node, 0);
    leader.process?.kill('SIGCONT');
    await sleep(FULL_MS);
    for (const { directory } of cluster.nodes) rmSync(join(directory, 'filler'));
  }
  // The process may have frozen only after the first signal.
  leader.process?.kill('SIGCONT');
  const answer = await asked;
  await until(`the move (${JSON.stringify(answer)})`, async () => (await newMove()) !== undefined);
  const [ended] = await sharded.ended({ moves: [(await newMove())!] });
  if (ended?.phase !== 'done') throw new Error(`${fault} at ${step}: ${JSON.stringify(ended)}`);
}
