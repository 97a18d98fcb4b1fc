import { expect, onTestFinished, test, vi } from 'vitest';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';

test('an isolated node disconnects subscribers, blocked clients and tracking clients, and no others', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const engine = new FakeEngine();
  const port = await openPort(engine);
  const subscriber = await connectTo(port);
  const worker = await connectTo(port);
  const cache = await connectTo(port);
  const operator = await connectTo(port);
  subscriber.request('SUBSCRIBE news');
  worker.request('BLPOP jobs 0');
  cache.request('CLIENT TRACKING ON');
  await subscriber.expect('*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1');
  await cache.expect('+OK');
  await expect.poll(() => engine.blocked.has('jobs', 0)).toBe(true);
  engine.freshness = 'behind';
  vi.advanceTimersByTime(1000);
  expect([...port.connections.values()].filter(({ closing }) => closing)).toEqual([]);
  engine.freshness = 'isolated';
  vi.advanceTimersByTime(1000);
  await expect.poll(() => port.connections.size).toBe(1);
  await operator.exchange(['PING', '+PONG']);
});

test.each(['open', 'closing'])(
  'an isolated node ends the %s connection of a pop without an outcome',
  async (state) => {
    vi.useFakeTimers({
      toFake: ['setInterval', 'clearInterval', 'setTimeout', 'clearTimeout', 'performance'],
    });
    onTestFinished(() => void vi.useRealTimers());
    const engine = new FakeEngine();
    const submit = vi.spyOn(engine, 'submit').mockImplementation(() => {});
    const port = await openPort(engine);
    (await connectTo(port)).request('BLPOP jobs 0');
    await expect.poll(() => submit).toHaveBeenCalled();
    if (state === 'closing') port.closeClients();
    engine.freshness = 'isolated';
    vi.advanceTimersByTime(3000);
    await expect.poll(() => port.connections.size).toBe(0);
  },
);
