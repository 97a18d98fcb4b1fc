/**
 * Measures the CPU time of idle nodes: a single one, and the cluster that `kvorum init` installs. Each round
 * starts new nodes of all builds, in alternating order, and measures them during the same seconds.
 *
 *   npm run bench -- idle [--rounds 5] [--settle 10] [--seconds 30] [--against BUILT_CHECKOUT]
 */
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { InstalledCluster } from '../test/support/nodes/installed.ts';
import { stopProcess } from '../test/support/processes.ts';
import { adopt, freshFolder, startKvorum } from './processes.ts';
import { short, table } from './report/text.ts';
import { median } from './results.ts';
import { watchUsage } from './usage.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    settle: { type: 'string', default: '10' },
    seconds: { type: 'string', default: '30' },
    against: { type: 'string' },
  },
});
const checkouts = [resolve(import.meta.dirname, '..'), ...(values.against ? [resolve(values.against)] : [])];
const seconds = Number(values.seconds);

interface Nodes {
  readonly pids: Readonly<Record<string, number | undefined>>;
  stop(): Promise<unknown>;
}

async function startNodes(checkout: string): Promise<Nodes> {
  const program = join(checkout, 'dist/cli/main.js');
  const single = await startKvorum(1, freshFolder('idle'), { program });
  const cluster = await new InstalledCluster([], program).bootstrap();
  adopt(
    cluster.nodes.flatMap((node) => node.process ?? []),
    cluster.root,
  );
  return {
    pids: {
      'single node': single[0]?.process.pid,
      leader: (await cluster.leader()).process?.pid,
      follower: (await cluster.follower()).process?.pid,
    },
    stop: () => Promise.all([cluster.destroy(), ...single.map((node) => stopProcess(node.process))]),
  };
}

/** The figures of each row, by checkout and round. */
const rows = new Map<string, number[][]>();

function record(row: string, at: number, us: number): void {
  const figures = rows.get(row) ?? checkouts.map((): number[] => []);
  figures[at]?.push(us / 1000);
  rows.set(row, figures);
}

for (let round = 0; round < Number(values.rounds); round += 1) {
  const order = [...checkouts.entries()];
  const started = new Map<number, Nodes>();
  for (const [at, checkout] of round % 2 === 0 ? order : order.toReversed())
    started.set(at, await startNodes(checkout));
  await sleep(1000 * Number(values.settle));
  const watches = [...started].flatMap(([at, { pids }]) =>
    Object.entries(pids).map(([role, pid]) => ({ at, role, usage: watchUsage(pid) })),
  );
  await sleep(1000 * seconds);
  for (const { at, role, usage } of watches) {
    const { cpuUs, mainThreadUs } = usage(seconds);
    record(role, at, cpuUs);
    record(`${role}, main thread`, at, mainThreadUs);
  }
  for (const nodes of started.values()) await nodes.stop();
}

const lines = [...rows].map(([name, figures]) => {
  const [own = NaN, other] = figures.map((all) => median(all));
  return [name, short(own), ...(other === undefined ? [] : [short(other), short(own / other)])];
});
console.log(
  table(['median, ms of CPU per s', 'kvorum', ...(values.against ? ['other', 'ratio'] : [])], lines),
);
