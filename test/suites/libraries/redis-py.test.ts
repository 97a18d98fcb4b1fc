/**
 * redis-py, as packaged by Debian: a Python program runs typical application commands while the leader is
 * killed.
 */
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { hasPythonModule, PYTHON } from '../../support/tools.ts';
import { hasExited, Program } from '../../support/processes.ts';
import { environmentOf } from '../../support/nodes/credentials.ts';
import { REDIRECTING } from '../../support/nodes/installed.ts';
import { startInstalled, stopAfterTest } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const PROGRAM = resolve(import.meta.dirname, 'redis_py.py');

const ways = [
  { name: 'a non-cluster client of a proxy node', mode: 'plain', args: [] },
  { name: 'a cluster client', mode: 'cluster', args: REDIRECTING },
] as const;

test.runIf(hasPythonModule('redis')).each(ways)('redis-py works as $name', async ({ mode, args }) => {
  const cluster = await startInstalled(args);
  const ports = (await cluster.followers()).map(({ port }) => `${port}`);
  const program = stopAfterTest(
    new Program(PYTHON, [PROGRAM, mode, ...ports], { env: environmentOf(cluster) }),
  );
  await until(
    'a quarter of the increments',
    () => program.out.includes('counted 50') || hasExited(program.child),
  );
  await cluster.restart(await cluster.leader());
  // Warnings on stderr are ignored unless the program fails.
  const { code, out, err } = await program.ended;
  expect([code, out], err).toEqual([0, 'counted 50\ncounted 100\ncounted 150\ncounted 200\ndone\n']);
});
