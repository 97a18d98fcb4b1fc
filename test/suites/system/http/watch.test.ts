import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import { EventSource } from 'undici';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { type Change, watch } from '../../../../src/client/index.ts';
import { Notes } from '../../../../src/server/health/notes.ts';
import { LONG_HEARTBEAT, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { startProcessCluster, suiteCluster } from '../../../support/resources.ts';
import { waitFor } from '../../../support/wait.ts';
import { open, send } from '../../../support/http-client.ts';

const cluster = suiteCluster(3, [...LONG_HEARTBEAT, '--memory', '512mb']);
let node: NodeProcess;
let urls: string[];

beforeAll(async () => {
  node = await cluster.follower();
  urls = cluster.nodes.map(urlOf);
});

async function run(...args: unknown[]): Promise<void> {
  expect((await send(node, 'POST /v1/command', args)).status).toBe(200);
}

async function take(changes: AsyncIterable<Change>, count: number): Promise<Change[]> {
  const taken: Change[] = [];
  for await (const change of changes) if (taken.push(change) === count) break;
  return taken;
}

test('a watcher receives the current state, then changes with arbitrary bytes, and can resume from an event id', async () => {
  const value = 'a\n\nevent: clear\r\u2028é';
  await run('SET', 'p:old', value);
  const state = await take(await watch({ prefix: 'p:' }, { urls, state: true }), 3);
  expect(state).toMatchObject([{ type: 'reset' }, { type: 'set', key: 'p:old', value }, { type: 'ready' }]);
  const live = await watch('p:new', { urls });
  await run('SET', 'p:new', { base64: '/w==' }, 'PX', '1');
  const changes = await take(live, 2);
  expect(changes).toMatchObject([
    { type: 'set', value: Buffer.of(255) },
    { type: 'delete', key: 'p:new' },
  ]);
  for (const url of urls)
    expect(await take(await watch({ prefix: 'p:' }, { urls: [url], after: state[2]!.id }), 2)).toEqual(
      changes,
    );
});

test('every node reports reasons, previous values and creation versions, also after resuming', async () => {
  const live = await watch('prev', { urls, previous: true });
  await run('SET', 'prev', { base64: '/w==' });
  const { headers } = await send(node, 'GET /v1/kv/prev');
  await run('SET', 'prev', 'new', 'PX', '1');
  const changes = await take(live, 3);
  const createVersion = Number(headers['kvorum-create-version']);
  expect(changes).toMatchObject([
    { type: 'set', keyType: 'string', version: createVersion, createVersion, lease: null, previous: null },
    { type: 'set', value: 'new', createVersion, previous: Buffer.of(255) },
    { type: 'delete', reason: 'expired', previous: 'new' },
  ]);
  for (const url of urls)
    expect(
      await take(await watch('prev', { urls: [url], previous: true, after: changes[0]!.id }), 2),
    ).toEqual(changes.slice(1));
  expect((await take(await watch('prev', { urls, after: changes[0]!.id }), 1))[0]).not.toHaveProperty(
    'previous',
  );
});

test('a watcher can resume far behind on a node that has never had one', async () => {
  const fresh = await startProcessCluster(3, [...LONG_HEARTBEAT, '--memory', '1gb']);
  const [leader, follower] = [await fresh.leader(), await fresh.follower()];
  const [, ready] = await take(await watch('far', { urls: [urlOf(leader)], state: true }), 2);
  await waitFor('the follower learns of the watcher', async () =>
    (await Notes.open(follower.directory)).watchedUntil ? true : null,
  );
  const script = "redis.call('SET', 'far', 'first') for i = 1, 20000 do redis.call('SET', i, i) end";
  expect((await send(leader, 'POST /v1/command', ['EVAL', script, '0'])).status).toBe(200);
  expect(await take(await watch('far', { urls: [urlOf(follower)], after: ready!.id }), 1)).toMatchObject([
    { type: 'set', value: 'first' },
  ]);
});

test('a watcher can resume far behind after an upgrade from a release that did not note it', async () => {
  const fresh = await startProcessCluster(1, ['--memory', '1gb']);
  const only = await fresh.leader();
  const [, ready] = await take(await watch('far', { urls: [urlOf(only)], state: true }), 2);
  const script = "redis.call('SET', 'far', 'first') for i = 1, 20000 do redis.call('SET', i, i) end";
  expect((await send(only, 'POST /v1/command', ['EVAL', script, '0'])).status).toBe(200);
  await fresh.kill(only, 'SIGKILL');
  await writeFile(join(only.directory, 'notes.kvmeta'), '{"clients":{},"beginsAt":null}\n');
  await fresh.launch(only);
  await fresh.leader();
  expect(await take(await watch('far', { urls: [urlOf(only)], after: ready!.id }), 1)).toMatchObject([
    { type: 'set', value: 'first' },
  ]);
});

test('a watch ends on abort or return(), and fails on bad credentials or an unreachable node', async () => {
  const end = new AbortController();
  const [aborted, returned] = [
    await watch('none', { urls, signal: end.signal }),
    await watch('none', { urls }),
  ];
  const waiting = [aborted.next(), returned.next()];
  end.abort();
  await returned.return!();
  expect(await Promise.all(waiting)).toMatchObject([{ done: true }, { done: true }]);
  await expect(watch('k', { urls, user: 'nobody' })).rejects.toMatchObject({ code: 'NOAUTH' });
  const stopped = urlOf(await cluster.add('never'));
  await expect(watch('k', { urls: [stopped], patienceMs: 1 })).rejects.toThrow('ECONNREFUSED');
});

test('an event id that is unavailable or from another cluster results in a reset or a 410', async () => {
  expect((await send(node, 'GET /v1/watch?key=k&after=1@other&reset=false')).status).toBe(410);
  expect(await take(await watch('k', { urls, after: '999999' }), 2)).toMatchObject([
    { type: 'reset' },
    { type: 'ready' },
  ]);
});

test('a stalled reader that falls too far behind gets a reset and then the current state', async () => {
  const changes = await watch('slow', { urls });
  for (let count = 0; count < 40; count++) await run('SET', 'slow', 'x'.repeat(1_000_000));
  await run('SET', 'slow', 'last');
  const seen: string[] = [];
  for await (const change of changes) {
    seen.push(change.type);
    if (change.type === 'set' && change.value === 'last') break;
  }
  expect(seen.slice(-2)).toEqual(['reset', 'set']);
});

test.each(['1.0', '1.1'])(
  'an idle watcher over HTTP/%s gets progress, and then its change',
  async (version) => {
    const socket = connect(node.httpPort, '127.0.0.1').setEncoding('latin1');
    onTestFinished(() => void socket.destroy());
    let text = '';
    socket.on('data', (data: string) => (text += data));
    socket.write(`GET /v1/watch?key=idle&reset=false HTTP/${version}\r\nhost: localhost\r\n\r\n`);
    const ids = () => new Set(Array.from(text.matchAll(/event: progress\nid: (.*)\n/g), ([, id]) => id));
    await waitFor('progress', () => ids().size > 0);
    await run('INCR', 'other');
    await waitFor('progress at a later position', () => ids().size > 1);
    await run('SET', 'idle', version);
    await waitFor('the change', () => text.includes(`"value":"${version}"`));
    expect(/\n\n\r\n[\da-f]+\r\nevent: progress/.test(text)).toBe(version === '1.1');
  },
);

test('an idle stream ends when its user is disabled', async () => {
  await run('ACL', 'SETUSER', 'bob', 'on', '>pw', '+@all', '~*');
  const stream = await open(node, 'GET /v1/watch?key=quiet', undefined, {
    authorization: `Basic ${btoa('bob:pw')}`,
  });
  await run('ACL', 'SETUSER', 'bob', 'off');
  expect(await readAll(stream)).toContain('event: ready');
});

test('a stream ends when its user is disabled', async () => {
  await run('ACL', 'SETUSER', 'ann', 'on', '>pw', '+@all', '~*');
  const stream = await open(node, 'GET /v1/watch?key=u', undefined, {
    authorization: `Basic ${btoa('ann:pw')}`,
  });
  await run('ACL', 'SETUSER', 'ann', 'off');
  await run('SET', 'u', 'secret');
  expect(await readAll(stream)).not.toContain('secret');
});

test('EventSource misses nothing while its node restarts', async () => {
  const other = (await cluster.followers()).find((each) => each !== node)!;
  const source = new EventSource(`${urlOf(other)}/v1/watch?key=e`);
  onTestFinished(() => source.close());
  const values: unknown[] = [];
  source.addEventListener('set', (event) => values.push(JSON.parse((event as MessageEvent).data).value));
  await once(source, 'ready');
  await run('SET', 'e', '1');
  await cluster.kill(other);
  await run('SET', 'e', '2');
  await cluster.launch(other);
  await expect.poll(() => values, { timeout: 60_000 }).toEqual(['1', '2']);
});

test('a node without a majority ends its streams, and does not make EventSource give up', async () => {
  const stream = await open(node, 'GET /v1/watch?key=k');
  for (const other of cluster.nodes) if (other !== node) await cluster.kill(other);
  expect(await readAll(stream)).toContain('event: ready');
  const [again, plain] = await Promise.all(
    [{ accept: 'text/event-stream' }, {}].map((headers) =>
      send(node, 'GET /v1/watch?key=k', undefined, headers as Record<string, string>),
    ),
  );
  expect(again).toMatchObject({
    status: 200,
    text: expect.stringMatching(/^event: unavailable\nid: \ndata: .*CLUSTERDOWN/),
  });
  expect(plain!.status).toBe(503);
});
