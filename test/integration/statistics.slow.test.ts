/** What a node reports about the commands of its clients, wherever they run. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connectTo } from '../support/resources.ts';
import { call, lines, type RespClient, type WireReply } from '../support/resp-client.ts';
import { type NodeProcess, scrape, urlOf } from './cluster.ts';
import { Sharded } from './sharded.ts';

let sharded: Sharded;
let nodes: Record<'leader' | 'follower' | 'other shard', NodeProcess>;

// The first shard owns all keys, except those with the tag `{a}`.
beforeAll(async () => {
  sharded = await Sharded.start(2, 2, ['--proxy', '--heartbeat', '300']);
  await sharded.move('15495', 's2');
  nodes = {
    leader: await sharded.leader('main'),
    follower: await sharded.shards.get('main')!.follower(),
    'other shard': await sharded.leader('s2'),
  };
});
afterAll(() => sharded.stop());

test('CLIENT LIST has the totals of each connection', async () => {
  const client = await connectTo(nodes.follower);
  await client.send(lines('PING', 'GET none'));
  expect(await call(nodes.follower, 'CLIENT', 'LIST')).toContain(
    ' tot-net-in=37 tot-net-out=12 tot-cmds=2\n',
  );
});

describe.each(['leader', 'follower', 'other shard'] as const)('at the %s', (route) => {
  test('INFO commandstats counts each command once, and the metrics only where it ran', async () => {
    const node = nodes[route];
    const client = await connectTo(node);
    await client.send(lines('CONFIG RESETSTAT', 'SET text x', 'INCR text', 'MULTI', 'STRLEN text', 'EXEC'));
    await fetch(`${urlOf(node)}/v1/kv/text`, { method: 'PUT', body: 'y' });
    const text = await client.call('INFO', 'commandstats');
    expect(text).toContain('cmdstat_set:calls=2,');
    expect(text).toContain('cmdstat_strlen:calls=1,');
    expect(text).toMatch(/cmdstat_incr:calls=1,.*failed_calls=1/);
    const metrics = Object.entries(await scrape(node));
    expect(metrics.some(([name, value]) => name.includes('"strlen"') && value > 0)).toBe(route === 'leader');
  });

  test('SLOWLOG has a slow command, with its client', async () => {
    const client = await connectTo(nodes[route]);
    const script = ['EVAL', 'for i = 1, 2e6 do end', '1', route];
    await client.send([...lines('CONFIG SET slowlog-log-slower-than 1000', 'CLIENT SETNAME slow'), script]);
    const entries = await client.call<unknown[][]>('SLOWLOG', 'GET', '-1');
    expect(entries.filter((entry) => String(entry[3]) === String(script)).map((entry) => entry[5])).toEqual([
      'slow',
    ]);
  });
});

/** Returns the fields of HOTKEYS GET. */
async function hotKeysOf(client: RespClient): Promise<Record<string, WireReply[]>> {
  const [fields = []] = await client.call<WireReply[][]>('HOTKEYS', 'GET');
  return Object.fromEntries(fields.flatMap((name, at) => (at % 2 === 0 ? [[name, fields[at + 1]]] : [])));
}

describe('HOTKEYS', () => {
  test.each([
    ['leader', 'leader'],
    ['leader', 'follower'],
    ['follower', 'follower'],
    ['other shard', 'other shard'],
  ] as const)('at the %s ranks the keys of a client of the %s', async (tracker, route) => {
    const [admin, client] = [await connectTo(nodes[tracker]), await connectTo(nodes[route])];
    await client.call('SET', 'large', 'x'.repeat(5000));
    await admin.call('HOTKEYS', 'START', 'METRICS', '2', 'CPU', 'NET', 'COUNT', '2');
    await client.send([...lines('GET large', 'GET k'), ['EVAL', 'for i = 1, 2e6 do end', '1', 'costly']]);
    await (await fetch(`${urlOf(nodes[tracker])}/v1/kv/large`)).text();
    await admin.call('HOTKEYS', 'STOP');
    await client.call('GET', 'large');
    const report = await hotKeysOf(admin);
    expect(report['by-cpu-time-us']).toContain('costly');
    expect(report['by-net-bytes']).toEqual([
      'large',
      expect.closeTo(10_050, -2),
      'costly',
      expect.any(Number),
    ]);
  });

  test('shows only keys of the selected slots that the user may read, and ends after its duration', async () => {
    const client = await connectTo(nodes.leader);
    await client.send(
      lines(
        'ACL SETUSER ann on nopass ~ann* ~*... +hotkeys',
        'HOTKEYS START METRICS 1 NET DURATION 2 SLOTS 1 3300',
        'GET ann{b}',
        'GET ann{c}',
        'GET bob{b}',
        `GET bob{b}${'x'.repeat(600)}`,
        'AUTH ann any',
      ),
    );
    await expect
      .poll(() => hotKeysOf(client), { timeout: 30_000 })
      .toMatchObject({
        'tracking-active': 0,
        'selected-slots': [[3300]],
        'by-net-bytes': ['ann{b}', 30],
      });
    expect(await client.send(lines('HOTKEYS STOP', 'HOTKEYS RESET', 'HOTKEYS GET'))).toEqual([
      null,
      'OK',
      null,
    ]);
  });

  test.each([
    ['COUNT 1', 'METRICS parameter is required'],
    ['METRICS 2 CPU', 'does not match'],
    ['METRICS 2 CPU cpu', 'more than once'],
    ['METRICS 1 CPU COUNT 65', 'between 1 and 64'],
    ['METRICS 1 CPU SAMPLE', 'syntax error'],
    ['METRICS 1 CPU SLOTS 2 7 7', 'duplicate slot'],
  ])('START %s is rejected', async (options, error) => {
    expect(await call(nodes.leader, 'HOTKEYS', 'START', ...options.split(' '))).toContain(error);
  });
});
