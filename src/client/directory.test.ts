/** What only a directory does. `connect.test.ts` runs the conformance suite on one. */
import { expect, onTestFinished, test } from 'vitest';
import { folder } from '../embedded/testing/stores.ts';
import { openDirectory } from './directory.ts';
import { connect } from './index.ts';

test('waiters queue again in order when their lock is deleted, and stop when their lease ends', async () => {
  const backend = await openDirectory(folder());
  onTestFinished(() => backend.close());
  const { signal } = new AbortController();
  const ids = await Promise.all([0, 1, 2].map(() => backend.leases.grant(60_000, signal)));
  const [holder, next, last] = ids.map((lease) =>
    backend.leases
      .lock({ name: 'lock', lease, limit: 1, value: undefined, waitMs: 60_000 }, signal)
      .catch((error: unknown) => error),
  );
  const token = (await holder) as number;
  await backend.command(['DEL', 'lock']);
  expect(await next).toBeGreaterThan(token);
  await backend.leases.revoke(ids[2]!, signal);
  expect(await last).toMatchObject({ reply: expect.stringMatching(/^NOLEASE/) });
});

test('a mirror starts with a consistent state, although transactions run while it loads', async () => {
  await using kv = await connect(folder());
  const keys = Array.from({ length: 5000 }, (_, at) => `k${String(at).padStart(4, '0')}`);
  await keys.reduce((batch, key) => batch.put(key, '0'), kv.batch()).write();
  const writes: Promise<unknown>[] = [];
  const write = (): void => {
    const count = String(writes.length + 1);
    writes.push(
      kv
        .batch()
        .put('k0000', count)
        .put('k4999', count)
        .delete(keys[writes.length + 1]!)
        .write(),
    );
    timer = setImmediate(write);
  };
  let timer = setImmediate(write);
  await using mirror = await kv.mirror('k');
  const [first, last, size] = [mirror.get('k0000'), mirror.get('k4999'), mirror.size];
  clearImmediate(timer);
  await Promise.all(writes);
  expect(Number(first)).toBeGreaterThan(1);
  expect([last, size]).toEqual([first, keys.length - Number(first)]);
});
