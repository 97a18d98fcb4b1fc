/** Live transfers beside the usual path: other data sets, replicas and Sentinels, and restricted servers. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import { present } from '../../../support/tools.ts';
import { startRedis } from '../../../support/redis-process.ts';
import { connectTo, startProcessCluster } from '../../../support/resources.ts';
import { type Address, call, lines, send } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import {
  expectStop,
  fill,
  fullCopies,
  holds,
  pair,
  says,
  Transfer,
} from '../../../support/transfers/commands.ts';
import { startGate } from '../../../support/transfers/gate.ts';
import {
  startRedisCluster,
  startReplica,
  startSentinelService,
  tryCall,
  untilReplyHas,
} from '../../../support/transfers/services.ts';

const hasRedis = present('redis-server', serverVersion('redis-server') !== '');
const REDIS_6 = process.env['REDIS_6'];
const EVENTS = 'notify-keyspace-events EA';

const startNode = async () => (await startProcessCluster(1)).leader();
const without = (...names: string[]) => names.map((name) => `rename-command ${name} ""`);
const library = (name: string) =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return 1 end)`;

async function settingsOf(sentinel: Address): Promise<(string | undefined)[]> {
  const view = await call<string[]>(sentinel, 'SENTINEL', 'MASTER', 'shop');
  return ['down-after-milliseconds', 'quorum'].map((name) => view[view.indexOf(name) + 1]);
}

describe.runIf(hasRedis)('an import', () => {
  test.each(['--follow', '--scan'])(
    'with %s keeps its copy if Redis is unrelated, flushed or older',
    async (mode) => {
      const [redis, node, transfer] = await pair([EVENTS, 'repl-backlog-size 16kb']);
      const copier = await transfer.follow('import', mode);
      await send(redis, ...lines('SET key old', 'SAVE', 'SET key new'));
      await holds(node, 'key', 'new');
      await copier.stop();
      const larger = await startRedis({ config: [EVENTS] });
      await fill(larger, 10);
      expect(await new Transfer(larger.url, node).fail('import', mode)).toContain(
        'is not the one of the import',
      );
      await call(redis, 'FLUSHDB');
      await fill(redis, 5000);
      expect(await transfer.fail('import', mode)).toContain('was flushed');
      await redis.restart();
      expect(await transfer.fail('import', mode)).toMatch(/is older than the copy|has restarted/);
      expect(await transfer.fail('import', '--cutover')).toContain('has stopped');
      expect(await send(node, ...lines('GET key', 'DBSIZE'))).toEqual(['new', 1]);
      await transfer.follow('import', mode, '--replace');
      await transfer.run('import', '--cutover');
      expect(await call(node, 'GET', 'key')).toBe('old');
    },
  );

  test('keeps its copy if Redis has replicated another data set and forgotten that history', async () => {
    const [redis, node, transfer] = await pair(['repl-backlog-ttl 1']);
    const other = await startRedis();
    await Promise.all([call(redis, 'SET', 'key', 'ours'), call(other, 'SET', 'key', 'theirs')]);
    await (await transfer.follow('import')).stop();
    await call(redis, 'REPLICAOF', '127.0.0.1', String(other.port));
    await holds(redis, 'key', 'theirs');
    await call(redis, 'REPLICAOF', 'NO', 'ONE');
    await untilReplyHas(redis, /repl_backlog_active:0/, 'INFO', 'replication');
    await expect(transfer.follow('import')).rejects.toThrow('is not the one of the import');
    expect(await call(node, 'GET', 'key')).toBe('ours');
  });

  test('changes nothing if it cannot replicate, and deletes libraries only with --replace', async () => {
    const [, node, transfer] = await pair([EVENTS, 'user default on nopass ~* &* +@all -psync']);
    await call(node, 'FUNCTION', 'LOAD', library('ours'));
    expect(await transfer.fail('import', '--check')).toContain('rejects PSYNC');
    expect(await transfer.fail('import', '--follow', '--replace')).toContain('nothing was imported');
    expect(await transfer.fail('import', '--scan')).toContain('holds 1 function library');
    expect(await call(node, 'FCALL', 'ours', '0')).toBe(1);
  });

  test('with --scan stops when the notifications are turned off', async () => {
    const [redis, , transfer] = await pair([EVENTS]);
    const copier = await transfer.follow('import', '--scan');
    await call(redis, 'CONFIG', 'SET', 'notify-keyspace-events', '');
    await expectStop(copier, /needs keyspace notifications/);
  });

  test('is compared without making a nearly full Redis evict keys', async () => {
    const [redis, node, transfer] = await pair(['maxmemory-policy allkeys-lru', 'rdbcompression no']);
    await call(redis, 'EVAL', "for i = 1, 400 do redis.call('SET', i, string.rep('x', 50000)) end", '0');
    await transfer.follow('import');
    const used = Number(/used_memory:(\d+)/.exec(await call<string>(redis, 'INFO', 'memory'))![1]);
    await call(redis, 'CONFIG', 'SET', 'maxmemory', String(used + 1_500_000));
    expect(await transfer.run('import', '--check')).toContain('close to its maxmemory');
    await transfer.run('import', '--cutover');
    expect(await call(node, 'DBSIZE')).toBe(400);
  });

  test('continues while Redis accepts no new clients', async () => {
    const [redis, node, transfer] = await pair();
    await transfer.follow('import');
    const client = await connectTo(redis);
    await client.call('CONFIG', 'SET', 'maxclients', '1');
    await until('a lookup', async () => /rejected_connections:[^0]/.test(await client.call<string>('INFO')));
    await client.call('CONFIG', 'SET', 'maxclients', '100');
    await client.call('SET', 'later', '1');
    await holds(node, 'later', '1');
  });

  test('copies the libraries of all primaries, and needs all nodes of a Redis Cluster for the cutover', async () => {
    const [{ url, servers, primary, replica }, node] = await Promise.all([startRedisCluster(), startNode()]);
    const transfer = new Transfer(url, node);
    await call(primary, 'FUNCTION', 'LOAD', library('before'));
    await transfer.follow('import');
    await call(servers[1]!, 'FUNCTION', 'LOAD', library('after'));
    await call(servers[0]!, 'FUNCTION', 'FLUSH');
    await replica.program.stop();
    expect(await transfer.fail('import', '--cutover')).toContain('a failover could promote it');
    expect(await call(primary, 'SET', '{a}', '1')).toBe('OK');
    await replica.restart();
    await transfer.run('import', '--cutover');
    expect(await send(node, ...lines('FCALL before 0', 'FCALL after 0'))).toEqual([1, 1]);
  });
});

describe.runIf(hasRedis)('the cutover', () => {
  test('keeps an unnamed Sentinel from promoting a replica that was away, until it is undone', async () => {
    const [service, node] = await Promise.all([startSentinelService(1500), startNode()]);
    const { primary, replica, sentinel } = service;
    const transfer = new Transfer(primary.url, node);
    const copier = await transfer.follow('import');
    await replica.program.stop();
    expect(await transfer.run('import', '--cutover')).toContain("a replica of Redis can't be paused");
    await Promise.all([replica.restart(), sentinel.restart(), copier.ended]);
    await sleep(6000);
    expect(await service.request('SET', 'lost', '1')).toBeUndefined();
    await transfer.run('import', '--undo');
    expect(await settingsOf(sentinel)).toEqual(['1500', '1']);
    expect(await call(primary, 'SET', 'key', '1')).toBe('OK');
    expect(await call(node, 'SET', 'key', '2')).toMatch(/^-READONLY/);
    await transfer.follow('import');
    await holds(node, 'key', '1');
  });

  test('is rejected if a replica is away and the Sentinel cannot be suspended', async () => {
    const { url, primary, replica } = await startSentinelService(5000, [
      'user default on nopass ~* &* +@all -sentinel|set',
    ]);
    const transfer = new Transfer(url, await startNode());
    await transfer.follow('import');
    await replica.program.stop();
    expect(await transfer.fail('import', '--cutover')).toContain('forbids SENTINEL SET');
    expect(await call(primary, 'SET', 'key', '1')).toBe('OK');
    expect(await transfer.run('import', '--cutover', '--partial-fence')).toContain(
      "a Sentinel can't be suspended",
    );
    await call(primary, 'CLIENT', 'UNPAUSE');
    expect(await transfer.fail('import', '--cutover')).toContain('no longer paused');
  });

  test.each(['an undo', 'an export'])(
    'leaves no Sentinel suspended after %s that first lacked its password',
    async (way) => {
      const [{ primary, sentinel }, node] = await Promise.all([startSentinelService(5000), startNode()]);
      const [transfer, admin] = [new Transfer(primary.url, node), await connectTo(sentinel)];
      await transfer.follow('import');
      await transfer.run('import', '--cutover');
      await admin.call('ACL', 'SETUSER', 'default', '>secret');
      if (way === 'an export') await transfer.follow('export');
      else expect(await transfer.fail('import', '--undo')).toMatch(/undo is incomplete.*SENTINEL_AUTH/);
      await admin.call('ACL', 'SETUSER', 'default', 'nopass');
      await (way === 'an export' ? transfer.run('export', '--cutover') : transfer.run('import', '--undo'));
      expect(await settingsOf(sentinel)).toEqual(['5000', '1']);
    },
  );

  test('can be undone through the Sentinels if both its process and the primary have died', async () => {
    const [service, node] = await Promise.all([startSentinelService(), startNode()]);
    const transfer = new Transfer(service.url, node);
    const copier = await transfer.follow('import');
    const gate = await startGate(node, /FINISH/, () => cutover.stop().then(() => copier.ended));
    const cutover = new Transfer(service.url, gate).start('import', '--cutover');
    await cutover.ended;
    await service.primary.program.stop();
    await transfer.run('import', '--undo');
    await until('a failover', async () => (await service.request('SET', 'key', '1')) === 'OK');
    await holds(node, 'key', '1');
  });

  test('begins no pause that it could not end', async () => {
    const [redis, , transfer] = await pair(['user default on nopass ~* &* +@all -client|unpause']);
    const copier = await transfer.follow('import');
    expect(await transfer.fail('import', '--cutover')).toContain('rejects CLIENT UNPAUSE');
    expect(copier.err).toContain('rejects CLIENT UNPAUSE');
    expect(await call(redis, 'ACL', 'SETUSER', 'default', '+@all')).toBe('OK');
    expect(await call(redis, 'SET', 'key', '1')).toBe('OK');
    await call(redis, 'CLIENT', 'PAUSE', '100000', 'WRITE');
    await transfer.run('import', '--check');
    expect(await tryCall(redis, 'SET', 'key', '2')).toBeUndefined();
  });

  test('is cancelled by the copier if its process dies with Redis paused for good', async () => {
    const [{ url, primary, sentinel }, node] = await Promise.all([startSentinelService(5000), startNode()]);
    const copier = await new Transfer(url, node).follow('import');
    const gate = await startGate(node, /FINISH/, () => cutover.stop().then(() => copier.ended));
    const cutover = new Transfer(url, gate).start('import', '--cutover');
    await says(copier, /did not finish and was cancelled/);
    expect(await call(primary, 'SET', 'key', '1')).toBe('OK');
    expect(await settingsOf(sentinel)).toEqual(['5000', '1']);
  });

  test('waits for the copier for longer than the idle timeout of Redis', async () => {
    const [redis, , transfer] = await pair(['timeout 2']);
    const { child } = await transfer.follow('import');
    child.kill('SIGSTOP');
    await call(redis, 'SET', 'key', '1');
    await Promise.all([transfer.run('import', '--cutover'), sleep(5000).then(() => child.kill('SIGCONT'))]);
    expect(await tryCall(redis, 'SET', 'key', '2')).toBeUndefined();
  });

  test('ends with --force although Redis is still written to', async () => {
    const [redis, node, transfer] = await pair();
    await transfer.follow('import');
    const client = await connectTo(redis);
    const write = () => client.call('EVAL', "for i = 1, 2000 do redis.call('INCR', 'n') end", '0');
    await write();
    const { child, ended } = transfer.start('import', '--cutover', '--force');
    // Each round keeps the copier a few batches behind.
    for (let written = 2000; child.exitCode === null; await sleep(5))
      for (const copied = Number(await call(node, 'GET', 'n')); written < copied + 20_000; written += 2000)
        await write();
    expect(await ended).toMatchObject({ code: 0, err: '' });
    expect(await call(node, 'INCR', 'n')).toBeGreaterThan(2000);
  });

  test('is undone with --force if the cluster is lost', async () => {
    const [redis, cluster] = [await startRedis(), await startProcessCluster(1)];
    const transfer = new Transfer(redis.url, await cluster.leader());
    await transfer.follow('import');
    await transfer.run('import', '--cutover');
    await cluster.killAll();
    await transfer.run('import', '--undo', '--force');
    expect(await call(redis, 'SET', 'key', '1')).toBe('OK');
  });

  test('is rejected if the data differs', async () => {
    const [redis, node, transfer] = await pair();
    await transfer.follow('import');
    await call(redis, 'EVAL', "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'local', 1)", '0');
    expect(await transfer.fail('import', '--cutover')).toMatch(
      /"local" .* is missing in the cluster.*accepts writes again/,
    );
    expect(await call(redis, 'SET', 'local', '2')).toBe('OK');
    await transfer.run('import', '--cutover');
    expect(await call(node, 'GET', 'local')).toBe('2');
  });

  test('accepts differences only in the keys that were left out, in either direction', async () => {
    const [redis, cluster] = [
      await startRedis(),
      await startProcessCluster(1, ['--max-request-bytes', '1mb']),
    ];
    const node = await cluster.leader();
    const transfer = new Transfer(redis.url, node);
    for (const key of ['first', 'second']) {
      const copier = await transfer.follow('import', '--follow', '--lossy');
      await send(redis, ['HSET', key, 'field', 'x'.repeat(2 ** 21)], ['SET', 'last', key]);
      await holds(node, 'last', key);
      if (key === 'first') await copier.stop();
    }
    await call(redis, 'RENAME', 'second', 'renamed');
    await call(redis, 'EVAL', "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'local', 1)", '0');
    expect(await transfer.fail('import', '--cutover')).toMatch(/ 1 key differs: "local"/);
    await call(redis, 'SET', 'local', '1');
    expect(await transfer.run('import', '--cutover')).toContain('has left out some items');
    await transfer.follow('export');
    await transfer.run('export', '--cutover');
    expect(await call(redis, 'DBSIZE')).toBe(4);
  });

  test('is not undone after a client has followed it, in either direction', async () => {
    const [redis, node, transfer] = await pair();
    await transfer.follow('import');
    await transfer.run('import', '--cutover');
    await call(node, 'SET', 'key', '1');
    expect(await transfer.fail('import', '--undo', '--force')).toContain('has changed since the cutover');
    expect(
      await transfer.fail('import', '--undo', '--force', '--user', 'nobody', '--password', 'wrong'),
    ).toContain('WRONGPASS');
    expect(await tryCall(redis, 'SET', 'key', '2')).toBeUndefined();
    const copier = await transfer.follow('export');
    await transfer.run('export', '--cutover');
    await copier.ended;
    await transfer.run('export', '--undo');
    expect(await call(node, 'INCR', 'key')).toBe(2);
    await transfer.follow('export');
    await transfer.run('export', '--cutover');
    expect(await call(redis, 'INCR', 'key')).toBe(3);
    expect(await transfer.fail('export', '--undo')).toContain('Redis has changed since the cutover');
  });
});

describe.runIf(hasRedis)('an export', () => {
  test('does not overwrite the primary of a replica', async () => {
    const [redis, node] = await pair();
    await Promise.all([call(redis, 'SET', 'production', '1'), fill(node, 5)]);
    const transfer = new Transfer((await startReplica(redis)).url, node);
    expect(await transfer.fail('export', '--follow', '--replace')).toContain(
      `would overwrite 127.0.0.1:${redis.port}`,
    );
    expect(await call(redis, 'KEYS', '*')).toEqual(['production']);
  });

  test('notices a write while it was down, and remembers that', async () => {
    const [redis, node, transfer] = await pair();
    await fill(node, 10);
    await (await transfer.follow('export')).stop();
    await Promise.all([call(redis, 'DEL', 'key:1'), call(node, 'SET', 'new', '1')]);
    expect(await transfer.fail('export', '--follow')).toContain('other clients write to Redis (DEL)');
    await call(redis, 'CONFIG', 'RESETSTAT');
    for (const flag of ['--follow', '--cutover'])
      expect(await transfer.fail('export', flag)).toContain('(DEL)');
    const copier = await transfer.follow('export', '--follow', '--replace', '--lossy');
    expect(await call(redis, 'DBSIZE')).toBe(11);
    await call(redis, 'FLUSHALL');
    await expectStop(copier, /has emptied/);
  });

  test('names the staging keys if it is abandoned with work left', async () => {
    const [, node, transfer] = await pair();
    await (await transfer.follow('export')).stop();
    await call(node, 'SET', 'key', '1');
    expect(await transfer.run('export', '--abandon')).toContain('kvorum-export:incomplete:');
  });

  test('waits while Redis has too few replicas', async () => {
    const [redis, node, transfer] = await pair(['min-replicas-to-write 1']);
    await call(node, 'SET', 'key', '1');
    transfer.start('export', '--follow');
    await untilReplyHas(redis, /NOREPLICAS:count=\d\d/, 'INFO', 'errorstats');
    await call(redis, 'CONFIG', 'SET', 'min-replicas-to-write', '0');
    await holds(redis, 'key', '1');
  });

  test.each([
    ['CONFIG SET min-replicas-to-write 1', 'NOREPLICAS'],
    ['CLIENT PAUSE 100000 WRITE', 'Redis is paused'],
  ])('allows no cutover after %s', async (line, expected) => {
    const [redis, node, transfer] = await pair();
    await transfer.follow('export');
    await send(redis, ...lines(line));
    expect(await transfer.fail('export', '--cutover')).toContain(expected);
    expect(await call(node, 'SET', 'key', '1')).toBe('OK');
  });
});

describe.runIf(hasRedis)('a restricted server', () => {
  test('is checked, imported and filled again without CONFIG, CLIENT, ACL, FLUSHDB and PSYNC', async () => {
    const disabled = without('CONFIG', 'CLIENT', 'ACL', 'FLUSHDB', 'FLUSHALL', 'PSYNC');
    const [redis, node, transfer] = await pair([EVENTS, 'maxmemory-policy allkeys-lru', ...disabled]);
    await fill(redis, 10);
    const output = await transfer.run('import', '--check', '--scan');
    for (const expected of [
      'not examined: users',
      'not examined: keyspace notifications',
      'allkeys-lru',
      'rejects CLIENT PAUSE',
    ])
      expect(output).toContain(expected);
    await transfer.follow('import', '--scan');
    expect(await transfer.fail('import', '--cutover')).toContain('then pass --force');
    await transfer.run('import', '--cutover', '--force');
    await call(node, 'DEL', 'key:1');
    await transfer.follow('export', '--follow', '--replace');
    await transfer.run('export', '--cutover');
    expect([await call(redis, 'DBSIZE'), await fullCopies(redis)]).toEqual([9, 0]);
  });

  test.runIf(REDIS_6)('with Redis 6 is imported with --scan, and exported to', async () => {
    const [redis, node] = [await startRedis({ program: REDIS_6!, config: [EVENTS] }), await startNode()];
    const transfer = new Transfer(redis.url, node);
    await send(redis, ...lines('SET session 1 EX 1000', 'XADD jobs 1-0 a 1', 'XGROUP CREATE jobs g 0'));
    expect(await transfer.fail('import', '--check')).toContain('pass --scan');
    expect((await transfer.follow('import', '--scan')).err).not.toContain('does not have');
    await transfer.run('import', '--cutover');
    await send(node, ...lines('INCR session', 'XREADGROUP GROUP g c STREAMS jobs >'));
    await transfer.follow('export');
    await transfer.run('export', '--cutover');
    expect(await send(redis, ...lines('GET session', 'PERSIST session', 'XACK jobs g 1-0'))).toEqual([
      '2',
      1,
      1,
    ]);
  });
});

test.runIf(hasRedis)('--check counts only writes towards the backlog', async () => {
  const [redis, , transfer] = await pair(['repl-backlog-size 16kb']);
  const client = await connectTo(redis);
  for (const command of ['EXISTS', 'SET']) {
    const { child, ended } = transfer.start('import', '--check');
    for (; child.exitCode === null; await sleep(10)) await client.call(command, 'key', 'x'.repeat(10_000));
    expect((await ended).out.includes('repl-backlog-size'), command).toBe(command === 'SET');
  }
});

test.runIf(hasRedis)('--check tries the login and the kind of client at the cluster', async () => {
  const [redis, { url }] = [
    await startRedis({ config: ['requirepass old', 'user shop on >old', 'min-replicas-to-write 1'] }),
    await startSentinelService(),
  ];
  const node = await (await startProcessCluster(2)).leader();
  await call(node, 'ACL', 'SETUSER', 'shop', 'on', '>new');
  const output = await new Transfer(redis.url.replace('//', '//:old@'), node).run('import', '--check');
  for (const expected of [
    /password of Redis do not work/,
    /passwords .*: shop;/,
    /--cluster-enabled no/,
    /min-replicas-to-write/,
  ])
    expect(output).toMatch(expected);
  expect(await new Transfer(url, node).run('import', '--check')).toContain('--sentinel-port');
});
