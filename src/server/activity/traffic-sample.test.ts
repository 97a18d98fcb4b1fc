import { expect, test } from 'vitest';
import { callOf } from '../../store/table.ts';
import { TrafficSample } from './traffic-sample.ts';

test('a flood is estimated from a small sample, and the connections of a client add up', () => {
  const sample = new TrafficSample();
  const { command } = callOf(['get']);
  let inspected = 0;
  const caller = {
    get remoteAddress() {
      return `10.0.0.7:${inspected++}`;
    },
  };
  for (let at = 0; at < 200_000; at++)
    sample.add(command, ['GET', at % 2 === 0 ? `${at}` : 'hot'], 3, caller, 'RESP');
  const { total, clients, keys } = sample.rates(2000);
  expect(inspected).toBeLessThan(10_000);
  expect(clients).toMatchObject([{ item: { host: '10.0.0.7' }, count: total }]);
  expect(keys[0]?.item).toEqual({ key: 'hot', database: 3 });
  expect(keys[0]?.count).toSatisfy((count: number) => count > 40_000 && count < 60_000);
});
