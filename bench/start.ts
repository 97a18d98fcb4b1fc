/**
 * Measures start times as whole processes, with warm caches. Builds take turns in each round.
 *
 *   npm run bench -- start [--rounds 11] [--against BUILT_CHECKOUT]
 */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type * as testing from '../src/test-server/index.ts';
import { stopProcess } from '../test/support/processes.ts';
import { freshFolder, HOST, type KvorumNode, startKvorum, until } from './processes.ts';
import { short, table } from './report/text.ts';
import { median } from './results.ts';
import { ask } from './systems.ts';

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '11' }, against: { type: 'string' } },
});
const checkouts = [resolve(import.meta.dirname, '..'), ...(values.against ? [resolve(values.against)] : [])];

async function timed(work: () => unknown): Promise<number> {
  const startedAt = performance.now();
  await work();
  return performance.now() - startedAt;
}

/** Starts new nodes, and returns them when the first write is acknowledged. */
async function firstWrite(count: number, program: string): Promise<KvorumNode[]> {
  const nodes = await startKvorum(count, freshFolder('start'), { program });
  const write = async (node: KvorumNode): Promise<void> => {
    if (!(await ask(node, 'SET', 'a', '1')).includes('OK')) throw new Error('not acknowledged');
  };
  await until('the first write', () => Promise.any(nodes.map(write)));
  return nodes;
}

/** Returns no durations for a build without `kvorum/testing`. */
async function testServer(checkout: string): Promise<Record<string, number>> {
  const file = join(checkout, 'dist/test-server/index.js');
  if (!existsSync(file)) return {};
  const { startServer } = (await import(file)) as typeof testing;
  const startedAt = performance.now();
  await using server = await startServer();
  if (!(await ask(server, 'SET', 'a', '1')).includes('OK')) throw new Error('not acknowledged');
  return {
    '`startServer()`, to its first write': performance.now() - startedAt,
    '`reset()`': await timed(() => server.reset()),
  };
}

/** Returns the duration of each measurement in ms. */
async function round(checkout: string): Promise<Record<string, number>> {
  const program = join(checkout, 'dist/cli/main.js');
  const run = (...args: string[]): unknown => execFileSync(process.execPath, args, { cwd: checkout });
  let nodes: KvorumNode[] = [];
  const single = await timed(async () => (nodes = await firstWrite(1, program)));
  const repl = await timed(() => run(program, 'repl', `${HOST}:${nodes[0]?.port}`, 'GET', 'a'));
  await Promise.all(nodes.map((node) => stopProcess(node.process)));
  const cluster = await timed(async () => (nodes = await firstWrite(3, program)));
  await Promise.all(nodes.map((node) => stopProcess(node.process)));
  return {
    'a new node, to its first write': single,
    'a new cluster of three, to its first write': cluster,
    ...(await testServer(checkout)),
    '`kvorum repl … GET a`': repl,
    "`import('kvorum')`": await timed(() => run('--eval', "import('kvorum')")),
    'Node alone': await timed(() => run('--eval', '0')),
  };
}

for (const checkout of checkouts) await round(checkout);
const rounds = checkouts.map((): Record<string, number>[] => []);
for (let left = Number(values.rounds); left > 0; left -= 1)
  for (const [at, checkout] of checkouts.entries()) rounds[at]?.push(await round(checkout));

const rows = Object.keys(rounds[0]?.[0] ?? {}).map((name) => {
  const [own = NaN, other] = rounds.map((all) => median(all.map((each) => each[name] ?? NaN)));
  return [name, short(own), ...(other === undefined ? [] : [short(other), short(own / other)])];
});
console.log(table(['median, ms', 'kvorum', ...(values.against ? ['other', 'ratio'] : [])], rows));
