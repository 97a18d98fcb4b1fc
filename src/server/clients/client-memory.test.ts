import { beforeEach, expect, test, vi } from 'vitest';
import { V8_LIMITS } from '../../store/base/v8-limits.ts';
import { ClientMemory, type MemoryHolder } from '../client-memory.ts';
import { BACKPRESSURE, REPLIED, writeCopiedReply } from '../engine/outcome.ts';
import { reportOutcome, type Request } from '../engine/request.ts';
import { subscriptionBytes } from '../pubsub/subscriptions.ts';
import { encode as encodeReply } from '../transactions/split-replies.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { encode, type RawClient } from '../testing/socket.ts';

const MAX = 1_000_000;

let now: number;
let memory: ClientMemory;

beforeEach(() => {
  now = 0;
  memory = new ClientMemory(MAX, () => now);
});

class FakeClient implements MemoryHolder {
  heldBytes = 0;
  sharedBytes = 0;
  progress = 0;
  countedBytes = 0;
  closed = false;
  readonly holds = 'something';
  readonly retries: boolean[] = [];

  hold(bytes: number): void {
    this.heldBytes = bytes;
    memory.count(this);
  }

  reject(): boolean {
    return false;
  }

  evict(): void {
    this.closed = true;
    this.heldBytes = 0;
  }

  retryRead(granted: boolean): void {
    this.retries.push(granted);
  }
}

function clients(count: number, bytes: number): FakeClient[] {
  return Array.from({ length: count }, () => {
    const client = new FakeClient();
    client.hold(bytes);
    return client;
  });
}

function closedOf(some: readonly FakeClient[]): number {
  return some.filter(({ closed }) => closed).length;
}

/** Advances the time by this many seconds. Only the `moving` clients make progress. */
function pass(seconds: number, moving: readonly FakeClient[] = []): void {
  for (let second = 0; second < seconds; second += 1) {
    now += 1000;
    for (const client of moving) client.progress += 1;
    memory.recheck();
  }
}

test('above the limit, stalled clients are disconnected until there is memory for the others', () => {
  const still = clients(5, 200_000);
  const moving = clients(4, 200_000);
  expect(memory.crowded).toBe(true);
  pass(9, moving);
  expect(closedOf([...still, ...moving])).toBe(0);
  pass(2, moving);
  expect([closedOf(still), closedOf(moving), memory.evicted]).toEqual([4, 0, 4]);
  expect(memory.crowded).toBe(false);
});

test('below the limit, no client is disconnected however long it stalls', () => {
  const still = clients(5, 200_000);
  pass(1000);
  expect(closedOf(still)).toBe(0);
});

test('above twice the limit, clients are disconnected immediately, but a single client may hold more', () => {
  const [alone] = clients(1, 50 * MAX);
  pass(5, [alone!]);
  expect(alone!.closed).toBe(false);
  alone!.hold(0);
  const many = clients(100, 100_000);
  expect(closedOf(many)).toBeGreaterThan(70);
  expect(closedOf(many)).toBeLessThan(82);
});

test('large values count against clients that stop reading them, as the store may have replaced them', () => {
  const [one, other] = clients(2, 10_000);
  one!.sharedBytes = 2 * MAX;
  other!.sharedBytes = 2 * MAX;
  pass(11, [other!]);
  expect([one!.closed, other!.closed]).toEqual([true, false]);
});

test('reads deferred for lack of memory are retried when memory is free, or after a second', () => {
  const [waiting] = clients(1, 0);
  const others = clients(14, 100_000);
  expect(memory.admits(waiting!, false)).toBe(false);
  expect(waiting!.retries).toEqual([]);
  pass(1, others);
  expect(waiting!.retries).toEqual([true]);
  expect(memory.admits(waiting!, true)).toBe(true);
  expect(memory.admits(waiting!, false)).toBe(false);
  for (const client of others.slice(5)) client.hold(0);
  expect(waiting!.retries).toEqual([true, false]);
  expect(memory.admits(waiting!, false)).toBe(true);
});

test('one client with a reply above the limit does not delay other clients', () => {
  const [reader] = clients(1, 0);
  const [large] = clients(1, 1.9 * MAX);
  expect(memory.admits(reader!, false)).toBe(false);
  pass(1, [large!]);
  expect([memory.crowded, memory.admits(reader!, false)]).toEqual([false, true]);
});

test.each([0.9, 1.3, 1.9, 5])(
  'no client is disconnected for a read that was admitted, with a reply of %d times the memory limit',
  (share) => {
    const readers = clients(10, 0);
    const waiting = [...readers];
    while (readers.some(({ heldBytes }) => heldBytes > 0) || waiting.length > 0) {
      if (waiting.length > 0 && memory.admits(waiting[0]!, true)) waiting.pop()!.hold(share * MAX);
      for (const reader of readers) reader.hold(Math.max(0, reader.heldBytes - MAX / 20));
      memory.recheck();
    }
    expect(memory.evicted).toBe(0);
  },
);

test('deferred reads wait at most three seconds for a slow client that holds more than twice the memory limit', () => {
  const [reader] = clients(1, 0);
  const [large] = clients(1, 5 * MAX);
  pass(2, [large!]);
  expect(memory.admits(reader!, true)).toBe(false);
  pass(1, [large!]);
  expect(memory.admits(reader!, false)).toBe(true);
});

test('subscribers that do not read are disconnected, and the others receive every message', async () => {
  const port = await openPort(new FakeEngine(), { memory });
  const subscribe = async (): Promise<RawClient> => {
    const client = await connectTo(port);
    await client.exchange(['SUBSCRIBE news', '*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1']);
    return client;
  };
  const reader = await subscribe();
  const slow = await Promise.all(Array.from({ length: 10 }, subscribe));
  for (const { socket } of slow) socket.pause();
  const message = 'x'.repeat(50_000);
  const received = `*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$${message.length}\r\n${message}\r\n`;
  // More bytes than the kernel buffers for each subscriber.
  for (let at = 0; at < 400; at += 1) {
    port.subscriptions.message('news', message, false);
    expect((await reader.through(received)) === received).toBe(true);
  }
  expect(memory.evicted).toBeGreaterThan(3);
  expect(port.connections.size).toBe(11 - memory.evicted);
  await reader.exchange(['PING', '*2\r\n$4\r\npong\r\n$0\r\n']);
});

test('large forwarded values count immediately, as they are not shared with the local store', async () => {
  const engine = new FakeEngine();
  engine.leading = false;
  let replied = 0;
  const submit = (request: Request): void => {
    const encoded = encodeReply((reply) => reply.bulk('p'.repeat(20 * MAX)));
    reportOutcome(request, writeCopiedReply(request.client.reply, encoded, false));
    replied += 1;
  };
  const port = await openPort(engine, { memory, proxy: true, forwarder: { submit } });
  for (let at = 1; at <= 6; at += 1) {
    const client = await connectTo(port);
    client.socket.pause();
    client.request('GET page');
    await expect.poll(() => replied).toBe(at);
  }
  await expect.poll(() => memory.evicted).toBeGreaterThan(3);
});

test('a reservation lasts until all replies of its response are counted', async () => {
  const engine = new FakeEngine();
  engine.leading = false;
  const sent: Request[] = [];
  const port = await openPort(engine, {
    memory,
    proxy: true,
    forwarder: { submit: (request) => void sent.push(request) },
  });
  const reader = await connectTo(port);
  reader.request('GET a', 'GET b');
  await expect.poll(() => sent.length).toBe(2);
  const { client } = sent[0]!;
  client.flowControl!.replyLimit!.withheld(MAX / 2);
  for (const request of sent.splice(0)) reportOutcome(request, BACKPRESSURE);
  await expect.poll(() => sent.length).toBeGreaterThan(0);
  const counted = vi.spyOn(memory, 'countReserved');
  client.reply.ok();
  reportOutcome(sent[0]!, REPLIED);
  expect([counted.mock.calls, client.flowControl!.replyLimit!.isGranted]).toEqual([[], false]);
  await expect.poll(() => counted.mock.calls).toEqual([[-MAX / 2]]);
  // After an orderly close, the port would wait for the second reply before it stops.
  reader.socket.resetAndDestroy();
});

test('clients with stalled partial requests are disconnected, unless they set CLIENT NO-EVICT', async () => {
  const port = await openPort(new FakeEngine(), { memory });
  const uploads = await Promise.all(Array.from({ length: 4 }, () => connectTo(port)));
  const [spared] = uploads;
  await spared!.exchange(['CLIENT NO-EVICT on', '+OK']);
  const whole = encode(['SET', 'a', 'x'.repeat(900_000)]);
  for (const client of uploads) client.send(whole.slice(0, 800_000));
  await expect
    .poll(() => [...port.connections.values()].reduce((sum, { inputBytes }) => sum + inputBytes, 0))
    .toBeGreaterThan(3_100_000);
  pass(12);
  await expect.poll(() => port.connections.size).toBe(2);
  expect(memory.evicted).toBe(2);
  spared!.send(whole.slice(800_000));
  await spared!.expect('+OK');
});

test('clients that keep reading large replies get them all, however low the memory limit', async () => {
  const engine = new FakeEngine();
  memory = new ClientMemory(8 * MAX);
  const port = await openPort(engine, { memory });
  const readers = await Promise.all(Array.from({ length: 16 }, () => connectTo(port)));
  const items = Array.from({ length: 200 }, () => 'v'.repeat(10_000));
  readers[0]!.request(`RPUSH list ${items.join(' ')}`, `SET page ${'p'.repeat(2_000_000)}`);
  await readers[0]!.expect(':200', '+OK');
  const list = ['*200', ...items.flatMap((item) => ['$10000', item])];
  const page = ['$2000000', 'p'.repeat(2_000_000)];
  await Promise.all(
    readers.map(async (client) => {
      for (let round = 0; round < 2; round += 1) {
        client.request('LRANGE list 0 -1', 'GET page');
        await client.expect(...list, ...page);
      }
    }),
  );
  expect(memory.evicted).toBe(0);
});

test('a node with any amount of memory admits no more subscriptions than a Map can hold', () => {
  const [unlimited, bytes] = [new ClientMemory(), subscriptionBytes('channels', '')];
  unlimited.countState(V8_LIMITS.mapEntries * bytes);
  expect(unlimited.stateRejection(bytes, 'more subscriptions')).toMatch(/^OOM/);
});

test('a GET of a long value waits for memory, and a GET of a short one does not', async () => {
  const port = await openPort(new FakeEngine(), { memory });
  const [long, short] = [await connectTo(port), await connectTo(port)];
  const page = 'p'.repeat(100_000);
  await long.exchange([`MSET page ${page} word w`, '+OK']);
  const holders = clients(9, MAX / 5);
  const admits = vi.spyOn(memory, 'admits');
  long.request('GET page');
  await expect.poll(() => admits.mock.results[0]?.value).toBe(false);
  await short.exchange(['GET word', '$1\r\nw']);
  for (const holder of holders) holder.hold(0);
  await long.expect('$100000', page);
});
