/**
 * A sample application. scripts/check-package.ts type-checks it and runs it against the installed package. It
 * throws if a check fails.
 */
import assert from 'node:assert/strict';
import { type Change, CommandError, open, Store, StoreError, type StoreOptions } from 'kvorum';
import { connect, type Grant } from 'kvorum/client';
import { KeyvKvorum } from 'kvorum/keyv';

const options: StoreOptions = { directory: './library', snapshotCompression: 'zstd' };
const changes: Change[] = [];
{
  await using store: Store = await open(options);
  assert.ok(store instanceof Store);
  store.on('change', (change: Change) => void changes.push(change));
  await store.set('user:1', 'Alice', { ttl: 60_000 });
  await store.batch().put('user:2', 'Bob').delete('user:3').write();
  await store.snapshot();
  await store.sortedSet('scores').add('Alice', 1.5);
  assert.throws(
    () => store.execute(['LPUSH', 'user:1', 'x']),
    (error) => error instanceof CommandError && error.code === 'COMMAND',
  );
  // @ts-expect-error Shows that the type declarations are installed: they reject a number as a key.
  assert.throws(() => store.get(1), StoreError);
}
await using store = await open('./library');
const name: string | undefined = store.get('user:1');
assert.equal(name, 'Alice');
assert.deepEqual([...store.entries({ prefix: 'user:', gt: 'user:1' })], [['user:2', 'Bob']]);
assert.deepEqual([...store.sortedSet('scores')], [{ member: 'Alice', score: 1.5 }]);
assert.deepEqual(
  changes.map((change) => change.type),
  ['set', 'set', 'set'],
);

// Features that depend on the runtime: locks, asynchronous context, serializers, WebAssembly and the heap.
await assert.rejects(open('./library'), { code: 'LOCKED' });
await using reader = await open({ directory: './library', readOnly: true });
const dates = store.view<Date>({ prefix: 'date:', encoding: 'v8' });
await dates.transaction((tx) => tx.transaction((inner) => inner.list('all').push(new Date(5))));
assert.equal(dates.list('all').at(0)?.getTime(), 5);
await assert.rejects(
  store.transaction((tx) => store.set('own', tx.get('own') ?? '')),
  /its own function/,
);
store.execute(['EVAL', "return redis.call('SET', KEYS[1], 'Zoë')", 1, 'name']);
await new KeyvKvorum(store).set('a', '1');
await reader.refresh();
assert.equal(reader.get('name'), 'Zoë');
await using cache = await open();
for (let at = 0; at < 20_000; at++) await cache.set(`key:${at}`, `${at}`.padEnd(10_000));

// The client, which loads its backend for a directory on demand.
await using kv = await connect('./library/client');
await using lease = await kv.lease();
await using services = await kv.mirror('services/');
await kv.lock('job', async ({ guard, signal }: Grant) => {
  await kv.transaction(async (tx) => tx.set('services/a', `${await tx.list('ids').push('a')}`, { lease }), {
    guard,
  });
  signal.throwIfAborted();
});
for await (const { size } of services.changes()) if (size === 1) break;
assert.equal(services.get('services/a'), await kv.get('services/a'));
// The client and the library have the same error classes.
await assert.rejects(kv.get('ids'), CommandError);
console.log('done');
