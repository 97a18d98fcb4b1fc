import { expect, test } from 'vitest';
import { commit, newShard, prepare } from '../../store/testing/participating.ts';
import { Eviction } from './eviction.ts';

test('eviction pauses until the next write if all keys are in locked slots', () => {
  const shard = newShard();
  const eviction = new Eviction({
    store: shard.store,
    heap: null,
    smallest: () => [],
    pendingBytes: () => 0,
  });
  const chosen = (): string[] => eviction.choose(0).map(({ key }) => key);
  shard.run('SET', 'a', '1');
  shard.run('CONFIG', 'SET', 'maxmemory', '1', 'maxmemory-policy', 'allkeys-lru');
  prepare(shard, []);
  expect([eviction.due, chosen(), eviction.due]).toEqual([true, [], false]);
  commit(shard);
  expect([eviction.due, chosen()]).toEqual([true, ['a']]);
});
