import { expect, test } from 'vitest';
import { dataCommandOf } from '../../store/table.ts';
import { routingTips } from './tips.ts';

const tipsOf = (line: string, isProxy = false, isSharded = true): string =>
  routingTips(dataCommandOf(line.split(' '))!, isProxy, isSharded).join(' ');

test.each([
  ['DBSIZE', 'request_policy:all_shards response_policy:agg_sum'],
  ['KEYS', 'request_policy:all_shards'],
  ['FLUSHALL', 'request_policy:all_shards response_policy:all_succeeded'],
  ['SCRIPT EXISTS', 'request_policy:all_shards response_policy:agg_logical_and'],
  ['DEL', 'request_policy:multi_shard response_policy:agg_sum'],
  ['MGET', 'request_policy:multi_shard'],
  ['MSETNX', ''],
  ['GET', ''],
])('%s has the routing tips "%s"', (line, tips) => expect(tipsOf(line)).toBe(tips));

test('no tip makes a client repeat the work of a proxy, or split an atomic command', () => {
  expect([tipsOf('DBSIZE', true), tipsOf('MSET', false, false)]).toEqual(['', '']);
});
