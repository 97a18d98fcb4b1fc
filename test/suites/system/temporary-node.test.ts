/** `kvorum serve --temporary`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { MAIN } from '../../support/build.ts';
import { temporaryDirectory } from '../../support/temporary.ts';

const READY = /clients at \S+:(\d+), HTTP at (\S+),/;

/** Starts a node in a process group and a working directory of its own. */
function serve(args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
  const [cwd, temporary] = [temporaryDirectory(), temporaryDirectory()];
  // An ordinary node does not start with this directory.
  if (args.includes('--temporary')) {
    mkdirSync(join(cwd, 'data'));
    writeFileSync(join(cwd, 'data/dump.rdb'), '');
  }
  const env = { ...process.env, TMPDIR: temporary, ...variables };
  const child = spawn(process.execPath, [MAIN, 'serve', '--port=0', ...args], { cwd, env, detached: true });
  const ended = once(child, 'close');
  onTestFinished(async () => void (child.kill() && (await ended)));
  let log = '';
  for (const output of [child.stdout, child.stderr]) output.on('data', (text) => (log += text));
  return {
    ended,
    log: () => log,
    signal: (name: string) => process.kill(-child.pid!, name),
    directories: () => readdirSync(temporary).filter((name) => name.startsWith('kvorum')),
    defaultFiles: () => readdirSync(join(cwd, 'data')),
    async ready() {
      await expect.poll(() => log).toMatch(READY);
      const [, port, http] = READY.exec(log)!;
      await expect.poll(async () => (await fetch(`http://${http}/readyz`)).status).toBe(200);
      return { port, url: `http://${http}` };
    },
  };
}

async function post(url: string, body: unknown): Promise<unknown> {
  const headers = { 'content-type': 'application/json' };
  return (await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).json();
}

test.each(['SIGINT', 'SIGTERM', 'SIGKILL'])('leaves no data after %s', async (signal) => {
  const node = serve(['--temporary'], signal === 'SIGTERM' ? { KVORUM_DEFAULT_DATA_DIR: 'data' } : {});
  const { url } = await node.ready();
  expect(await post(`${url}/v1/command`, ['SET', 'k', 'v'])).toEqual({ result: 'OK' });
  expect(node.log()).toContain('--temporary: the data is not kept');
  expect(node.directories()).toHaveLength(1);
  node.signal(signal);
  const [code] = await node.ended;
  if (signal === 'SIGKILL') await expect.poll(node.directories).toEqual([]);
  else expect([code, node.directories()]).toEqual([0, []]);
  expect(node.defaultFiles()).toEqual(['dump.rdb']);
});

test('names the option if it has no place for its directory', async () => {
  const node = serve(['--temporary'], { TMPDIR: MAIN, NODE_DISABLE_COMPILE_CACHE: '1' });
  expect(await node.ended).toEqual([1, null]);
  expect(node.log()).toMatch(/--temporary: ENOTDIR.*set TMPDIR/);
});

test('leaves nothing after a failed start, and becomes part of no cluster', async () => {
  const [temporary, ordinary] = await Promise.all([serve(['--temporary']).ready(), serve([]).ready()]);
  const failed = serve(['--temporary', `--port=${temporary.port}`, '--http-port=0']);
  expect(await failed.ended).toEqual([1, null]);
  expect(failed.log()).toContain('EADDRINUSE');
  expect(failed.directories()).toEqual([]);

  const rejection = { error: { message: expect.stringContaining('runs with --temporary') } };
  const [url, other] = [temporary.url, ordinary.url];
  expect(await post(`${other}/v1/shards`, { name: 's2', url })).toMatchObject(rejection);
  expect(await post(`${url}/v1/shards`, { name: 's2', url: other })).toMatchObject(rejection);
  expect(await post(`${url}/v1/shards/recover`, { urls: [other] })).toMatchObject(rejection);
  for (const each of [url, other])
    expect(await (await fetch(`${each}/v1/shards`)).json()).toMatchObject({ shards: [{ name: 'main' }] });
  const joining = serve(['--id=n2', `--join=${url}`]);
  await expect.poll(joining.log).toContain('runs with --temporary');
  expect(await joining.ended).toEqual([1, null]);
});
