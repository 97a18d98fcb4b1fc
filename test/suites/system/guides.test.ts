/** The examples of the guides that need more than the node of `single-node-guides.test.ts`. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { commandsOf, Reader, ROOT, sourcesOf } from '../../support/examples.ts';
import { run } from '../../support/processes.ts';
import { startRedis } from '../../support/redis-process.ts';
import { folder, startProcessCluster } from '../../support/resources.ts';
import { send } from '../../support/resp-client.ts';
import { hasTool } from '../../support/tools.ts';

const REPLACE_REDIS = 'docs/guides/replace-redis.md';

test.runIf(hasTool('redis-server'))('replace-redis.md copies the keys and users of a Redis', async () => {
  const password = 'the-password-of-the-application';
  const [redis, cluster] = await Promise.all([
    startRedis(),
    startProcessCluster(1, ['--password', password]),
  ]);
  const node = await cluster.leader();
  await send(
    redis,
    ['SET', 'greeting', 'hello'],
    ['ACL', 'SETUSER', 'shop', 'on', '>secret', '~*', '+get'],
    ['CONFIG', 'SET', 'requirepass', password, 'repl-diskless-sync-delay', '0'],
  );
  const reader = new Reader({ KVORUM_PASSWORD: password });
  for (const source of sourcesOf(REPLACE_REDIS, '2. Copy the data', 'sh'))
    await reader.runCommands(
      source.replace('-h old-master', `-p ${redis.port}`).replace('10.0.0.1:6380', `127.0.0.1:${node.port}`),
    );
  expect(await send(node, ['AUTH', 'shop', 'secret'], ['GET', 'greeting'])).toEqual(['OK', 'hello']);
});

test('the commands of install.md put the kvorum command into an application', async () => {
  const [source] = sourcesOf('docs/guides/install.md', 'In an application', 'sh');
  const [pack, ...commands] = commandsOf(source);
  // Other tests use the checkout, so it is packed without installing or building it again.
  expect(pack).toMatch(/^npm ci && npm pack /);
  const checkout = folder();
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', checkout], { cwd: ROOT });

  // The dependencies come from the registry, so npm needs its usual configuration.
  const { PATH: _, ...env } = process.env;
  const reader = new Reader({ ...env, npm_config_prefer_offline: 'true', npm_config_audit: 'false' });
  rmSync(join(reader.cwd, 'node_modules/kvorum'));
  writeFileSync(join(reader.cwd, 'package.json'), '{}');
  await reader.runCommands(commands.join('\n').replace('/path/to/kvorum', checkout));
  expect((await reader.type('node_modules/.bin/kvorum --version')).out).toMatch(/^\d+\.\d+\.\d+\S*\n$/);
});

test.runIf(['openssl', 'curl', 'redis-cli'].every(hasTool))('TLS in without-apply.md', async () => {
  const page = 'docs/operations/without-apply.md';
  const reader = new Reader();
  const output = join(reader.cwd, 'output');
  for (const section of ['Create certificates', 'Start a cluster']) {
    // The nodes run in the background, and their logs must not mix with the output of later commands.
    const { code } = await reader.type(`{ ${sourcesOf(page, section, 'sh')[0]}\n} >>'${output}' 2>&1`);
    expect(code, readFileSync(output, 'utf8')).toBe(0);
  }
  for (const section of ['Connect', 'Certificates that name a user'])
    await reader.runCommands(sourcesOf(page, section, 'sh')[0]);
  const { out } = await reader.type(
    'redis-cli --tls --cacert ca.crt --cert shop.crt --key shop.key -p 6402 FLUSHALL',
  );
  expect(out).toMatch(/^NOPERM/);
});
