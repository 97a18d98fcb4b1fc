import { getEventListeners } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { testConformance } from '../../test/support/client-conformance.ts';
import { folder } from '../../test/support/resources.ts';
import { httpUrlOf } from '../server/addresses.ts';
import { readConfig } from '../server/config/read.ts';
import { type RunningServer, startServer } from '../server/server.ts';
import { connect, type Connection } from './index.ts';

describe('a directory', () => {
  const directory = folder(afterAll);
  testConformance(() => connect(directory));
});

describe('one node', () => {
  const dataDir = folder(afterAll);
  let node: RunningServer;
  beforeAll(async () => {
    node = await startServer(readConfig({ dataDir, port: '0', httpPort: '0', logLevel: 'silent' }, {}));
  });
  afterAll(() => node.stop());
  testConformance(() => connect(httpUrlOf(node.httpAddress), { database: 1 }));
});

test.each<[unknown, object]>([
  [undefined, {}],
  [[], {}],
  ['redis://localhost:7379', {}],
  ['http://localhost:7380,localhost:7381', {}],
  ['http://ann:secret@localhost:7380', {}],
  ['http://localhost:7380', { password: ['secret'] }],
  ['http://localhost:7380', { tls: {} }],
  ['http://localhost:7380', { timeout: 0 }],
  ['http://localhost:7380', { db: 1 }],
  ['./data', { database: 1 }],
])('rejects %j with %j, without showing a password', async (target, options) => {
  const error: unknown = await connect(target as string, options).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: 'INVALID_OPTION', message: expect.not.stringContaining('secret') });
});

describe('retries', () => {
  /** A status and an error code, a broken connection, or no response. The last one is repeated. */
  type Outcome = readonly [number, string] | 'break' | 'silence';

  async function connectTo(
    outcomes: readonly Outcome[],
    timeout?: number,
  ): Promise<{ kv: Connection; keys: unknown[] }> {
    const keys: unknown[] = [];
    let isConnected = false;
    const server = createServer(({ headers }: IncomingMessage, response: ServerResponse) => {
      const outcome = isConnected
        ? outcomes[Math.min(keys.push(headers['idempotency-key']), outcomes.length) - 1]!
        : [200];
      if (outcome === 'break') return void response.destroy();
      if (outcome === 'silence') return;
      response.writeHead(outcome[0], { 'content-type': 'application/json' });
      response.end(JSON.stringify(outcome[0] === 200 ? { result: 1 } : { code: outcome[1], detail: 'test' }));
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const kv = await connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { timeout });
    isConnected = true;
    onTestFinished(async () => void (await kv.close(), server.close()));
    return { kv, keys };
  }

  test('all attempts of a write have one idempotency key', async () => {
    const { kv, keys } = await connectTo(['break', [504, 'UNKNOWN'], [503, 'CLUSTERDOWN'], [200, '']]);
    expect(await kv.counter('n').add()).toBe(1);
    expect(keys).toEqual([keys[0], ...Array(3).fill(`${String(keys[0])}.0`)]);
  });

  test.each<[number, string]>([
    [404, 'notFound'],
    [302, 'page'],
    [203, 'maintenance'],
  ])('the response %i %s of a wrong route is retried', async (...outcome) => {
    const { kv } = await connectTo([outcome, [200, '']]);
    expect(await kv.counter('n').add()).toBe(1);
  });

  test.each<[Outcome[], string]>([
    [[[507, 'OOM']], 'MEMORY'],
    [
      [
        [503, 'BUSY'],
        [403, 'NOPERM'],
      ],
      'NOPERM',
    ],
    [['break', [403, 'NOPERM']], 'UNKNOWN'],
    [
      [
        [504, 'UNKNOWN'],
        [507, 'OOM'],
      ],
      'UNKNOWN',
    ],
    [['break', [409, 'APPLIED']], 'APPLIED'],
    [['break', [400, 'WRONGTYPE']], 'COMMAND'],
  ])('a write that gets %j fails with %s', async (outcomes, code) => {
    const { kv } = await connectTo(outcomes);
    await expect(kv.counter('n').add()).rejects.toMatchObject({ code });
  });

  test('an abort is an unknown outcome for a write that was sent, but not for a read', async () => {
    const { kv, keys } = await connectTo(['break', [503, 'CLUSTERDOWN']]);
    const controller = new AbortController();
    const write = kv.set('k', '1', { signal: controller.signal }).catch((error: unknown) => error);
    await expect.poll(() => keys.length).toBeGreaterThan(1);
    const read = kv.execute(['GET', 'k'], { signal: controller.signal }).catch((error: unknown) => error);
    controller.abort('stop');
    expect([await write, await read]).toMatchObject([{ code: 'UNKNOWN' }, 'stop']);
  });

  test('requests that queue in the client end when their signal aborts', async () => {
    const { kv } = await connectTo(['silence'], Infinity);
    const [first, second] = [new AbortController(), new AbortController()];
    onTestFinished(() => first.abort());
    const sent = Array.from({ length: 64 }, () => kv.execute(['GET', 'k'], { signal: first.signal }));
    const settled = Promise.allSettled(sent);
    const { signal } = second;
    const queued = Promise.allSettled([
      kv.set('k', '1', { signal }),
      kv.lock('l', { signal }),
      kv.lease({ signal }),
    ]);
    // Adding a listener takes time in proportion to their number.
    expect(getEventListeners(signal, 'abort')).toHaveLength(1);
    second.abort('stop');
    for (const result of await queued) expect(result).toEqual({ status: 'rejected', reason: 'stop' });
    first.abort();
    await settled;
  });
});
