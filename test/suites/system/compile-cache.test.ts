import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startKvorum } from '../../support/processes.ts';
import { temporaryDirectory } from '../../support/temporary.ts';

test('a restore and a node share their compiled code', async () => {
  const directory = temporaryDirectory();
  const env = { PATH: process.env['PATH'], XDG_CACHE_HOME: directory, NODE_DEBUG_NATIVE: 'COMPILE_CACHE' };
  const missing = join(directory, 'missing');
  await startKvorum(['serve', '--check', '--data-dir', missing], { env }).ended;
  const { err } = await startKvorum(['restore', missing, '--id', 'n1', '--data-dir', missing], { env }).ended;
  expect(err).toMatch(/chunks\/store-\S+ was accepted/);
  expect(err).not.toContain('was rejected');
});
