/** Runs the trials of `trials.ts` on local processes. */
import { mkdirSync } from 'node:fs';
import type { Machine } from '../../support/faults/machines.ts';
import { Processes } from '../../support/faults/processes.ts';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { Load } from './load.ts';
import { type Trial, Trials } from './trials.ts';

/** Enough keys to need several chunks to copy, and several log entries to delete from the source. */
const KEYS = 6000;

/** Runs the trials under load. Rejects with the first error. */
export async function survive(
  chosen: readonly Trial[],
  say: (line: string) => void = () => {},
): Promise<void> {
  const ownDisks = chosen.some(([fault]) => fault === 'full');
  const args = ['--snapshot-entries', '2000'];
  const machines = await Processes.create({ size: 3, clusters: 2, args, ownDisks, preloads: ['trap'] });
  const { sharded } = machines;
  const trapOf = (node: Machine): string => `${machines.diskOf(node as NodeProcess)}.trap`;
  let load: Load | undefined;
  try {
    for (const node of machines.all) mkdirSync(trapOf(node));
    await machines.bootstrap();
    load = await Load.start(sharded, KEYS, 1000);
    const trials = new Trials(machines, trapOf);
    await load.step();
    for (const trial of chosen) {
      await trials.run(trial);
      await load.step();
      say(`${trial.join(' at ')}: the migration is done; longest wait for a key ${load.takeGap()} ms`);
    }
    await sharded.move('0-16383', 'main');
    say(await load.verify());
    await Promise.all(machines.clusters.map((cluster) => cluster.compareDigests()));
  } finally {
    await load?.abandon();
    await machines.dispose();
  }
}
