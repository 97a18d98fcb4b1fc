/** Planned operations and pauses do not cut the reply to a pop that its client is still reading. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { createConnection } from 'node:net';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { DRAIN_STALL_MS } from '../../../src/server/sockets/drain.ts';
import { Cluster, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { call, encode, lines, send } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

/** Together more than a node's memory for clients, and than the buffers of a socket. */
const [JOBS, JOB_BYTES] = [1000, 40_000];
const POP = ['LPOP', 'jobs', String(JOBS)];

let cluster: Cluster;
let leader: NodeProcess;
let follower: NodeProcess;

beforeEach(async () => {
  cluster = await Cluster.start(3, ['--proxy', '--memory', '512mb', '--heartbeat', '400']);
  [leader, follower] = [await cluster.leader(), await cluster.follower()];
  for (let at = 0; at < JOBS; at += 50)
    await call(leader, 'RPUSH', 'jobs', ...Array(50).fill('#'.padEnd(JOB_BYTES)));
});
afterEach(() => cluster.destroy());

/** Resolves when the reply has begun. */
async function pop({ port }: NodeProcess, command = POP): Promise<Readable> {
  const socket = createConnection(port, '127.0.0.1');
  socket.write(encode(command) + encode(['QUIT']));
  await once(socket, 'readable');
  return socket;
}

async function popOverHttp(node: NodeProcess): Promise<Readable> {
  const options = { method: 'POST', headers: { 'content-type': 'application/json' } };
  const sent = request(`${urlOf(node)}/v1/command`, options).end(JSON.stringify(POP));
  return (await once(sent, 'response'))[0] as IncomingMessage;
}

async function countJobs(reply: Readable): Promise<number> {
  let jobs = 0;
  for await (const chunk of reply) jobs += String(chunk).split('#').length - 1;
  return jobs;
}

test('a leader that stops hands the reply over to the proxy', async () => {
  const reply = await pop(follower);
  expect(await cluster.kill(leader, 'SIGTERM')).toBe(0);
  expect(await countJobs(reply)).toBe(JOBS);
});

test('the replies for a frozen proxy hold up no long read, and outlast its pause', async () => {
  const other = (await cluster.followers()).find((node) => node !== follower)!;
  await call(leader, 'LTRIM', 'jobs', '0', '49');
  const fill = "for i = 1, 2000 do redis.call('RPUSH', KEYS[1], '#' .. string.rep(' ', 9999)) end";
  const replies: Readable[] = [];
  for (let at = 0; at < 9; at++) {
    await call(leader, 'EVAL', fill, '1', 'events');
    replies.push(await pop(follower, ['LPOP', 'events', '2000']));
  }
  onTestFinished(() => void follower.process?.kill('SIGCONT'));
  follower.process!.kill('SIGSTOP');
  const results = await send(other, ...lines('MULTI', 'LRANGE jobs 0 -1', 'DEL jobs', 'EXEC'));
  expect(results.at(-1)).toMatchObject([{ length: 50 }, 1]);
  follower.process!.kill('SIGCONT');
  expect(await Promise.all(replies.map(countJobs))).toEqual(replies.map(() => 2000));
});

test.for(['leader', 'proxy'])('the reply outlasts the removal of the %s', async (who) => {
  const reply = await pop(follower);
  const removed = who === 'leader' ? leader : follower;
  const response = await fetch(`${urlOf(leader)}/v1/cluster/members/${removed.id}`, { method: 'DELETE' });
  expect(response.status).toBe(200);
  await until('the node to be rejected', () => cluster.logOf(removed).includes('status 410'));
  // A load balancer keeps the connections unless the status is 503.
  expect((await fetch(`${urlOf(removed)}/readyz`)).status).toBe(who === 'proxy' ? 404 : 503);
  expect(await countJobs(reply)).toBe(JOBS);
});

test.for(['RESP', 'HTTP'])(
  'a node that stops completes a reply over %s, and rejects new requests',
  async (how) => {
    const reply = await (how === 'RESP' ? pop : popOverHttp)(follower);
    const stopped = cluster.kill(follower, 'SIGTERM');
    await until('a rejection', async () => (await fetch(`${urlOf(follower)}/v1/kv/a`)).status === 503);
    expect((await fetch(`${urlOf(follower)}/v1/kv/a`)).headers.get('connection')).toBe('close');
    expect((await fetch(`${urlOf(follower)}/readyz`)).status).toBe(404);
    expect([await countJobs(reply), await stopped]).toEqual([JOBS, 0]);
  },
);

test("a node that stops does not reset a connection whose reply is still in the kernel's buffer", async () => {
  const socket = createConnection(follower.port, '127.0.0.1');
  socket.write(encode(['LPOP', 'jobs', '70']));
  await once(socket, 'readable');
  const stopped = cluster.kill(follower, 'SIGTERM');
  await sleep(DRAIN_STALL_MS + 1000);
  socket.write(encode(['PING']));
  expect([await countJobs(socket), await stopped]).toEqual([70, 0]);
});

test('a node that stops does not wait for an idle connection of a pool that has only read long values', async () => {
  // Like a synchronous client, it does not notice that the node has closed its side.
  const socket = createConnection({ port: follower.port, host: '127.0.0.1', allowHalfOpen: true });
  let received = '';
  socket.on('data', (chunk) => (received += String(chunk)));
  socket.write(encode(['SET', 'a', '1']));
  await until('the reply to the write', () => received.includes('+OK'));
  socket.write(encode(['LRANGE', 'jobs', '0', '99']) + encode(['PING']));
  await until('the reply to the read', () => received.endsWith('+PONG\r\n'));
  const logged = cluster.logOf(follower).length;
  // A node whose data has shrunk takes a snapshot when it stops.
  await call(follower, 'DEL', 'jobs');
  await call(follower, 'DBSIZE');
  expect(await cluster.kill(follower, 'SIGTERM')).toBe(0);
  socket.destroy();
  // Waiting for the connection would leave no time for this.
  expect(cluster.logOf(follower).slice(logged)).toContain('snapshot taken');
});

test('a node that becomes the leader while it stops transfers leadership again', async () => {
  const socket = createConnection(follower.port, '127.0.0.1');
  socket.write(encode(['LPOP', 'jobs', '100']));
  await once(socket, 'readable');
  const stopped = cluster.kill(follower, 'SIGTERM');
  await until('the draining', async () => (await fetch(`${urlOf(follower)}/readyz`)).status === 404);
  const [headers, body] = [{ 'content-type': 'application/json' }, JSON.stringify({ to: follower.id })];
  await fetch(`${urlOf(leader)}/v1/cluster/transfer`, { method: 'POST', headers, body });
  await until('the transfer back', () => cluster.logOf(follower).includes('leadership transferred'));
  expect([await countJobs(socket), await stopped]).toEqual([100, 0]);
});
