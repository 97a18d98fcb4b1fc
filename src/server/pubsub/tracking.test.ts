/**
 * Invalidations that test/suites/unit/tracking.slow.test.ts does not compare with Redis: timing, limits,
 * other lanes.
 */
import { beforeEach, expect, test } from 'vitest';
import type { ClientPort } from '../clients/client-port.ts';
import { FakeEngine, OTHER } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import type { RawClient } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import { applyEntry } from '../testing/requests.ts';

let engine: FakeEngine;
let port: ClientPort;
let reader: RawClient;
let writer: RawClient;

beforeEach(async () => {
  engine = new FakeEngine();
  port = await openPort(engine, {
    maxRequestBytes: 1024 * 1024,
    proxy: true,
  });
  reader = await connectTo(port);
  writer = await connectTo(port);
  reader.request('HELLO 3');
  await reader.through('modules\r\n*0\r\n');
});

async function track(options = ''): Promise<void> {
  await reader.exchange([`CLIENT TRACKING ON${options}`, '+OK']);
}

function invalidate(...keys: string[]): string {
  return [
    '>2',
    '$10',
    'invalidate',
    `*${keys.length}`,
    ...keys.flatMap((key) => [`$${key.length}`, key]),
  ].join('\r\n');
}

/** Applies a write as a follower does. */
function apply(line: string): void {
  applyEntry(engine.store, engine.now(), line);
}

test('a key that expires or is evicted is invalidated for the clients that have read it', async () => {
  await track();
  reader.request('SET a 1 PXAT 1700000000200', 'SET b 1', 'GET a', 'GET b');
  await reader.expect('+OK', '+OK', '$1', '1', '$1', '1');
  const { store } = engine;
  store.beginEntry(store.appliedIndex + 1, 1_700_000_001_000);
  store.expire(store.dueKeys(1_700_000_001_000, 10));
  store.evict(['b']);
  store.endEntry();
  await reader.expect(invalidate('a'), invalidate('b'));
});

test('NOLOOP: a client is notified when its own write finds an expired key', async () => {
  await track(' NOLOOP');
  reader.request('SET a 1 PXAT 1700000000124', 'GET a');
  await reader.expect('+OK', '$1', '1');
  engine.now = () => 1_700_000_000_200;
  reader.request('SET a 2 XX');
  await reader.expect('_', invalidate('a'));
});

test('NOLOOP with prefixes: suppresses a key that the client emptied, but not one that another client changed in the same turn', async () => {
  await track(' NOLOOP BCAST PREFIX a PREFIX b');
  reader.request('RPUSH a1 x', 'LPOP a1', 'PING');
  await reader.expect(':1', '$1', 'x', '+PONG');
  engine.holding = true;
  reader.request('SET b1 1', 'SET b2 1');
  await engine.whenOpen(2);
  writer.request('SET b1 2');
  await engine.whenOpen(3);
  engine.settle();
  await reader.expect('+OK', '+OK', invalidate('b1'));
});

test('the reply to a blocked read follows its invalidation, also after a retry that found nothing', async () => {
  await track();
  reader.request('XREAD BLOCK 0 STREAMS s $');
  await until(() => engine.blocked.size === 1);
  await writer.exchange(['XGROUP CREATE s group $ MKSTREAM', '+OK']);
  await reader.expect(invalidate('s'));
  await writer.exchange(['XADD s 1-1 field value', '$3\r\n1-1']);
  await reader.expect(invalidate('s'), '%1');
  await reader.through('value\r\n');
  await writer.exchange(['DEL s', ':1']);
  await reader.expect(invalidate('s'));
});

test('NOLOOP: a stream stays tracked when its client leaves entries of a group unread', async () => {
  writer.request('XGROUP CREATE s group 0 MKSTREAM', 'XADD s 1-1 a 1', 'XADD s 2-1 a 2');
  await writer.through('2-1\r\n');
  await track(' NOLOOP');
  reader.request('XLEN s', 'XREADGROUP GROUP group me COUNT 1 STREAMS s >');
  await reader.through('a\r\n$1\r\n1\r\n');
  await writer.exchange(['XADD s 3-1 a 3', '$3\r\n3-1']);
  reader.request('PING');
  expect(await reader.through('+PONG\r\n')).toBe(`${invalidate('s')}\r\n+PONG\r\n`);
});

test('restoring a snapshot invalidates all cached keys', async () => {
  await track();
  apply('SET a 1');
  reader.request('GET a');
  await reader.expect('$1', '1');
  const snapshot = engine.store.startSnapshot();
  const decoder = engine.store.beginRestore();
  for (let block = snapshot.next(1 << 20); block !== null; block = snapshot.next(1 << 20))
    decoder.push(block);
  decoder.finish();
  await reader.expect('>2\r\n$10\r\ninvalidate\r\n_');
  apply('SET a 2');
  await reader.exchange(['PING', '+PONG']);
});

test('the tracking table is bounded, and invalidates its oldest keys when full', async () => {
  await writer.exchange(['CONFIG SET tracking-table-max-keys 2', '+OK']);
  await track();
  reader.request('MGET a b c');
  await reader.expect('*3', '_', '_', '_', invalidate('a'));
  apply('SET a 1');
  apply('SET b 1');
  await reader.expect(invalidate('b'));
  expect(port.tracking.keys).toBe(1);
});

test('a full table forgets its oldest keys in a batch, but not one that was read again after a change', async () => {
  await writer.exchange(['CONFIG SET tracking-table-max-keys 128', '+OK']);
  await track();
  const keys = Array.from({ length: 128 }, (_, at) => `k${at}`);
  await reader.exchange([`EXISTS ${keys.join(' ')}`, ':0']);
  for (let changes = 0; changes < 50; changes++) {
    apply('SET k0 1');
    await reader.expect(invalidate('k0'));
    await reader.exchange(['EXISTS k0', ':1']);
  }
  reader.request('EXISTS another');
  await reader.expect(':0', invalidate('k1'), invalidate('k2'), invalidate('k3'));
  expect(port.tracking.keys).toBe(126);
});

test('the tracking client is notified when its redirect target has disconnected', async () => {
  await writer.exchange(['CLIENT ID', ':2']);
  await track(' REDIRECT 2');
  await reader.exchange(['GET a', '_']);
  writer.socket.destroy();
  await until(() => port.connections.size <= 1);
  apply('SET a 1');
  await reader.expect('>2', '$21', 'tracking-redir-broken', ':2');
  reader.request('CLIENT TRACKINGINFO');
  await reader.through('broken_redirect\r\n');
});

test('the REDIRECT counts as broken as soon as its target sends QUIT, even before the socket closes', async () => {
  writer.socket.allowHalfOpen = true;
  writer.request('SUBSCRIBE __redis__:invalidate');
  await writer.through(':1\r\n');
  await track(' REDIRECT 2');
  await reader.exchange(['GET a', '_']);
  await writer.exchange(['QUIT', '+OK']);
  apply('SET a 1');
  reader.request('PING');
  await reader.expect('>2', '$21', 'tracking-redir-broken', ':2', '+PONG');
});

test.each(['', ' NOLOOP'])(
  'lowering the size limit of the tracking table invalidates the surplus keys immediately%s',
  async (options) => {
    await track(options);
    reader.request('MGET a b c');
    await reader.expect('*3', '_', '_', '_');
    reader.request('CONFIG SET tracking-table-max-keys 1');
    await reader.expect('+OK', invalidate('a'), invalidate('b'));
    expect(port.tracking.keys).toBe(1);
  },
);

test.each(['EVAL', 'EVAL_RO'])(
  '%s tracks the keys that the script reads, not those that it declares',
  async (name) => {
    await track();
    reader.send(`${name} "return redis.call('EXISTS','read')" 1 declared\r\n`);
    await reader.expect(':0');
    apply('SET declared 1');
    apply('SET read 1');
    await reader.expect(invalidate('read'));
  },
);

test('a key that a script reads after writing it stays tracked, and one that it writes last is invalidated', async () => {
  await track();
  const calls = ["'SET','a',1", "'GET','a'", "'GET','b'", "'SET','b',1"];
  reader.send(`EVAL "${calls.map((call) => `redis.call(${call})`).join(' ')} return 1" 0\r\n`);
  await reader.expect(':1', invalidate('b'));
  apply('SET a 2');
  await reader.expect(invalidate('a'));
});

test("a script that reads too many keys before its commit invalidates its client's whole cache", async () => {
  await track();
  reader.send(`EVAL "for i=1,20 do redis.call('GET',string.rep('k',65536)..i) end return 1" 0\r\n`);
  await reader.expect(':1', '>2\r\n$10\r\ninvalidate\r\n_');
});

test('disconnected clients are removed, and the store is not watched when no client tracks', async () => {
  await track();
  await reader.exchange(['GET a', '_']);
  expect([port.tracking.clients, port.tracking.keys, port.tracking.items]).toEqual([1, 1, 1]);
  reader.socket.destroy();
  await until(() => port.connections.size <= 1);
  expect([port.tracking.clients, port.tracking.keys, port.tracking.items]).toEqual([0, 0, 0]);
});

test('a follower sends invalidations for the writes it applies to the clients that read from it', async () => {
  engine.leading = false;
  engine.leader = OTHER;
  await reader.exchange(['READONLY', '+OK']);
  await track();
  await reader.exchange(['GET a', '_']);
  apply('SET a 1');
  await reader.expect(invalidate('a'));
});

test('CLIENT LIST shows tracking clients and their redirect targets', async () => {
  await track(' BCAST REDIRECT 2');
  writer.request('CLIENT LIST ID 1');
  expect(await writer.bulk()).toMatch(/ flags=tB .* redir=2 /);
});
