import { expect, onTestFinished, test, vi } from 'vitest';
import { open } from '../index.ts';

async function take<Change>(changes: AsyncIterable<Change>, count: number): Promise<Change[]> {
  const taken: Change[] = [];
  for await (const change of changes) if (taken.push(change) === count) break;
  return taken;
}

test('only watchers that ask for them get reasons and previous values', async () => {
  await using store = await open();
  const [plain, reasons] = [store.watch('k'), store.watch('k', { reason: true })];
  const previous = store.watch('k', { previous: true });
  await store.set('k', 'é');
  await store.transaction((tx) => {
    tx.set('k', 'intermediate');
    tx.set('k', 'last');
  });
  await store.delete('k');
  expect((await take(plain, 3))[2]).toStrictEqual({ type: 'delete', key: 'k' });
  expect((await take(reasons, 3))[2]).toStrictEqual({ type: 'delete', key: 'k', reason: 'deleted' });
  expect(await take(previous, 3)).toStrictEqual([
    { type: 'set', key: 'k', value: 'é', previous: null },
    { type: 'set', key: 'k', value: 'last', previous: 'é' },
    { type: 'delete', key: 'k', reason: 'deleted', previous: 'last' },
  ]);
});

test('an eviction is reported with the evicted value', async () => {
  await using store = await open({ maxEntries: 1, eviction: 'lru' });
  await store.set('old', 'value');
  const changes = store.watch('old', { previous: true });
  await store.set('new', 'value');
  expect(await take(changes, 1)).toEqual([
    { type: 'delete', key: 'old', reason: 'evicted', previous: 'value' },
  ]);
});

test.each([
  ['overwritten', {}, false],
  ['removed before it is written', { onExpire() {} }, false],
  ['removed in the turn in which it was written', { onExpire() {} }, true],
])('the expiry of a key is reported once when the key is %s', async (_, options, isSameTurn) => {
  vi.useFakeTimers({ toFake: ['Date', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  await using store = await open(options);
  const changes = store.watch('k', { previous: true });
  const written = store.set('k', 'old', { ttl: 5 });
  if (!isSameTurn) await written;
  vi.advanceTimersByTime(10);
  await store.set('k', 'new');
  expect((await take(changes, 3)).slice(1)).toEqual([
    { type: 'delete', key: 'k', reason: 'expired', previous: 'old' },
    { type: 'set', key: 'k', value: 'new', previous: null },
  ]);
});
