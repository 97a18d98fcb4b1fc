/** Numbered databases in a cluster, accessed on the leader and through a forwarding follower. */
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { watch } from '../../../src/client/index.ts';
import { splitWords } from '../../../src/store/base/split-words.ts';
import { LONG_HEARTBEAT, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { connectTo, ioredisOf, startProcessCluster, suiteCluster } from '../../support/resources.ts';
import { plain } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const NO_DATABASE = '-ERR DB index is out of range';
const DENIED = '-NOPERM No permissions to access database';

/** Returns a function that sends semicolon-separated commands as one pipeline. */
async function connect(node: NodeProcess) {
  const client = await connectTo(node);
  return async (lines: string): Promise<unknown[]> =>
    (await client.send(lines.split('; ').map((line) => splitWords(line)!))).map(plain);
}

const cluster = suiteCluster(3, [...LONG_HEARTBEAT, '--proxy']);

describe.each(['follower', 'leader'] as const)('on a %s', (role) => {
  let node: NodeProcess;
  let send: Awaited<ReturnType<typeof connect>>;
  const last = async (lines: string) => (await send(lines)).at(-1);
  const other = async (lines: string) => (await (await connect(node))(lines)).at(-1);
  beforeEach(async () => {
    node = await cluster[role]();
    send = await connect(node);
    await send('FLUSHALL');
  });

  test('each command in a pipeline runs in the database that is selected at that point', async () => {
    expect(await send('SET a 0; SELECT 15; GET a; SET a 15; SELECT 16; GET a; RESET; GET a')).toEqual([
      'OK',
      'OK',
      null,
      'OK',
      NO_DATABASE,
      '15',
      'RESET',
      '0',
    ]);
    expect(await last('SELECT 15; EXPIRE a 100; CLIENT INFO')).toContain(' db=15 ');
    await cluster.converged();
    expect(await last('INFO keyspace')).toMatch(/db0:keys=1,expires=0.*\s+db15:keys=1,expires=1/);
    expect(await send('FLUSHDB; DBSIZE; SELECT 0; DBSIZE')).toEqual(['OK', 0, 'OK', 1]);
  });

  test('SELECT in a transaction persists only if the transaction runs; SELECT in a script never persists', async () => {
    expect((await send('MULTI; SET a 0; SELECT 1; SELECT 99; SET a 1; EXEC; GET a')).slice(-2)).toEqual([
      ['OK', 'OK', NO_DATABASE, 'OK'],
      '1',
    ]);
    expect(await last('MULTI; SELECT 0; DISCARD; GET a')).toBe('1');
    expect(await last('WATCH a; SET a 1; MULTI; SELECT 0; EXEC; GET a')).toBe('1');
    expect(await send(`EVAL "redis.call('select', 0) return redis.call('get', 'a')" 0; GET a`)).toEqual([
      '0',
      '1',
    ]);
  });

  test('WATCH applies to the database that was selected when it was sent', async () => {
    for (const [change, outcome] of [
      ['SET a 1', ['OK']],
      ['SELECT 1; SET a 1', null],
      ['SWAPDB 1 2', null],
    ] as const) {
      await send('SELECT 1; WATCH a; SELECT 0');
      await other(change);
      expect(await last('MULTI; SET b 1; EXEC')).toEqual(outcome);
    }
  });

  test.each(['SELECT 2; RPUSH q x', 'SELECT 3; RPUSH q x; MOVE q 2', 'SELECT 3; RPUSH q x; SWAPDB 2 3'])(
    'a blocked client is served by %s',
    async (lines) => {
      const popped = last('SELECT 2; BLPOP q 0');
      await until('the client to block', async () =>
        String(await other('INFO clients')).includes('blocked_clients:1'),
      );
      await other(`RPUSH q other; ${lines}`);
      expect(await popped).toEqual(['q', 'x']);
    },
  );

  test('keys expire and are evicted in every database, and keyspace events name the database', async () => {
    const listener = ioredisOf(node);
    const received: string[] = [];
    await listener.on('pmessage', (_, channel) => received.push(channel)).psubscribe('__keyevent@*');
    await send(
      'CONFIG SET notify-keyspace-events Exe; SELECT 4; SET a 1 PX 1; SET b 1; SELECT 5; SET a 1 PX 1; SET b 1',
    );
    await until('expiry', () => received.length === 2);
    await send('CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru');
    await until('eviction', () => received.length === 4);
    await send('CONFIG SET maxmemory 0');
    expect(received.sort()).toEqual(
      [4, 5].flatMap((at) => [`__keyevent@${at}__:evicted`, `__keyevent@${at}__:expired`]),
    );
  });

  test('a user can be restricted to specific databases', async () => {
    await send('SET a secret; ACL SETUSER app on >pw +@all ~* &* db=2,1,99; AUTH app pw');
    expect(await send('GET a; KEYS *; WATCH a; MOVE a 1; SELECT 3; MONITOR')).toEqual(Array(6).fill(DENIED));
    const listings = 'KVORUM.LOCKS; KVORUM.LEASE KEYS 1; CLUSTER SLOT-STATS SLOTSRANGE 0 1';
    expect(await send(listings)).toEqual(Array(3).fill(DENIED));
    expect(await last('MULTI; SELECT 99; GET a')).toBe(DENIED);
    expect(await last('DISCARD; MULTI; SELECT 1; SET a 1; EXEC')).toEqual(['OK', 'OK']);
    expect(await send('FLUSHALL; SWAPDB 0 1; MOVE a 0; COPY a b DB 0')).toEqual(Array(4).fill(DENIED));
    expect(await last(`EVAL "redis.call('select', 0)" 0`)).toContain('No permissions to access database');
    expect(await send('COPY a a DB 2; SWAPDB 1 2')).toEqual([1, 'OK']);
    expect(await last('ACL LIST')).toContainEqual(expect.stringContaining('&* db=1,2,99 +@all'));
    const headers = { authorization: `Basic ${btoa('app:pw')}` };
    const paths = ['kv/a', 'kv', 'watch?key=a', 'snapshot', 'kv/a?db=1'];
    const responses = await Promise.all(paths.map((path) => fetch(`${urlOf(node)}/v1/${path}`, { headers })));
    expect(responses.map(({ status }) => status)).toEqual([403, 403, 403, 403, 200]);
  });

  test('over HTTP the URL selects the database, and a watcher is reset after SWAPDB', async () => {
    const http = (path: string, init?: RequestInit) => fetch(`${urlOf(node)}/v1/${path}`, init);
    const changes = await watch({ prefix: '' }, { urls: [urlOf(node)], database: 7 });
    onTestFinished(() => void changes.return?.());
    const next = async () => (await changes.next()).value;
    await send('SET zero 0');
    await http('kv/seven?db=7', { method: 'PUT', body: '7' });
    expect(await next()).toMatchObject({ type: 'set', key: 'seven' });
    expect(await (await http('kv?db=7')).json()).toMatchObject({ items: [{ key: 'seven' }] });
    await send('SWAPDB 0 7');
    expect([await next(), await next(), await next()]).toMatchObject([
      { type: 'reset' },
      { key: 'zero' },
      { type: 'ready' },
    ]);
    expect(await (await http('kv?db=7')).json()).toMatchObject({ items: [{ key: 'zero' }] });
    const etag = (await http('kv/zero?db=7')).headers.get('etag')!;
    expect((await http('kv/zero?db=7', { method: 'DELETE', headers: { 'if-match': etag } })).status).toBe(
      204,
    );
    expect((await http('kv/zero?db=16')).status).toBe(400);
  });
});

test('lowering --databases keeps every key reachable, whether it is in the snapshot or in the log after it', async () => {
  const alone = await startProcessCluster(1);
  const node = alone.nodes[0]!;
  await (await connect(node))('SELECT 5; SET a 5; SAVE; SELECT 9; SET a 9');
  await alone.kill(node);
  node.entry = [...node.entry, '--databases', '2'];
  await alone.launch(node);
  const send = await connect(node);
  expect(await send('SELECT 5; GET a; SELECT 9; GETDEL a')).toEqual(['OK', '5', 'OK', '9']);
  await until('fewer databases', async () => String(await send('CONFIG GET databases')) === 'databases,6');
});
