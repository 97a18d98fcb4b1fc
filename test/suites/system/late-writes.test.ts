/** A write that its client has repeated elsewhere must not replace that client's later writes. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectSecurely } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { DELAY_MS, PAUSE_MS } from '../../../src/server/abandonment/interruptions.ts';
import { Links } from '../../support/faults/links.ts';
import { isReady, type NodeProcess, scrape } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { connectTo, emptyCluster, folder, startProcessCluster } from '../../support/resources.ts';
import { call, encode } from '../../support/resp-client.ts';
import { hasTool } from '../../support/tools.ts';
import { until } from '../../support/wait.ts';
import { AS_CA, AS_NODE, flagsFor, issue, saved } from './tls/certificates.ts';

/** With two shards, these keys belong to `s2`. */
const KEYS = ['{a}open', '{a}closed', '{a}backlog', '{a}http', '{a}multi'] as const;
const SUSPENDED = `--import=${new URL('../../support/faults/suspended-clock.ts', import.meta.url).href}`;

function open(port: number): Socket {
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  onTestFinished(() => void socket.destroy());
  return socket.resume();
}

/** Returns a connection that has written before. */
async function established({ port }: NodeProcess): Promise<Socket> {
  const socket = open(port);
  socket.write(encode(['SET', '{a}first', '1']));
  expect(String(await once(socket, 'data'))).toBe('+OK\r\n');
  return socket;
}

/** Resolves once the process has stopped. A sleep after it sets the length of the pause. */
async function pause({ process }: NodeProcess, signal: NodeJS.Signals = 'SIGSTOP'): Promise<void> {
  process!.kill(signal);
  await until('the node to stop', () => readFileSync(`/proc/${process!.pid}/stat`, 'utf8').includes(') T '));
}

const replyOrClose = (socket: Socket) =>
  new Promise((resolve) => socket.on('data', resolve).on('close', resolve));

const outdated = (key: string) => encode(['SET', key, 'outdated']);
const outdatedPut = (key: string): string =>
  `PUT /v1/kv/${encodeURIComponent(key)} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: text/plain\r\ncontent-length: 8\r\n\r\noutdated`;

function write(node: NodeProcess, ...args: string[]): Promise<unknown> {
  return until(`a write at ${node.id}`, async () => (await call(node, ...args).catch(() => null)) === 'OK');
}

const writeNewValues = (node: NodeProcess) => write(node, 'MSET', ...KEYS.flatMap((key) => [key, 'new']));

async function expectNewValues(node: NodeProcess): Promise<void> {
  await write(node, 'SET', '{a}last', '1');
  expect(await call(node, 'MGET', ...KEYS)).toEqual(KEYS.map(() => 'new'));
}

async function expectPauseToLoseNothing(
  victim: NodeProcess,
  other: NodeProcess,
  signal: NodeJS.Signals = 'SIGSTOP',
): Promise<void> {
  const [idle, kept, closed] = [
    await connectTo(victim),
    await established(victim),
    await established(victim),
  ];
  await pause(victim, signal);
  kept.write(outdated('{a}open'));
  closed.end(outdated('{a}closed'));
  const [http, multi, ...backlog] = [victim.httpPort, ...Array(100).fill(victim.port)].map(open);
  http!.write(outdatedPut('{a}http'));
  multi!.write('MULTI\r\nSET {a}multi outdated\r\nEXEC\r\n');
  for (const socket of backlog) socket.end(outdated('{a}backlog'));
  await Promise.all([writeNewValues(other), sleep(1.5 * PAUSE_MS)]);
  victim.process!.kill('SIGCONT');
  // A former leader may have proposed some of the writes in its old term, and then replies with an error.
  await Promise.all([kept, closed, http!, multi!, ...backlog].map(replyOrClose));
  await expectNewValues(victim);
  expect(await idle.call('SET', '{a}idle', '1')).toBe('OK');
}

test.each(['follower', 'leader'] as const)('a paused %s runs none of its old input', async (role) => {
  const cluster = await startProcessCluster(3, ['--proxy']);
  const victim = await cluster[role]();
  await expectPauseToLoseNothing(victim, cluster.nodes.find((node) => node !== victim)!);
  if (role === 'follower') expect((await scrape(victim))['abandoned_writes_total']).toBe(103);
});

test.each([
  ['follower', 'sockets'],
  ['leader', 'sockets'],
  ['leader', 'timers'],
] as const)(
  'a suspended %s, whose clock shows no pause, runs none either if it resumes with its %s',
  async (role, first) => {
    const cluster = emptyCluster(['--proxy']);
    for (const node of await cluster.addPeers(3)) node.nodeArgs = [SUSPENDED];
    await cluster.launchAll();
    for (const node of cluster.nodes) await until(`${node.id} to be ready`, () => isReady(node));
    const victim = await cluster[role]();
    await expectPauseToLoseNothing(
      victim,
      cluster.nodes.find((node) => node !== victim)!,
      first === 'timers' ? 'SIGURG' : 'SIGSTOP',
    );
  },
);

test.runIf(hasTool('openssl'))(
  'a paused follower runs no input that has waited for a TLS handshake',
  async () => {
    const root = folder();
    const ca = issue(root, null, 'ca', AS_CA);
    const files = saved(root, { ca: ca.cert, ...issue(root, ca, 'node', AS_NODE) });
    const cluster = emptyCluster([
      '--proxy',
      '--tls-allow-plain',
      '--cluster-secret',
      'secret',
      ...flagsFor(files),
    ]);
    cluster.ca = ca.cert;
    await cluster.addPeers(3, ({ httpPort }) => `https://127.0.0.1:${httpPort}`);
    await cluster.launchAll();
    const [leader, victim] = [await cluster.leader(), await cluster.follower()];
    await established(victim);
    await pause(victim);
    const [http, closed] = [victim.httpPort, victim.port].map((port) =>
      connectSecurely({ host: '127.0.0.1', port, ca: ca.cert }).on('error', () => {}),
    );
    http!.write(outdatedPut('{a}http'));
    closed!.end(outdated('{a}closed'));
    await Promise.all([writeNewValues(leader), sleep(1.5 * PAUSE_MS)]);
    victim.process!.kill('SIGCONT');
    await Promise.all([http!, closed!].map(replyOrClose));
    await expectNewValues(victim);
    expect((await scrape(victim))['abandoned_writes_total']).toBe(2);
  },
);

test.each(['follower', 'leader'] as const)(
  'a leader that keeps its role through a stall runs its listen backlog before what follows a retry at the %s',
  async (role) => {
    const cluster = await startProcessCluster(3, ['--proxy', '--heartbeat', '500']);
    const leader = await cluster.leader();
    const client = await connectTo(await cluster[role]());
    const setAll = (value: string) => client.call('MSET', ...KEYS.flatMap((key) => [key, value]));
    await setAll('first');
    await pause(leader);
    const backlog = Array.from({ length: 400 }, () => [
      open(leader.port).end(outdated('{a}backlog')),
      open(leader.httpPort).end(outdatedPut('{a}http')),
    ]);
    const served = Promise.all(backlog.flat().map(replyOrClose));
    await Promise.all([sleep(2 * DELAY_MS), ...backlog.flat().map((socket) => once(socket, 'finish'))]);
    const retry = setAll('outdated');
    leader.process!.kill('SIGCONT');
    await retry;
    await setAll('new');
    await served;
    await expectNewValues(leader);
  },
);

test('a proxy forwards the whole of a delayed pipeline whose client has closed its side and still reads', async () => {
  const cluster = await startProcessCluster(3, ['--proxy', '--heartbeat', '500']);
  const [leader, proxy] = [await cluster.leader(), await cluster.follower()];
  const socket = await established(proxy);
  // To the proxy, this looks like a slow request.
  await pause(leader);
  const closed = once(socket.end('INCR a\r\nCLIENT ID\r\nINCR a\r\n'), 'close');
  await sleep(2 * DELAY_MS);
  leader.process!.kill('SIGCONT');
  await closed;
  expect(await call(proxy, 'GET', 'a')).toBe('2');
});

test('a paused leader sends none of its old input to another shard', async () => {
  const sharded = await Sharded.start(2, 1, ['--proxy']);
  onTestFinished(() => sharded.stop());
  await sharded.move('8192-16383', 's2');
  await expectPauseToLoseNothing(await sharded.leader('main'), await sharded.leader('s2'));
});

test('the end of a partition delivers neither the RPC in flight nor the writes of clients that have gone', async () => {
  const links = new Links();
  onTestFinished(() => links.close());
  const cluster = emptyCluster(['--proxy']);
  await cluster.addPeers(3, (node) => links.proxy(node));
  await cluster.launchAll();
  const [leader, proxy] = [await cluster.leader(), await cluster.follower()];
  const [sent, queued, http] = [await established(proxy), await established(proxy), open(proxy.httpPort)];
  const patient = await connectTo(proxy);
  links.hold(proxy.id, 'both');
  sent.write(outdated('{a}open'));
  await sleep(DELAY_MS);
  queued.write(outdated('{a}closed'));
  http.write(outdatedPut('{a}http'));
  // If the first RPCs were slow, these writes are not queued but sent in a second RPC, which is valid for a
  // while. So their clients wait for the shortest supported timeout.
  await sleep(PAUSE_MS);
  const reply = patient.call('INCR', 'patient');
  for (const socket of [sent, queued, http]) socket.destroy();
  await writeNewValues(leader);
  links.heal(proxy.id);
  expect(await reply).toBe(1);
  await cluster.converged();
  await expectNewValues(proxy);
});

test('a paused single node runs the writes of clients that have closed their connections', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const socket = await established(node);
  await pause(node);
  socket.end(encode(['SET', 'a', '1']));
  await sleep(1.5 * PAUSE_MS);
  node.process!.kill('SIGCONT');
  expect(String(await once(socket, 'data'))).toBe('+OK\r\n');
});

test('a proxy forwards the writes of clients that close without waiting', async () => {
  const cluster = await startProcessCluster(3, ['--proxy', '--heartbeat', '300']);
  const proxy = await cluster.follower();
  (await established(proxy)).end('INCR a\r\n'.repeat(1000));
  open(proxy.port).end('INCR a\r\n');
  await expect.poll(() => call(proxy, 'GET', 'a')).toBe('1001');
});

test.for([
  ['keeps', 'stays without replies', '', '5000'],
  ['drops', 'waits for CLIENT REPLY ON', 'CLIENT REPLY ON\r\n', '1'],
])('a proxy %s the delayed writes of a client that %s and then closes', async ([, , replyOn, expected]) => {
  const cluster = await startProcessCluster(3, ['--proxy', '--heartbeat', '500']);
  const [leader, proxy] = [await cluster.leader(), await cluster.follower()];
  const socket = await established(proxy);
  await call(proxy, 'SET', 'a', '1');
  await pause(leader);
  socket.write(`CLIENT REPLY OFF\r\nSET b 1\r\n${replyOn}${'INCR a\r\n'.repeat(4999)}`);
  await sleep(2 * DELAY_MS);
  const closed = once(socket.end(), 'close');
  await sleep(DELAY_MS);
  leader.process!.kill('SIGCONT');
  await closed;
  expect(await call(proxy, 'GET', 'a')).toBe(expected);
});
