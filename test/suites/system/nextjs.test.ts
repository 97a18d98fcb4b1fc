/** Builds and runs a Next.js application without any configuration. Installs Next.js with npm. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import { copyBuildTo } from '../../support/build.ts';
import { freePort } from '../../support/ports.ts';
import { Program, run } from '../../support/processes.ts';
import { folder, startProcessCluster, stopAfterTest } from '../../support/resources.ts';

const PACKAGES = ['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'];
const ROUTE = `import { connect } from 'kvorum/client';
import { useKvorum } from './bundled.js';

export async function POST(request) {
  const { directory, url } = await request.json();
  const kv = await connect(url);
  return Response.json([await useKvorum(directory), await kv.lock('job', () => kv.counter('visits').add())]);
}`;

test('Next.js bundles the library and the client without a warning', { timeout: 300_000 }, async () => {
  const cwd = folder();
  const env = { ...process.env, NODE_ENV: 'production', NEXT_TELEMETRY_DISABLED: '1' };
  const next = (...args: string[]): Program =>
    stopAfterTest(new Program(process.execPath, ['node_modules/next/dist/bin/next', ...args], { cwd, env }));
  writeFileSync(join(cwd, 'package.json'), '{ "private": true }');
  await run('npm', ['install', '--ignore-scripts', '--prefer-offline', '--no-audit', ...PACKAGES], { cwd });
  const installed = join(cwd, 'node_modules/kvorum');
  copyBuildTo(installed);
  const source = readFileSync(join(import.meta.dirname, '../../support/package/bundled.ts'), 'utf8');
  mkdirSync(join(cwd, 'app'));
  writeFileSync(join(cwd, 'app/bundled.js'), stripTypeScriptTypes(source));
  writeFileSync(join(cwd, 'app/route.js'), ROUTE);

  const { code, out, err } = await next('build').ended;
  expect(out + err).not.toMatch(/warning|error/i);
  expect(code).toBe(0);

  rmSync(installed, { recursive: true });
  const cluster = await startProcessCluster(1);
  const port = await freePort();
  next('start', '--hostname', '127.0.0.1', '--port', `${port}`);
  const site = `http://127.0.0.1:${port}`;
  await expect.poll(async () => (await fetch(site)).status, { timeout: 60_000 }).toBe(405);
  const body = JSON.stringify({ directory: join(cwd, 'store'), url: urlOf(await cluster.leader()) });
  expect(await (await fetch(site, { method: 'POST', body })).text()).toBe('["done",1]');
});
