/**
 * `npm run bench -- metrics`: the cost of metrics for a node under pipelined load. One node with scrapes and
 * one without are loaded concurrently, so that the machine's noise affects both. `--against` runs the second
 * one from another checkout, which adds the cost of counting to the comparison. Differences are medians over
 * the rounds.
 *
 * Options: --rounds N (24), --against <folder of a checkout with its node_modules>.
 */
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Redis } from 'ioredis';
import { stopProcess } from '../test/support/processes.ts';
import { randomKeysFor, withClients } from './load.ts';
import { freePorts, freshFolder, HOST, removeFolder, start, until } from './processes.ts';
import { askResp, connectResp, fillResp } from './resp-load.ts';
import { type Workload, workloadOf } from './workloads.ts';

/** Length of a run in seconds. Each run has one scrape, so scrapes are seven times as frequent as usual. */
const SECONDS = 2;
/** Processes of the same program differ in speed, so new ones are started after this many rounds. */
const ROUNDS_PER_PROCESS = 3;
const IDLE_SCRAPES = 100;
const PIPELINED = [workloadOf('SET', { pipeline: 16 }), workloadOf('GET', { pipeline: 16 })];

interface Node {
  readonly port: number;
  readonly scrape: () => Promise<string>;
  readonly cpuMs: () => Promise<number>;
  readonly stop: () => Promise<void>;
}

interface Run {
  readonly perSecond: number;
  readonly cpuNs: number;
}

const { values: options } = parseArgs({
  options: { rounds: { type: 'string', default: '24' }, against: { type: 'string' } },
});
const rounds = Number(options.rounds);
if (!Number.isInteger(rounds) || rounds < 1)
  throw new Error(`--rounds: ${options.rounds} is not a positive whole number`);
const variants = ['not scraped', 'scraped'];
const here = join(import.meta.dirname, '..');
const runs = new Map<string, Run[]>();

for (let first = 0; first < rounds; first += ROUNDS_PER_PROCESS) {
  const [other, own] = await Promise.all([startNode(resolve(options.against ?? here)), startNode(here)]);
  for (const workload of PIPELINED) {
    const both = (): Promise<Run[]> =>
      Promise.all([runOn(other, workload, false), runOn(own, workload, true)]);
    await both();
    for (let round = first; round < Math.min(rounds, first + ROUNDS_PER_PROCESS); round += 1)
      for (const [at, run] of (await both()).entries()) {
        const key = `${workload.verb} ${variants[at]}`;
        runs.set(key, [...(runs.get(key) ?? []), run]);
      }
  }
  if (first === 0) await reportScrape(own);
  await Promise.all([own.stop(), other.stop()]);
}
for (const { verb } of PIPELINED) for (const variant of variants) report(verb, variant);

async function startNode(checkout: string): Promise<Node> {
  const folder = freshFolder('metrics');
  const [port = 0, httpPort = 0] = await freePorts(2);
  const args = ['--port', `${port}`, '--http-port', `${httpPort}`, '--data-dir', join(folder, 'data')];
  const child = start(process.execPath, [join(checkout, 'src/cli/main.ts'), 'serve', ...args], folder);
  await until('the node leads', async () =>
    (await askResp(HOST, port, ['SET', 'a', '1'])) === '+OK' ? true : null,
  );
  await fillResp(HOST, port);
  const redis = new Redis(port, HOST);
  return {
    port,
    async scrape() {
      const response = await fetch(`http://${HOST}:${httpPort}/metrics`);
      if (!response.ok) throw new Error(`/metrics responded with ${response.status}`);
      return response.text();
    },
    async cpuMs() {
      const times = (await redis.info('cpu')).matchAll(/used_cpu_(?:sys|user):(\S+)/g);
      return [...times].reduce((sum, [, seconds]) => sum + Number(seconds) * 1000, 0);
    },
    async stop() {
      redis.disconnect();
      await stopProcess(child);
      removeFolder(folder);
    },
  };
}

async function runOn(node: Node, workload: Workload, scraped: boolean): Promise<Run> {
  const before = await node.cpuMs();
  const [{ opsPerSecond, operations }] = await withClients(
    workload,
    (_, client) => connectResp(HOST, node.port, workload, client),
    (run) => Promise.all([run(randomKeysFor(workload.keys, SECONDS)), scraped ? node.scrape() : null]),
  );
  return { perSecond: opsPerSecond, cpuNs: (((await node.cpuMs()) - before) * 1e6) / operations };
}

async function reportScrape(node: Node): Promise<void> {
  const { length } = await node.scrape();
  const before = await node.cpuMs();
  for (let count = 0; count < IDLE_SCRAPES; count += 1) await node.scrape();
  const ms = ((await node.cpuMs()) - before) / IDLE_SCRAPES;
  console.log(`one scrape: ${length} bytes, ${ms.toFixed(2)} ms of CPU`);
}

/** Prints medians, and the differences to the first variant in the same round, with their quartiles. */
function report(verb: string, variant: string): void {
  const own = runs.get(`${verb} ${variant}`) ?? [];
  const base = runs.get(`${verb} ${variants[0]}`) ?? [];
  const column = (field: keyof Run, unit: string): string => {
    const values = own.map((run) => run[field]);
    const changes = values.map((value, at) => 100 * (value / (base[at]?.[field] ?? Number.NaN) - 1));
    const [low, middle, high] = [0.25, 0.5, 0.75].map((share) => quantile(changes, share).toFixed(1));
    const change = own === base ? '' : `, ${middle} % (${low} to ${high})`;
    return `${Math.round(quantile(values, 0.5))}${unit}${change}`;
  };
  console.log(
    `${verb} ${variant.padEnd(12)} ${column('perSecond', '/s').padEnd(36)} ${column('cpuNs', ' ns of CPU each')}`,
  );
}

function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const at = (sorted.length - 1) * share;
  return ((sorted[Math.floor(at)] ?? 0) + (sorted[Math.ceil(at)] ?? 0)) / 2;
}
