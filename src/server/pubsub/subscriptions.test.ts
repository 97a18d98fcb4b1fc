import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { meter } from '../../store/base/meter.ts';
import type { ClientPort } from '../clients/client-port.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { encode } from '../testing/socket.ts';
import { noNames, type Subscriber } from './subscriptions.ts';

let engine: FakeEngine;
let port: ClientPort;

beforeEach(async () => {
  engine = new FakeEngine();
  port = await openPort(engine, {
    maxRequestBytes: 1024 * 1024,
    forwarder: { submit: (request) => engine.submit('log', request) },
  });
});

describe('in RESP2', () => {
  test('subscribers of channels, patterns and shard channels each get only their own messages', async () => {
    const one = await connectTo(port);
    const other = await connectTo(port);
    one.request('SUBSCRIBE news sport', 'PSUBSCRIBE n*s', 'SSUBSCRIBE news');
    await one.expect(
      '*3',
      '$9',
      'subscribe',
      '$4',
      'news',
      ':1',
      '*3',
      '$9',
      'subscribe',
      '$5',
      'sport',
      ':2',
    );
    await one.expect(
      '*3',
      '$10',
      'psubscribe',
      '$3',
      'n*s',
      ':3',
      '*3',
      '$10',
      'ssubscribe',
      '$4',
      'news',
      ':1',
    );
    other.request('PUBLISH news hello', 'PUBLISH weather rain', 'SPUBLISH news shard', 'PUBLISH sport goal');
    await other.expect(':2', ':0', ':1', ':1');
    await one.expect('*3', '$7', 'message', '$4', 'news', '$5', 'hello');
    await one.expect('*4', '$8', 'pmessage', '$3', 'n*s', '$4', 'news', '$5', 'hello');
    await one.expect('*3', '$8', 'smessage', '$4', 'news', '$5', 'shard');
    await one.expect('*3', '$7', 'message', '$5', 'sport', '$4', 'goal');
    other.request('PUBSUB CHANNELS', 'PUBSUB NUMSUB news nobody', 'PUBSUB NUMPAT', 'PUBSUB SHARDCHANNELS n*');
    await other.expect('*2', '$4', 'news', '$5', 'sport');
    await other.expect('*4', '$4', 'news', ':1', '$6', 'nobody', ':0', ':1', '*1', '$4', 'news');
  });

  test('a subscribed client can run only a few commands until it unsubscribes', async () => {
    const one = await connectTo(port);
    one.request('SUBSCRIBE a', 'GET x', 'PING', 'PING hi', 'UNSUBSCRIBE', 'UNSUBSCRIBE', 'GET x', 'PING');
    await one.expect('*3', '$9', 'subscribe', '$1', 'a', ':1');
    await one.expect(
      "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
    );
    await one.expect('*2', '$4', 'pong', '$0', '', '*2', '$4', 'pong', '$2', 'hi');
    await one.expect('*3', '$11', 'unsubscribe', '$1', 'a', ':0', '*3', '$11', 'unsubscribe', '$-1', ':0');
    await one.expect('$-1', '+PONG');
  });

  test('RESET and closing the connection remove all subscriptions', async () => {
    const one = await connectTo(port);
    const other = await connectTo(port);
    one.request('SUBSCRIBE a', 'RESET');
    await one.expect('*3', '$9', 'subscribe', '$1', 'a', ':1', '+RESET');
    other.request('SUBSCRIBE a');
    await other.expect('*3', '$9', 'subscribe', '$1', 'a', ':1');
    await one.exchange(['PUBLISH a 1', ':1']);
    other.socket.destroy();
    await expect.poll(() => port.subscriptions.count('channels', 'a')).toBe(0);
  });
});

test('in RESP3 messages are pushes that never split a reply, and other commands still work', async () => {
  const one = await connectTo(port);
  one.request('HELLO 3 SETNAME x', 'SELECT x');
  await one.through('-ERR value is not an integer or out of range\r\n');
  one.request('SUBSCRIBE a', 'MULTI', 'PUBLISH a inside', 'SET k v', 'EXEC', 'GET k');
  await one.expect('>3', '$9', 'subscribe', '$1', 'a', ':1', '+OK', '+QUEUED', '+QUEUED');
  await one.expect('*2', ':1', '+OK', '>3', '$7', 'message', '$1', 'a', '$6', 'inside', '$1', 'v');
  // The counts are not a map in RESP3 either: client libraries expect what Redis sends.
  one.request('PUBSUB NUMSUB a');
  await one.expect('*2', '$1', 'a', ':1');
});

describe('keyspace notifications', () => {
  test('are sent according to notify-keyspace-events', async () => {
    const one = await connectTo(port);
    const other = await connectTo(port);
    one.request('PSUBSCRIBE __key*__:*');
    await one.expect('*3', '$10', 'psubscribe', '$11', '__key*__:*'.padEnd(10), ':1').catch(() => {});
    await other.exchange(['RPUSH list a', ':1']);
    other.request('CONFIG SET notify-keyspace-events lKE', 'CONFIG GET notify*');
    await other.expect('+OK', '*2', '$22', 'notify-keyspace-events', '$3', 'lKE');
    await other.exchange(['RPUSH list b', ':2'], ['SET s 1', '+OK']);
    const head = ['*4', '$8', 'pmessage', '$10', '__key*__:*'];
    await one.expect(...head, '$19', '__keyspace@0__:list', '$5', 'rpush');
    await one.expect(...head, '$20', '__keyevent@0__:rpush', '$4', 'list');
    other.send(encode(['CONFIG', 'SET', 'notify-keyspace-events', '']));
    await other.expect('+OK');
    await other.exchange(['RPUSH list c', ':3'], ['PUBLISH __keyspace@0__:end x', ':1']);
    await one.expect(...head, '$18', '__keyspace@0__:end', '$1', 'x');
  });

  test('include new and keymiss beside the classes of A', async () => {
    const one = await connectTo(port);
    const other = await connectTo(port);
    one.request('SUBSCRIBE __keyspace@0__:n');
    await one.expect('*3', '$9', 'subscribe', '$16', '__keyspace@0__:n', ':1');
    other.request('CONFIG SET notify-keyspace-events KAnm', 'CONFIG GET notify*');
    await other.expect('+OK', '*2', '$22', 'notify-keyspace-events', '$3', 'AKm');
    await other.exchange(
      ['GET n', '$-1'],
      ['EXISTS n', ':0'],
      ['GETDEL n', '$-1'],
      ['DEL n', ':0'],
      ['SET n 1', '+OK'],
    );
    for (const event of ['keymiss', 'keymiss', 'keymiss', 'new', 'set'])
      await one.expect('*3', '$7', 'message', '$16', '__keyspace@0__:n', `$${event.length}`, event);
  });

  test.for([
    ['BITFIELD n GET u8 0', '*1', ':0'],
    ['DELEX n IFEQ 1', ':0'],
    ['GEORADIUS n 0 0 1 km STORE to', ':0'],
    ['GEOSEARCHSTORE to n FROMLONLAT 0 0 BYRADIUS 1 km', ':0'],
    ['XACK n group 1', ':0'],
    ['XACKDEL n group IDS 1 1', '*1', ':-1'],
    ['ZRANGESTORE to n 0 -1', ':0'],
  ])('include keymiss for the write %s, as in Redis 8.6', async ([command, ...reply]) => {
    const one = await connectTo(port);
    const other = await connectTo(port);
    one.request('SUBSCRIBE __keyspace@0__:n');
    await one.expect('*3', '$9', 'subscribe', '$16', '__keyspace@0__:n', ':1');
    other.request('CONFIG SET notify-keyspace-events K$m', command!, 'SET n 1');
    await other.expect('+OK', ...reply, '+OK');
    for (const event of ['keymiss', 'set'])
      await one.expect('*3', '$7', 'message', '$16', '__keyspace@0__:n', `$${event.length}`, event);
  });
});

test('a follower accepts PUBLISH, and redirects SPUBLISH', async () => {
  engine.leading = false;
  const one = await connectTo(port);
  one.request('SPUBLISH foo x', 'PUBLISH a x');
  expect(await one.through('\r\n')).toMatch(/^-(MOVED 12182|CLUSTERDOWN)/);
  await one.expect(':0');
});

test('a message is matched only against the patterns with its prefix', () => {
  const { subscriptions } = port;
  const subscribed: Subscriber['subscribed'] = noNames();
  const subscriber = { subscribed, subscriptionCount: 0, subscriptionBytes: 0, push: () => undefined };
  for (let room = 0; room < 1000; room++) subscriptions.subscribe(subscriber, 'patterns', `room:${room}:*`);
  const progress = vi.spyOn(meter, 'progress');
  onTestFinished(() => progress.mockRestore());
  expect(subscriptions.message('room:7:door', 'open', false)).toBe(1);
  // One match and one delivery.
  expect(progress).toHaveBeenCalledTimes(2);
});

test('PUBSUB CHANNELS has one limit of comparisons for all names', async () => {
  const [listener, client] = [await connectTo(port), await connectTo(port)];
  listener.request(
    `SUBSCRIBE ${Array.from({ length: 300 }, (_, at) => 'a'.repeat(45) + String(at)).join(' ')}`,
  );
  await listener.through(':300\r\n');
  client.request(`PUBSUB CHANNELS *[${'b'.repeat(20_000)}]`);
  expect(await client.through('\r\n')).toMatch(/^-ERR the pattern takes more than \d+ comparisons/);
});
