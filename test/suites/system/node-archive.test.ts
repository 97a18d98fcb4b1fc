/** Builds and installs the archive as docs/guides/install.md describes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { NODE_VERSION } from '../../../scripts/build/archive-node.ts';
import { Reader, ROOT, sourcesOf } from '../../support/examples.ts';
import { freePort } from '../../support/ports.ts';
import { run } from '../../support/processes.ts';

test('the archive runs a node with an empty PATH, and lists everything that it contains', async () => {
  const [build, install] = sourcesOf('docs/guides/install.md', 'On a server', 'sh');
  const reader = new Reader();
  // Other tests use the checkout, so it is not installed again.
  expect(build).toMatch(/^npm ci && npm run archive /);
  await run('sh', ['-c', 'umask 077 && npm run archive -- --out "$0"', reader.cwd], { cwd: ROOT });
  await reader.runCommands(
    install!.replaceAll('/opt', '"$PWD/with space"').replace('/usr/local/bin', '"$PWD"'),
  );
  const entries = (await reader.type('tar -tvzf kvorum-*.tar.gz')).out.trim().split('\n');
  expect(entries.filter((entry) => !/^[d-]rw.r-.r-. 0\/0 /.test(entry))).toEqual([]);

  const [port, httpPort] = [await freePort(), await freePort()];
  const url = `http://127.0.0.1:${httpPort}`;
  const kvorum = 'env PATH= ./kvorum';
  reader.startCommand(`${kvorum} serve --port ${port} --http-port ${httpPort}`);
  // These use the packages that are loaded on demand.
  for (const path of ['/v1/kv?limit=1', '/docs'])
    await expect.poll(async () => (await fetch(url + path)).status).toBe(200);
  expect((await reader.type(`${kvorum} status --url ${url}`)).out).toContain('leader');

  const version = process.platform === 'linux' ? NODE_VERSION : process.versions.node;
  expect((await reader.type('"with space/kvorum/libexec/node" --version')).out.trim()).toBe(`v${version}`);
  const read = (file: string): string =>
    readFileSync(join(reader.cwd, 'with space/kvorum/dist', file), 'utf8');
  for (const id of [`node.js:${version}`, 'npm/fastify@', 'npm/sonic-boom@', 'npm/re2js@'])
    expect(read('sbom.cdx.json')).toContain(id);
  for (const holder of ['V8 project authors', 'Fastify team', 'PUC-Rio'])
    expect(read('THIRD-PARTY-LICENSES.txt').includes(holder), holder).toBe(true);
});
