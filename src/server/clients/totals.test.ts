import { expect, test } from 'vitest';
import { Random } from '../../store/base/random.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { encode } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import type { ClientPort } from './client-port.ts';
import { type Counted, NO_FIGURES, Totals } from './totals.ts';

const REQUESTS = [
  'PING',
  'SUBSCRIBE a b',
  'UNSUBSCRIBE',
  'PUBLISH a text',
  'WATCH k l',
  'UNWATCH',
  'MULTI',
  'SET k v',
  'EXEC',
  'BLPOP list 0',
  'RPUSH list one two',
  'RESET',
];

function recounted(port: ClientPort) {
  const all = [...port.connections.values()];
  const sum = (of: (connection: Counted) => number | boolean) =>
    all.reduce((total, each) => total + Number(of(each)), 0);
  return {
    blocked: sum((each) => each.blocked),
    subscribers: sum((each) => each.subscriptionCount > 0),
    watchers: sum((each) => each.watchedKeys > 0),
    watchedKeys: sum((each) => each.watchedKeys),
    bytes: sum((each) => each.inputBytes + each.outputBytes + each.queuedBytes),
    inputMax: Math.max(0, ...all.map((each) => each.inputBytes)),
    outputMax: Math.max(0, ...all.map((each) => each.outputBytes)),
  };
}

test('the totals always equal a count over all connections', async () => {
  const random = new Random();
  random.seed(1, 1);
  const below = (count: number) => Math.floor(random.next() * count);
  const port = await openPort(new FakeEngine());
  const clients = await Promise.all(Array.from({ length: 8 }, () => connectTo(port)));
  let sent = 0;
  const seen = new Set<string>();
  for (let step = 0; step < 1500; step++) {
    const at = below(clients.length);
    if (below(25) === 0) {
      await clients[at]![Symbol.asyncDispose]();
      clients[at] = await connectTo(port);
    }
    const request = encode(REQUESTS[below(REQUESTS.length)]!.split(' '));
    clients[at]!.socket.setNoDelay();
    for (const part of below(3) === 0 ? [request.slice(0, 9), request.slice(9)] : [request]) {
      clients[at]!.send(part);
      sent += part.length;
      await until(() => {
        const expected = recounted(port);
        expect(port.totals.read()).toEqual(expected);
        for (const [name, value] of Object.entries(expected)) if (value > 0) seen.add(name);
        return port.statistics.inputBytes >= sent;
      });
    }
  }
  expect([...seen]).toEqual(expect.arrayContaining(['blocked', 'subscribers', 'watchers', 'inputMax']));
});

test('a connection that stays idle is read only once', () => {
  let reads = 0;
  const subscriber: Counted = {
    blocked: false,
    watchedKeys: 0,
    queuedBytes: 0,
    inputBytes: 0,
    outputBytes: 0,
    isBusy: false,
    counted: NO_FIGURES,
    get subscriptionCount() {
      reads += 1;
      return 3;
    },
  };
  const totals = new Totals();
  totals.changed(subscriber);
  expect([totals.read().subscribers, totals.read().subscribers, reads]).toEqual([1, 1, 1]);
  totals.delete(subscriber);
  totals.changed(subscriber);
  expect(totals.read().subscribers).toBe(0);
});
