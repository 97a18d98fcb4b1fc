import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { ManualClock } from '../testing/clock.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import {
  type CountReport,
  ENCODED_REPORT_BYTES_MAX,
  EXPIRY_TICKS,
  HEARTBEAT_TICKS,
  NAME_BYTES_MAX,
} from './count-report.ts';
import { WAIT_TICKS } from './count-sender.ts';
import { RemoteCounts } from './remote-counts.ts';
import { SubscriberCounts } from './subscriber-counts.ts';
import { noNames, type Subscriber, Subscriptions } from './subscriptions.ts';

function newSubscriber(): Subscriber {
  return { subscribed: noNames(), subscriptionCount: 0, subscriptionBytes: 0, push: () => undefined };
}

/** A node with one client, and the counts that its only peer keeps. */
function setUp(cacheBytesMax = Infinity) {
  const memory = {
    cacheBytesMax,
    bytes: 0,
    countState: (bytes: number): void => void (memory.bytes += bytes),
  };
  const warn = vi.fn<() => void>();
  const atPeer = new RemoteCounts(memory, { warn });
  const send = vi.fn(async (report: CountReport) => atPeer.receive(report));
  const local = new Subscriptions();
  const peers = { ownId: 'a', list: () => [{ id: 'b', send }] };
  const counts = new SubscriberCounts(local, new RemoteCounts(memory, { warn }), peers, new ManualClock());
  const client = newSubscriber();
  const subscribe = async (...names: string[]): Promise<void> => {
    for (const name of names) local.subscribe(client, 'channels', name);
    await counts.report();
  };
  const pass = async (ticks: number): Promise<void> => {
    for (let left = ticks; left > 0; left--) {
      counts.tick();
      atPeer.tick();
      await nextTurn();
    }
  };
  const channels = (): string[] => [...atPeer.totals('channels').keys()];
  return { memory, warn, atPeer, send, local, counts, client, subscribe, pass, channels };
}

const namesOf = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, at) => `${prefix}${at}`);

test('a peer counts channels, patterns and shard channels, and frees their memory', async () => {
  const { local, counts, client, atPeer, memory } = setUp();
  const clients = [client, newSubscriber()];
  for (const each of clients) local.subscribe(each, 'patterns', 'n*s');
  local.subscribe(client, 'channels', 'news');
  local.subscribe(client, 'shards', 'news');
  await counts.report();
  expect(['news', 'nuts', 'nut'].map((name) => atPeer.receivers(name, false))).toEqual([3, 2, 0]);
  expect(atPeer.receivers('news', true)).toBe(1);
  for (const each of clients) local.forget(each);
  await counts.report();
  expect([atPeer.receivers('news', false), memory.bytes]).toEqual([0, 0]);
});

test('a node sends heartbeats only while it has subscribers', async () => {
  const { local, counts, client, send, subscribe, pass, channels } = setUp();
  await pass(EXPIRY_TICKS);
  expect(send).not.toHaveBeenCalled();
  await subscribe('a');
  await pass(2 * EXPIRY_TICKS);
  expect(channels()).toEqual(['a']);
  local.forget(client);
  await counts.report();
  send.mockClear();
  await pass(EXPIRY_TICKS);
  expect(send).not.toHaveBeenCalled();
  await subscribe('b');
  expect(channels()).toEqual(['b']);
});

test('many or long names are divided into bounded reports, and the client waits for all', async () => {
  const { send, subscribe, channels } = setUp();
  await subscribe(...namesOf('first', 5000));
  expect(channels()).toHaveLength(5000);
  await subscribe(
    ...namesOf('later', 5000),
    ...[-100, 0, 1].map((more) => '\0'.repeat(NAME_BYTES_MAX + more)),
  );
  expect(channels()).toHaveLength(10_002);
  expect(send).toHaveBeenCalledTimes(10);
  for (const [report] of send.mock.calls)
    expect(JSON.stringify(report).length).toBeLessThan(ENCODED_REPORT_BYTES_MAX);
});

test('a node that is cut off accepts subscriptions, is forgotten, and counts again when it returns', async () => {
  const { send, subscribe, pass, channels } = setUp();
  await subscribe('a');
  send.mockRejectedValue(new Error('cut off'));
  await subscribe('b');
  await pass(EXPIRY_TICKS);
  expect(channels()).toEqual([]);
  send.mockReset();
  await pass(1);
  expect(channels()).toEqual(['a', 'b']);
});

test('a frozen peer delays only the first subscription', async () => {
  const { send, subscribe, pass } = setUp();
  send.mockReturnValue(new Promise(() => undefined));
  await Promise.all([subscribe('a'), pass(WAIT_TICKS)]);
  await subscribe('b');
  expect(send).toHaveBeenCalledOnce();
});

test('a restarted peer gets all counts again, and ignores a late report', async () => {
  const { atPeer, send, subscribe, pass, channels } = setUp();
  await subscribe('a');
  await subscribe('b');
  atPeer.forget('a');
  await pass(HEARTBEAT_TICKS);
  for (const [report] of send.mock.calls) expect(atPeer.receive(report)).toBe(false);
  expect(channels()).toEqual(['a', 'b']);
});

test('a first report replaces the earlier counts of its node', async () => {
  const { atPeer, memory, subscribe } = setUp();
  await subscribe('kept', 'dropped');
  atPeer.receive({
    from: 'a',
    series: 'restarted',
    sequence: 1,
    isFirst: true,
    counts: [['channels', 'kept', 1]],
  });
  expect([...atPeer.totals('channels')]).toEqual([['kept', 1]]);
  atPeer.forget('a');
  expect(memory.bytes).toBe(0);
});

test('a peer omits the names that exceed its memory, and warns once', async () => {
  const { memory, warn, subscribe, channels } = setUp(10_000);
  await subscribe(...namesOf('c', 1000));
  expect(channels()).toContain('c0');
  expect(memory.bytes).toBeLessThanOrEqual(10_000);
  expect(warn).toHaveBeenCalledOnce();
});

describe('at the client port', () => {
  /** Each report stays in flight until the test calls its function in `acknowledgements`. */
  async function connect(clusterEnabled = false) {
    const acknowledgements: (() => void)[] = [];
    const send = () => new Promise<boolean>((resolve) => acknowledgements.push(() => resolve(true)));
    const countPeers = { ownId: 'a', list: () => [{ id: 'b', send }] };
    const port = await openPort(new FakeEngine(), { clusterEnabled, countPeers });
    vi.spyOn(port.subscriberCounts, 'tick').mockReturnValue();
    const awaitReport = () => expect.poll(() => acknowledgements.length, { interval: 1 }).toBe(1);
    return { port, acknowledgements, awaitReport, client: await connectTo(port) };
  }

  test.each(['QUIT', 'CLIENT KILL TYPE pubsub'])('the reply to %s waits for the report', async (request) => {
    const { port, client, acknowledgements, awaitReport } = await connect();
    client.request('SUBSCRIBE a');
    await awaitReport();
    acknowledgements.pop()!();
    await client.through(':1\r\n');
    const sender = request === 'QUIT' ? client : await connectTo(port);
    sender.request(request);
    await awaitReport();
    expect([...port.connections.values()].some(({ outputBytes }) => outputBytes > 0)).toBe(true);
    acknowledgements.pop()!();
    await sender.expect(request === 'QUIT' ? '+OK' : ':1');
    expect(await client.closed()).toBe('');
  });

  test.each([['UNSUBSCRIBE'], ['RESET'], ['MULTI', 'UNSUBSCRIBE', 'EXEC']])(
    'replies and later requests wait for the report of %s',
    async (...requests) => {
      const { port, client, acknowledgements, awaitReport } = await connect();
      const other = await connectTo(port);
      client.request('HELLO 3', 'SUBSCRIBE a', 'SUBSCRIBE b', 'ECHO subscribed');
      await awaitReport();
      acknowledgements.pop()!();
      await client.through('subscribed\r\n');
      client.request(...requests, 'SET k v', 'ECHO end');
      await awaitReport();
      await other.exchange(['SET other v', '+OK'], ['EXISTS k', ':0']);
      const outputBytes = [...port.connections.values()].map((each) => each.outputBytes);
      expect(Math.max(...outputBytes)).toBeGreaterThan(0);
      acknowledgements.pop()!();
      await client.through('end\r\n');
      await other.exchange(['EXISTS k', ':1']);
    },
  );

  test.each([
    [false, ':1'],
    [true, ':0'],
  ])('with cluster-enabled %s, PUBSUB NUMPAT replies %s for a remote pattern', async (isCluster, reply) => {
    const { port, client } = await connect(isCluster);
    const counts = [['patterns', '*', 2]] as const;
    port.subscriberCounts.remote.receive({ from: 'b', series: '', sequence: 1, isFirst: true, counts });
    await client.exchange(['PUBSUB NUMPAT', reply], ['PUBLISH a b', ':2']);
  });
});
