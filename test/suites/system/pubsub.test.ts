/**
 * Messages go through the log, so all subscribers see the same messages in the same order, whichever node
 * they are connected to.
 */
import { expect, onTestFinished, test } from 'vitest';
import { Links } from '../../support/faults/links.ts';
import { type Cluster, type NodeProcess, request } from '../../support/nodes/cluster.ts';
import { transferTo } from '../../support/nodes/members.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import {
  connectTo,
  emptyCluster,
  ioredisOf,
  RECONNECTING,
  startProcessCluster,
  startInstalled,
} from '../../support/resources.ts';
import { type Args, call, lines, ReplyError } from '../../support/resp-client.ts';
import { Subscriber } from '../../support/subscriber.ts';
import { until } from '../../support/wait.ts';

const HIDDEN = ['--cluster-enabled', 'no'];
/** Each publishes its text. `c` is in slot 7365. */
const PUBLISHERS: readonly ((text: string) => Args[])[] = [
  (text) => [['PUBLISH', 'c', text]],
  (text) => [['SPUBLISH', 'c', text]],
  (text) => [['EVAL', "return redis.call('PUBLISH', 'c', ARGV[1])", '1', 'c', text]],
  (text) => [['MULTI'], ['DEL', 'c'], ['PUBLISH', 'c', text], ['EXEC']],
];
const NOTIFIER = (text: string): Args[] => [['SET', text, '1']];

async function subscribe(node: NodeProcess, ...requests: readonly string[]): Promise<Subscriber> {
  const subscriber = new Subscriber(node, ...lines(...requests));
  onTestFinished(() => subscriber.close());
  expect(await subscriber.subscribed).toBe(true);
  return subscriber;
}

/**
 * Stops the node while its clients publish in every way. Its subscribers must get what it has acknowledged.
 */
async function expectStopToDeliver(
  cluster: Cluster,
  node: NodeProcess,
  publishers = [...PUBLISHERS, NOTIFIER],
) {
  await call(node, 'CONFIG', 'SET', 'notify-keyspace-events', 'E$');
  const subscribers = [
    await subscribe(node, 'SSUBSCRIBE c'),
    await subscribe(node, 'HELLO 3', 'PSUBSCRIBE *'),
  ];
  const senders = await Promise.all(
    publishers.map(async (requestsOf) => {
      const client = await connectTo(node);
      return async (text: string) => !((await client.send(requestsOf(text))).at(-1) instanceof ReplyError);
    }),
  );
  const login = node.credentials === undefined ? {} : { secret: node.credentials.password };
  senders.push(async (text) => (await request(node, 'POST /v1/command', ['PUBLISH', 'c', text], login)).ok);
  const acknowledged = senders.map((): string[] => []);
  const stopped = senders.map(async (send, who) => {
    for (let at = 0; ; at++) {
      const isAcknowledged = await send(`${who}:${at}`).catch(() => null);
      if (isAcknowledged === null) return;
      if (isAcknowledged) acknowledged[who]!.push(`${who}:${at}`);
    }
  });
  await until('messages of all publishers', () => acknowledged.every(({ length }) => length >= 10));
  expect(await cluster.kill(node, 'SIGTERM')).toBe(0);
  await Promise.all([...stopped, ...subscribers.map(({ ended }) => ended)]);
  expect(
    acknowledged.flat().filter((text) => !subscribers.some(({ received }) => received.has(text))),
  ).toEqual([]);
}

async function startWithLinks() {
  const [links, cluster] = [new Links(), emptyCluster(HIDDEN)];
  onTestFinished(() => links.close());
  await cluster.addPeers(3, (node) => links.proxy(node));
  await cluster.launchAll();
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  await cluster.connected();
  return { links, cluster, leader, follower };
}

test('subscribers on different nodes see the same order of messages published on all nodes, while the leader is killed', async () => {
  const cluster = await startProcessCluster(3);
  const leader = await cluster.leader();
  const followers = cluster.nodes.filter((node) => node !== leader);
  const received: string[][] = [];
  for (const node of followers) {
    const messages: string[] = [];
    received.push(messages);
    const subscriber = ioredisOf(node, RECONNECTING);
    await subscriber.subscribe('news');
    await subscriber.psubscribe('n?ws');
    subscriber.on('message', (_channel, message) => messages.push(message));
    subscriber.on('pmessage', (pattern, _channel, message) => messages.push(`${pattern} ${message}`));
  }
  const publishers = cluster.nodes.map((node) => ioredisOf(node, RECONNECTING));
  const acknowledged: string[] = [];
  const publish = (from: number, to: number): Promise<void[]> =>
    Promise.all(
      publishers.map(async (publisher, who) => {
        for (let at = from; at < to; at += 1) {
          const message = `${who}:${at}`;
          // Without a reply the message may not have been published, so its absence does not count as a loss.
          const reply = await publisher.publish('news', message).catch(() => null);
          if (reply !== null) acknowledged.push(message);
        }
      }),
    );
  await publish(0, 100);
  await Promise.all([publish(100, 200), cluster.restart(leader)]);
  await publish(200, 300);
  const last = acknowledged.at(-1) ?? '';
  for (const messages of received)
    await expect.poll(() => messages.includes(last), { timeout: 30_000 }).toBe(true);
  const [one = [], other = []] = received;
  await expect.poll(() => one.length - other.length, { timeout: 30_000 }).toBe(0);
  expect(other).toEqual(one);
  expect(acknowledged.length).toBeGreaterThan(600);
  for (const message of acknowledged) {
    expect(one).toContain(message);
    expect(one).toContain(`n?ws ${message}`);
  }
});

test('a stop delivers the acknowledged messages at a single node', async () => {
  const cluster = await startProcessCluster(1);
  await expectStopToDeliver(cluster, await cluster.leader());
});

test('a stop delivers the acknowledged messages at a follower and the leader of the installed cluster', async () => {
  const cluster = await startInstalled();
  const follower = await cluster.follower();
  await expectStopToDeliver(cluster, follower);
  await cluster.launch(follower);
  await expectStopToDeliver(cluster, await cluster.leader());
});

test('a stop delivers the acknowledged messages at a follower whose entries arrive late', async () => {
  const { links, cluster, follower } = await startWithLinks();
  links.delayEntries(follower.id, 50);
  await expectStopToDeliver(cluster, follower);
});

test.each(['main', 's2'])(
  'a stop in %s delivers the acknowledged messages that go through another shard',
  async (shard) => {
    const sharded = await Sharded.start(2, 1, HIDDEN);
    onTestFinished(() => sharded.stop());
    await sharded.move('3300', 's2');
    // `b` is in slot 3300.
    await expectStopToDeliver(sharded.shards.get(shard)!, await sharded.leader(shard), [
      ...PUBLISHERS,
      (text) => lines('MULTI', 'DEL b', 'DEL d', `PUBLISH c ${text}`, 'EXEC'),
      (text) => [['EVAL', "return redis.call('PUBLISH', 'c', ARGV[1])", '1', 'b', text]],
    ]);
  },
);

test('a follower that gets heartbeats but no entries disconnects its subscribers, even one that unsubscribes', async () => {
  const { links, leader, follower } = await startWithLinks();
  const [staying, leaving] = [
    await subscribe(follower, 'SUBSCRIBE c'),
    await subscribe(follower, 'SUBSCRIBE c'),
  ];
  links.holdEntries(follower.id);
  expect(await call(leader, 'PUBLISH', 'c', 'm')).toBe(2);
  leaving.send(['UNSUBSCRIBE']);
  await until('the disconnects', () => staying.isClosed && leaving.isClosed, 40_000).finally(() =>
    links.heal(follower.id),
  );
  expect(leaving.isUnsubscribed).toBe(false);
});

test('transfers of leadership disconnect no subscriber, and one that unsubscribes has all messages', async () => {
  const sharded = await Sharded.start(2, 2, HIDDEN);
  onTestFinished(() => sharded.stop());
  const main = sharded.shards.get('main')!;
  const transferred = new AbortController();
  const clients = sharded.nodes.map(async (node) => {
    const staying = await subscribe(node, 'SUBSCRIBE c');
    for (let at = 0; !transferred.signal.aborted; at++) {
      const [leaving, text] = [await subscribe(node, 'SUBSCRIBE c'), `${node.port}:${at}`];
      const isAcknowledged = typeof (await call(node, 'PUBLISH', 'c', text)) === 'number';
      leaving.send(['UNSUBSCRIBE']);
      await until('the reply', () => leaving.isUnsubscribed || leaving.isClosed);
      expect([leaving.isClosed, staying.isClosed]).toEqual([false, false]);
      if (isAcknowledged) expect(leaving.received).toContain(text);
      leaving.close();
    }
  });
  const transfer = async () => {
    for (let round = 0; round < 6; round++) await transferTo(main, await main.follower());
  };
  await Promise.all([...clients, transfer().finally(() => transferred.abort())]);
});
