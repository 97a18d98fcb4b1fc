/** Data that needs far more memory as JSON than its size in bytes, on a node with little memory. */
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../../support/nodes/cluster.ts';
import { startProcessCluster, suiteCluster } from '../../../support/resources.ts';
import { open, send } from '../../../support/http-client.ts';

const cluster = suiteCluster(1, ['--memory', '256mb']);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'POST /v1/command', ['FLUSHALL'])));

test('a hundred watchers all receive a long value without exhausting the memory', async () => {
  const streams = await Promise.all(Array.from({ length: 100 }, () => open(node, 'GET /v1/watch?key=k')));
  const read = streams.map(async (stream) => {
    let bytes = 0;
    for await (const piece of stream) if ((bytes += piece.length) > 1_330_000) return true;
    return false;
  });
  expect((await send(node, 'PUT /v1/kv/k', '\0'.repeat(1_000_000))).status).toBe(201);
  expect(await Promise.all(read)).not.toContain(false);
});

test('a very long key is listed without exhausting the memory', async () => {
  const key = { base64: Buffer.from(`€${'\0'.repeat(20_000_000)}`).toString('base64') };
  await send(node, 'POST /v1/command', ['SET', key, 'v']);
  const [item] = (await send(node, 'GET /v1/kv?values')).json['items'] as {
    key: typeof key;
    value: string;
  }[];
  expect([item!.key.base64 === key.base64, item!.value]).toEqual([true, 'v']);
});

test('a body with millions of JSON values is rejected, but a string with many commas is accepted', async () => {
  const json = { 'content-type': 'application/json' };
  expect((await send(node, 'POST /v1/command', `[${'{},'.repeat(4_000_000)}{}]`, json)).status).toBe(413);
  expect((await send(node, 'POST /v1/command', ['SET', 'k', `"${','.repeat(1_000_000)}`])).status).toBe(200);
  expect((await send(node, 'POST /v1/command', ['MGET', ...Array(500).fill('k')])).status).toBe(502);
});

test('concurrent large reads are queued, and large replies to writes do not exhaust the heap', async () => {
  const pairs = Array.from({ length: 5000 }, (_, at) => [`k${at}`, 'v'.repeat(1000)]).flat();
  for (const command of [['MSET'], ['HSET', 'h']])
    await send(node, 'POST /v1/command', [...command, ...pairs]);
  for (const path of ['kv?values&limit=10000', 'kv/h']) {
    const statuses = await Promise.all(
      Array.from({ length: 40 }, async () => (await send(node, `GET /v1/${path}`)).status),
    );
    expect(new Set(statuses)).toEqual(new Set([200]));
  }
  await Promise.allSettled(
    Array.from({ length: 40 }, () => send(node, 'POST /v1/transaction', { then: [['HGETALL', 'h']] })),
  );
  expect((await send(node, 'GET /readyz')).status).toBe(200);
});

test('bodies with many values do not fill the heap while they wait for a leader', async () => {
  const pair = await startProcessCluster(2, ['--memory', '256mb']);
  const left = await pair.follower();
  await send(left, 'GET /v1/kv');
  await pair.kill(await pair.leader());
  const body = `["DEL"${',"ab"'.repeat(300_000)}]`;
  const json = { 'content-type': 'application/json' };
  await Promise.allSettled(Array.from({ length: 18 }, () => send(left, 'POST /v1/command', body, json)));
  expect((await send(left, 'POST /v1/command', body.replace('DEL', 'ECHO'), json)).status).toBe(400);
});
