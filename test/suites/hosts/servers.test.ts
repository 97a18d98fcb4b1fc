/** The conformance program in development servers, before and after a reload. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import { freePort } from '../../support/ports.ts';
import { folder, suiteCluster } from '../../support/resources.ts';
import { PROJECT, startNode } from './hosts.ts';

const HANDLER = join(PROJECT, 'conformance/server.js');
const NEXT = ['node_modules/next/dist/bin/next', 'dev', 'next', '--hostname', '127.0.0.1'];
const VITE = ['node_modules/vite/bin/vite.js', 'dev', 'vite', '--host', '127.0.0.1', '--strictPort'];
const OFFLINE = { NODE_OPTIONS: `--require ${JSON.stringify(join(PROJECT, 'next/offline.cjs'))}` };

const cluster = suiteCluster(1);

async function request(url: string, method: string): Promise<unknown> {
  return (await fetch(url, { method })).json();
}

function untilServed(url: string, edition: number): Promise<void> {
  return expect.poll(() => request(url, 'GET'), { timeout: 90_000, interval: 250 }).toEqual({ edition });
}

/** Starts a server, runs the checks in it, and edits its handler. Resolves to its URL after the reload. */
async function startAndReload(args: readonly string[], variables: NodeJS.ProcessEnv): Promise<string> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const [KV, DATA] = [urlOf(await cluster.leader()), folder()];
  const source = readFileSync(HANDLER, 'utf8');
  onTestFinished(() => writeFileSync(HANDLER, source));
  const server = startNode([...args, '--port', `${port}`], { ...variables, KV, DATA });
  onTestFinished(({ task }) => {
    if (task.result?.state === 'fail') console.error(server.out + server.err);
  });
  await untilServed(url, 1);
  expect(await request(url, 'POST')).toEqual({ edition: 1, visits: 1, isOtherCopy: false });
  writeFileSync(HANDLER, source.replace('EDITION = 1', 'EDITION = 2'));
  await untilServed(url, 2);
  return url;
}

test('Next.js keeps a store and a connection through a reload, and shares them with a page', async () => {
  const url = await startAndReload(NEXT, OFFLINE);
  expect(await request(url, 'POST')).toMatchObject({ edition: 2, visits: 2 });
  // Pages and route handlers have separate copies of the package.
  const [, result = ''] = /<output>(.*?)</.exec(await (await fetch(`${url}/page`)).text()) ?? [];
  expect(JSON.parse(atob(result))).toEqual({ edition: 2, visits: 3, isOtherCopy: true });
});

test.each([
  ['by default', {}, false],
  ['with ssr.noExternal', { INLINE: '1' }, true],
])('Vite keeps a store and a connection through a reload %s', async (_, variables, isOtherCopy) => {
  const url = await startAndReload(VITE, variables);
  expect(await request(url, 'POST')).toEqual({ edition: 2, visits: 2, isOtherCopy });
});

test('the manual gives the lines that the servers run', () => {
  const manual = readFileSync(new URL('../../../docs/guides/install.md', import.meta.url), 'utf8');
  const lines = manual.split('\n').filter((line) => line.includes('globalThis.'));
  expect(lines).toHaveLength(2);
  expect(readFileSync(HANDLER, 'utf8')).toContain(lines.join('\n'));
});
