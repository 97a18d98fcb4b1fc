/** What must work in every host. `kvorum` has the exports of all entry points, and `Keyv`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { connect as connectSocket, createServer } from 'node:net';
import { join } from 'node:path';

/** Returns a new folder, which the suite removes after the test. */
export function folder() {
  return mkdtempSync(join(process.env.SCRATCH, 'store-'));
}

/** Compares as JSON, because arrays of two realms have different prototypes. */
export function assertSame(actual, expected) {
  assert.equal(JSON.stringify(actual), JSON.stringify(expected));
}

async function checkLibrary({ open, CommandError, StoreError }) {
  const directory = folder();
  const store = await open(directory);
  const changes = store.watch('a');
  await store.set('a', '1');
  assert.equal((await changes.next()).value.value, '1');
  await changes.return();
  await store
    .batch()
    .put('b', new Uint8Array([50]))
    .put('c', Buffer.from('3'))
    .write();
  await store.transaction((transaction) => transaction.set('d', `${transaction.get('c')}4`));
  assert.equal(store.execute(['EVAL', 'return 6 * 7', 0]), 42);
  assert.throws(() => store.execute(['LPUSH', 'a', 'x']), CommandError);
  await store.snapshot();
  writeFileSync(`${directory}.csv`, 'key,value\ne,5\n');
  await store.load(`${directory}.csv`);
  await assert.rejects(open({ directory, lockTimeout: 50 }), { code: 'LOCKED' });
  await store.close();
  await assert.rejects(store.set('a', '2'), StoreError);

  const reopened = await open(directory);
  assertSame(
    ['a', 'b', 'c', 'd', 'e'].map((key) => reopened.get(key)),
    ['1', '2', '3', '34', '5'],
  );
  await reopened.close();
}

async function checkEncodings({ open }) {
  const store = await open();
  const v8 = store.view({ prefix: 'v8:', encoding: 'v8' });
  await v8.set('a', new Map([['key', 'value']]));
  assert.equal(v8.get('a').get('key'), 'value');
  // In Jest, Node's `deserialize` returns the objects of another realm.
  await assert.rejects(store.view({ encoding: 'json' }).set('a', v8.get('a')), { code: 'INVALID_ARGUMENT' });
  await store.close();
}

async function checkConnection({ connect, CommandError }, target) {
  const kv = await connect(target, { signal: new AbortController().signal });
  const name = folder();
  const view = kv.view({ prefix: name });
  const changes = await view.watch('a');
  await view.set('a', '1');
  assert.equal((await changes.next()).value.value, '1');
  await changes.return();
  await view
    .batch()
    .put('b', '2')
    .put('c', new Uint8Array([51]))
    .write();
  await view.transaction(async (transaction) => transaction.set('d', `${await transaction.get('c')}4`));
  assert.equal(await view.get('d'), '34');
  await assert.rejects(view.list('a').push('x'), CommandError);

  const grant = await kv.lock(name);
  await assert.rejects(kv.lock(name, { wait: 50 }), { code: 'LOCKED' });
  const next = kv.lock(name, { wait: 60_000 }, ({ token }) => token);
  await grant.release();
  assert.ok((await next) > grant.token);
  await kv.close();
}

/** A proxy drops its connections and the next two, so the client has to pause and retry. */
async function checkRetry({ connect }) {
  const { hostname, port } = new URL(process.env.KV);
  const sockets = [];
  let drops = 0;
  const proxy = createServer((socket) => {
    if (drops > 0) {
      drops--;
      socket.destroy();
      return;
    }
    const node = connectSocket(Number(port), hostname);
    for (const each of [socket, node]) sockets.push(each.on('error', () => {}));
    socket.pipe(node).pipe(socket);
  });
  const cut = () => sockets.splice(0).forEach((socket) => socket.destroy());
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  try {
    const kv = await connect(`http://127.0.0.1:${proxy.address().port}`);
    const counter = kv.counter(folder());
    assert.equal(await counter.add(), 1);
    drops = 2;
    cut();
    assert.equal(await counter.add(), 2);
    assert.equal(drops, 0);
    await kv.close();
  } finally {
    proxy.close();
    cut();
  }
}

export async function checkKeyv({ Keyv, KeyvKvorum }, source) {
  const keyv = new Keyv(new KeyvKvorum(source), { namespace: folder(), throwOnErrors: true });
  await keyv.set('page', { title: 'Home' }, 3_600_000);
  assertSame(await keyv.get('page'), { title: 'Home' });
  await keyv.clear();
  assert.equal(await keyv.get('page'), undefined);
  await keyv.disconnect();
}

export const CHECKS = {
  'the library writes, watches, takes a snapshot and reopens': checkLibrary,
  'encodings recognise the values of the host': checkEncodings,
  'connect() uses a directory': (kvorum) => checkConnection(kvorum, folder()),
  'connect() uses a node': (kvorum) => checkConnection(kvorum, process.env.KV),
  'connect() retries a write': checkRetry,
  'Keyv caches in a directory': (kvorum) => checkKeyv(kvorum, folder()),
};
