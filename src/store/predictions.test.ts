import { expect, test, vi } from 'vitest';
import { FORMAT_MAX } from './entry-format.ts';
import { noReply } from './reply.ts';
import { call, eventsOf, Harness } from './testing/harness.ts';

const read = call('MGET', 'page', 'missing');

test.each<[string, (harness: Harness) => unknown]>([
  ['a trial read', ({ store }) => store.measureRead(read, 0, Infinity)],
  ['a dry run', ({ store, now }) => store.dryRun(now, () => store.execute(read.command, read.args, noReply))],
])('%s reports no miss, and counts as no access', (_, predict) => {
  const harness = new Harness(FORMAT_MAX);
  const { store } = harness;
  const { databases } = store;
  harness.run('SET', 'page', 'text');
  eventsOf(store);
  const missed = (store.listener!.missed = vi.fn());
  const counts = (): number[] => [
    missed.mock.calls.length,
    databases.usage.hits,
    databases.usage.misses,
    databases.usage.frequency(databases.at(0).peek('page')!.usage),
  ];
  const before = counts();
  predict(harness);
  expect(counts()).toEqual(before);
  harness.run(...read.args);
  expect(counts()).toEqual(before.map((count) => count + 1));
});
