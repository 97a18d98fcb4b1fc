/**
 * `npm run bench -- rolling`: how long a write of a tuned ioredis cluster client waits while all nodes
 * are restarted one after the other, the leader first. Exits with 1 if a write failed or was lost.
 *
 * Options: --rounds N (5), --nodes N (3); --from FILE: the main file of another release, from which the first
 * round is an upgrade.
 */
import { once } from 'node:events';
import { parseArgs } from 'node:util';
import { stopProcess } from '../test/support/processes.ts';
import { Writers } from '../test/support/writers.ts';
import { freshFolder, type KvorumNode, startKvorum, until } from './processes.ts';

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    nodes: { type: 'string', default: '3' },
    from: { type: 'string' },
  },
});

/** Waits until the node responds with 200 at `path`. */
function healthOf({ id, url }: KvorumNode, path: string): Promise<{ leader: string }> {
  return until(`${path} of ${id}`, async () => {
    const response = await fetch(url + path);
    return response.ok ? ((await response.json()) as { leader: string }) : null;
  });
}

async function roll(waiting: readonly KvorumNode[], writers: Writers): Promise<void> {
  const [first] = waiting;
  if (first === undefined) return;
  const { leader } = await healthOf(first, '/health');
  const node = waiting.find(({ id }) => id === leader) ?? first;
  node.process.kill('SIGTERM');
  await once(node.process, 'exit');
  node.restart();
  await healthOf(node, '/readyz');
  await writers.progress();
  await roll(
    waiting.filter((other) => other !== node),
    writers,
  );
}

const nodes = await startKvorum(Number(options.nodes), freshFolder('rolling'), { first: options.from });
for (const node of nodes) await healthOf(node, '/health');
for (let round = 0; round < Number(options.rounds); round += 1) {
  const writers = new Writers(nodes);
  const { acknowledged, failed, lost, longestMs } = await writers.during(() => roll(nodes, writers));
  const name = round === 0 && options.from !== undefined ? 'upgrade' : 'restart';
  const counts = `${acknowledged} writes, ${failed.length} failed, ${lost.length} lost`;
  console.log(`rolling ${name}: longest gap ${Math.round(longestMs)} ms; ${counts}`);
  for (const message of new Set(failed)) console.log(`  ${message}`);
  if (failed.length + lost.length > 0) process.exitCode = 1;
}
await Promise.all(nodes.map((node) => stopProcess(node.process)));
