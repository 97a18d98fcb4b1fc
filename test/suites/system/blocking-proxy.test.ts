/** Blocked clients on followers that forward everything to the leader. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Links } from '../../support/faults/links.ts';
import { send } from '../../support/http-client.ts';
import { LONG_HEARTBEAT, type NodeProcess } from '../../support/nodes/cluster.ts';
import { connectTo, emptyCluster, suiteCluster } from '../../support/resources.ts';
import { call, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const cluster = suiteCluster(3, [...LONG_HEARTBEAT, '--proxy']);

function run(node: NodeProcess, line: string): Promise<WireReply> {
  return call(node, ...line.split(' '));
}

/** Blocks a client on the node. Returns its reply, or the text of an error. */
async function waiting(node: NodeProcess, line: string): Promise<{ readonly reply: Promise<WireReply> }> {
  // A command that waits for its node to start also counts as blocked, but has no place in a queue yet.
  await run(node, 'EXISTS any');
  const before = await blockedClients(node);
  const reply = (await connectTo(node)).call(...line.split(' '));
  await until('the client to block', async () => (await blockedClients(node)) === before + 1);
  return { reply };
}

async function blockedClients(node: NodeProcess): Promise<number> {
  return Number(/blocked_clients:(\d+)/.exec((await run(node, 'INFO clients')) as string)?.[1]);
}

test('blocked clients are served in order of arrival, whichever nodes the clients and the pushes use', async () => {
  const asking = [];
  for (let round = 0; round < 3; round += 1)
    for (const node of cluster.nodes) asking.push(await waiting(node, `BLPOP a${round} b 0`));
  await run(cluster.nodes[0]!, 'RPUSH b 1 2 3 4');
  await run(cluster.nodes[1]!, 'RPUSH b 5 6 7 8 9');
  const served = await Promise.all(asking.map(({ reply }) => reply));
  const elements = served.map((reply) => (reply as readonly string[])[1]);
  expect(elements.join('')).toBe('123456789');
  expect(await run(cluster.nodes[2]!, 'EXISTS b')).toBe(0);
});

test('blocked stream readers are served on every node, and timeouts expire', async () => {
  const asking = [];
  for (const node of cluster.nodes) asking.push(await waiting(node, 'XREAD BLOCK 0 STREAMS s $'));
  await run(cluster.nodes[1]!, 'XADD s 1-1 f v');
  const news = [['s', [['1-1', ['f', 'v']]]]];
  expect(await Promise.all(asking.map(({ reply }) => reply))).toEqual([news, news, news]);
  for (const node of cluster.nodes) expect(await run(node, 'BLPOP nothing 0.05')).toBeNull();
});

test('a blocked client on any node receives an element of several MiB', async () => {
  const element = 'x'.repeat(3_000_000);
  for (const node of cluster.nodes) {
    const { reply } = await waiting(node, 'BLPOP large 0');
    await run(node, `RPUSH large ${element}`);
    expect(await reply).toEqual(['large', element]);
  }
});

test('NOLOOP covers the write of a blocked client on any node', async () => {
  for (const node of cluster.nodes) {
    const client = await connectTo(node);
    for (const line of ['HELLO 3', 'CLIENT TRACKING ON NOLOOP', 'LLEN done'])
      await client.sendRaw([line.split(' ')]);
    const reply = client.call('BLMOVE', 'todo', 'done', 'LEFT', 'LEFT', '0');
    await until('the client to block', async () => (await blockedClients(node)) === 1);
    await run(node, 'RPUSH todo x');
    expect([await reply, await client.call('PING')]).toEqual(['x', 'PONG']);
  }
});

test('clients blocked on followers stay blocked when the leader changes', async () => {
  const leader = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== leader);
  const asking = [];
  for (const node of others) asking.push(await waiting(node, 'BLPOP k 0'));
  await cluster.kill(leader, 'SIGTERM');
  await cluster.leader();
  await run(others[0]!, 'RPUSH k v v');
  for (const { reply } of asking) expect(await reply).toEqual(['k', 'v']);
  await cluster.launch(leader);
});

async function startWithLinks(flags: readonly string[]) {
  const [links, own] = [new Links(), emptyCluster([...flags, '--proxy'])];
  onTestFinished(() => links.close());
  await own.addPeers(3, (node) => links.proxy(node));
  await own.launchAll();
  const [leader, follower] = [await own.leader(), await own.follower()];
  await own.connected();
  return { links, own, leader, follower };
}

test('a follower that is removed delivers the long elements that were popped for it', async () => {
  const { links, leader, follower } = await startWithLinks([]);
  const workers = [];
  for (let count = 0; count < 2; count++) workers.push(await waiting(follower, 'BLPOP jobs 0'));
  const replies = Promise.all(workers.map(({ reply }) => reply.catch(() => null)));
  // Such a reply is not sent by the leader, but taken from the log.
  const element = 'x'.repeat(1_200_000);
  links.delayEntries(follower.id, 100);
  await run(leader, `RPUSH jobs ${element}`);
  const removal = await send(leader, `DELETE /v1/cluster/members/${follower.id}`);
  expect(removal.status).toBe(200);
  await run(leader, `RPUSH jobs ${element}`);
  const delivered = (await replies).filter((reply) => Array.isArray(reply)).length;
  expect(await run(leader, 'LLEN jobs')).toBe(2 - delivered);
});

test('a leader that is removed completes the push and the pop in its last entry', async () => {
  const { links, own, leader, follower } = await startWithLinks(LONG_HEARTBEAT);
  const popped = (await waiting(leader, 'BLPOP jobs 0')).reply.catch(() => null);
  for (const { id } of own.nodes) if (id !== leader.id) links.delayEntries(id, 700);
  const removal = send(leader, `DELETE /v1/cluster/members/${leader.id}`);
  await until('the last entry of the removal', () => own.logOf(leader).includes(`"removed":"${leader.id}"`));
  // The push must reach the followers after they have learned that the removal is committed.
  await sleep(200);
  expect(await run(follower, 'RPUSH jobs last')).toBe(1);
  expect((await removal).status).toBe(200);
  const isDelivered = Array.isArray(await popped);
  expect(await run(follower, 'LLEN jobs')).toBe(isDelivered ? 0 : 1);
});
