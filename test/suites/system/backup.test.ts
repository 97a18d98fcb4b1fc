/** Backs up real nodes under load, and restores clusters from the backups. */
import { randomBytes, randomInt } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { expect, test, vi } from 'vitest';
import { load } from '../../../src/backup/load.ts';
import { restoreInto } from '../../../src/backup/restore.ts';
import { download } from '../../../src/cli/backup/download.ts';
import { open } from '../../../src/embedded/index.ts';
import { startServer } from '../../../src/server/server.ts';
import { readConfig } from '../../../src/server/config/read.ts';
import { RedisServer, redisServerFound } from '../../differential/redis-server.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { voters } from '../../support/nodes/members.ts';
import { present } from '../../support/tools.ts';
import { MAIN } from '../../support/build.ts';
import { kvorum, run } from '../../support/processes.ts';
import { emptyCluster, folder, ioredisOf } from '../../support/resources.ts';
import { encode, lines } from '../../support/resp-client.ts';
import { retryTransient, until } from '../../support/wait.ts';
import { archived, into, restored, started } from '../../support/backups.ts';

// One test starts up to 23 nodes.
vi.setConfig({ testTimeout: 300_000 });

const ACCOUNTS = Array.from({ length: 2000 }, (_, at) => `account:${at}`);
const BALANCE = 1000;
const AUDITOR = { username: 'auditor', password: 'counts' };
const LIBRARY = "#!lua name=bank\nredis.register_function('motto', function() return 'safe' end)";
const SECRET = 'between-nodes';

/** Moves money between accounts, and counts the transfers in the key `transfers`. */
class Bank {
  /** The highest count that was acknowledged. */
  transfers = 0;
  session = 0;
  readonly #client: Redis;

  constructor(client: Redis) {
    this.#client = client;
  }

  async open(): Promise<void> {
    for (const [name = '', ...args] of [
      // The long `:statement` values spread a backup over many time slices, so that transfers happen while it
      // is written.
      ['MSET', ...ACCOUNTS.flatMap((key) => [key, `${BALANCE}`, `${key}:statement`, '-'.repeat(200)])],
      ['ACL', 'SETUSER', AUDITOR.username, 'on', `>${AUDITOR.password}`, '~*', '+@all', '-del'],
      ['CONFIG', 'SET', 'maxmemory', '123456789'],
      ['FUNCTION', 'LOAD', 'REPLACE', LIBRARY],
    ])
      await retryTransient(() => this.#client.call(name, ...args));
    this.session = Number(await retryTransient(() => this.#client.call('KVORUM.SESSION', 'OPEN')));
  }

  async transfer(): Promise<void> {
    const [from, to, amount] = [randomInt(ACCOUNTS.length), randomInt(ACCOUNTS.length), randomInt(1, 100)];
    const replies = await retryTransient(() =>
      this.#client
        .multi()
        .decrby(ACCOUNTS[from]!, amount)
        .incrby(ACCOUNTS[to]!, amount)
        .incr('transfers')
        .exec(),
    );
    this.transfers = Math.max(this.transfers, Number(replies![2]![1]));
  }

  async during(work: () => Promise<unknown>): Promise<void> {
    const done = new AbortController();
    const teller = async (): Promise<void> => {
      while (!done.signal.aborted) await this.transfer();
    };
    await Promise.all([...Array.from({ length: 8 }, teller), work().finally(() => done.abort())]);
  }

  /** Checks a restored node. Resolves to its count of transfers. */
  async audit(node: { readonly port: number }): Promise<number> {
    const [auditor, owner] = [ioredisOf(node, AUDITOR), ioredisOf(node)];
    expect(sumOf(await retryTransient(() => auditor.mget(ACCOUNTS)))).toBe(ACCOUNTS.length * BALANCE);
    await expect(auditor.del('transfers')).rejects.toThrow('NOPERM');
    expect(JSON.stringify(await auditor.config('GET', 'maxmemory'))).toContain('123456789');
    expect(await retryTransient(() => auditor.fcall('motto', 0))).toBe('safe');
    expect(
      JSON.stringify(await retryTransient(() => owner.call('KVORUM.SESSION', 'INFO', this.session))),
    ).toContain('next');
    const transfers = Number(await retryTransient(() => auditor.get('transfers')));
    for (const client of [auditor, owner]) client.disconnect();
    return transfers;
  }
}

function sumOf(balances: readonly (string | null)[]): number {
  return balances.reduce((sum, balance) => sum + Number(balance), 0);
}

test('each of 20 backups taken under load restores consistent balances, users and settings', async () => {
  const files = folder();
  const cluster = await started(3, ['--cluster-secret', SECRET, '--snapshot-entries', '200']);
  const leader = await cluster.leader();
  const bank = new Bank(ioredisOf(leader));
  await bank.open();
  const acknowledged: number[] = [];
  const options = { urls: [urlOf(leader)], secret: SECRET, user: 'default', password: null, direct: false };
  await bank.during(async () => {
    for (let at = 0; at < 20; at++) {
      await bank.transfer();
      acknowledged.push(bank.transfers);
      await download(join(files, `${at}.backup`), options);
    }
  });
  expect(cluster.nodes.some((node) => node !== leader && cluster.logOf(node).includes('backup sent'))).toBe(
    true,
  );
  await expect(download(join(files, 'no'), { ...options, secret: 'wrong' })).rejects.toThrow(
    'cluster secret',
  );
  expect((await fetch(`${urlOf(leader)}/v1/snapshot`)).status).toBe(401);
  expect(readdirSync(files)).toHaveLength(20);
  const place = await emptyCluster().add('n1');
  for (const [at, transfers] of acknowledged.entries()) {
    const dataDir = join(files, `${at}`);
    const config = readConfig({ dataDir, port: '0', httpPort: `${place.httpPort}`, logLevel: 'error' }, {});
    const { store } = await load(`${dataDir}.backup`, null);
    await restoreInto(dataDir, store, { id: config.id, url: urlOf(place) });
    const server = await startServer(config);
    try {
      expect(await bank.audit(server.address)).toBeGreaterThanOrEqual(transfers);
    } finally {
      await server.stop();
    }
  }
});

test('archiving continues after the archiving node is killed, and a point-in-time restore grows into a three-node cluster', async () => {
  const target = folder();
  const cluster = await started(3, ['--backup-to', target, '--backup-log-every', '1s']);
  const writer = await archived(cluster);
  const survivor = cluster.nodes.find((node) => node !== writer)!;
  const bank = new Bank(ioredisOf(survivor));
  await bank.open();
  await bank.during(() => archived(cluster));
  await cluster.kill(writer);
  await bank.transfer();
  // Pick a whole second around which no transfer is in flight, so that a restore to that time has exactly one
  // correct count.
  const [second, transfers] = [Math.ceil(Date.now() / 1000 + 0.3) * 1000, bank.transfers];
  await until('the second to pass', () => Date.now() > second + 300);
  await bank.during(() => archived(cluster));
  await retryTransient(() => ioredisOf(survivor).flushall());
  await archived(cluster);

  const next = await restored(target, '--until', new Date(second).toISOString().replace('.000', ''));
  expect(await bank.audit(next.node)).toBe(transfers);
  expect(await kvorum('backup', 'verify', target)).toMatch(/keys +0,/);
  expect(readdirSync(target)).toEqual([(await cluster.status(survivor))!.clusterId, 'kvorum-backups']);
  expect(readdirSync(target)).not.toContain((await next.cluster.status(next.node))!.clusterId);
  for (const node of cluster.nodes) await cluster.kill(node);
  for (const id of ['n2', 'n3']) await next.cluster.join(id, next.node);
  await voters(next.cluster, ['n1', 'n2', 'n3']);
  await next.cluster.kill(next.node);
  expect(await bank.audit(await next.cluster.leader())).toBe(transfers);
});

test('restores from files, pipes and snapshots, and rejects truncated backups and non-empty directories', async () => {
  const files = folder();
  const node = await (await started(1)).leader();
  const client = ioredisOf(node);
  const deadline = Date.now() + 3_600_000;
  await client.set('key', 'value', 'PXAT', deadline);
  const file = join(files, 'one.backup');
  writeFileSync(file, 'older', { mode: 0o644 });
  await kvorum('backup', file, '--url', urlOf(node), '--replace');
  expect(statSync(file).mode & 0o777).toBe(0o600);

  const next = emptyCluster(['--proxy']);
  const piped = await next.add('p1');
  await expect(kvorum('restore', file, ...into(node))).rejects.toThrow('is not empty');
  writeFileSync(file, readFileSync(file).subarray(0, -1));
  await expect(kvorum('restore', file, ...into(piped))).rejects.toThrow('is truncated');
  expect(existsSync(piped.directory)).toBe(false);
  const command = `"${process.execPath}" "${MAIN}"`;
  await run('sh', [
    '-c',
    `${command} backup - --url "$0" | ${command} restore - "$@"`,
    urlOf(node),
    ...into(piped),
  ]);
  await next.launch(piped);
  expect(await retryTransient(() => ioredisOf(piped).pexpiretime('key'))).toBe(deadline);

  await client.save();
  const snapshot = readdirSync(node.directory).find((name) => name.endsWith('.kvsnap'))!;
  expect((await load(join(node.directory, snapshot), null)).store.peek('key')).toBe('value');
});

test('a node exits with 0 while a file operation in --backup-to hangs', async () => {
  const target = folder();
  const cluster = await started(1, ['--backup-to', target, '--backup-log-every', '1s']);
  const node = await archived(cluster);
  await cluster.kill(node);
  // Opening a pipe without a writer blocks like a dead network mount.
  const note = join(target, readdirSync(target)[0]!, 'writer.json');
  rmSync(note);
  await run('mkfifo', [note]);
  await cluster.launch(node);
  await retryTransient(() => ioredisOf(node).set('key', 'value'));
  expect(await cluster.kill(node, 'SIGTERM')).toBe(0);
  expect(cluster.logOf(node)).toContain('"stopped"');
});

test('a snapshot written by the library can be restored as a cluster', async () => {
  const files = folder();
  const store = await open({ snapshotCompression: 'zstd', valueCompression: 'zstd', timestamps: true });
  await store.set('key', 'long'.repeat(5000));
  await store.snapshot(join(files, 'library.snap'));
  await store.close();
  const fromLibrary = await restored(join(files, 'library.snap'));
  expect(await retryTransient(() => ioredisOf(fromLibrary.node).get('key'))).toBe('long'.repeat(5000));
});

test('without a cluster secret, a backup requires full permissions; aborted downloads release their resources', async () => {
  const cluster = await started(1, ['--password', 'word']);
  const node = await cluster.leader();
  const client = ioredisOf(node, { password: 'word' });
  await client.acl('SETUSER', 'app', 'on', '>app', '~app:*', '+@all');
  const statusFor = async (authorization = ''): Promise<number> => {
    const response = await fetch(`${urlOf(node)}/v1/snapshot`, { headers: { authorization } });
    await response.arrayBuffer();
    return response.status;
  };
  const shown = ['', 'Bearer wrong', `Basic ${btoa('app:app')}`, 'Bearer word'];
  expect(await Promise.all(shown.map(statusFor))).toEqual([401, 401, 403, 200]);
  const app = ioredisOf(node, { username: 'app', password: 'app' });
  await expect(app.call('SYNC')).rejects.toThrow('not supported for replicas');
  await app.call('REPLCONF', 'capa', 'eof', 'rdb-only', '1');
  await expect(app.call('SYNC')).rejects.toThrow('NOPERM');

  // More data than the socket buffers can hold.
  for (let key = 0; key < 24; key++) await client.set(`${key}`, randomBytes(1_000_000));
  for (const [port, request] of [
    [node.httpPort, 'GET /v1/snapshot HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer word\r\n\r\n'],
    [node.port, lines('AUTH word', 'REPLCONF capa eof rdb-only 1', 'SYNC').map(encode).join('')],
  ] as const) {
    const readers = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')];
    for (const reader of readers) {
      reader.write(request);
      await until('the download to start', () => reader.readableLength > 1000);
    }
    expect(await statusFor('Bearer word')).toBe(503);
    expect(await client.save()).toBe('OK');
    const ended = (): number => cluster.logOf(node).split('did not complete').length;
    const before = ended();
    for (const reader of readers) reader.destroy();
    await until('both downloads to end', () => ended() === before + 2);
  }
  expect(await statusFor('Bearer word')).toBe(200);
});

test.runIf(present('redis-server', redisServerFound()))(
  'redis-cli --rdb gets a point-in-time snapshot that Redis can load',
  async () => {
    const file = join(folder(), 'dump.rdb');
    const node = await (await started(1)).leader();
    const client = ioredisOf(node);
    const bank = new Bank(client);
    await bank.open();
    await client.zadd('ranks', 1.5, 'first');
    await client.acl('SETUSER', 'copier', 'on', '>copy', '%R~*', '+sync', '+replconf');
    const login = ['-p', `${node.port}`, '--user', 'copier', '--pass', 'copy'];
    await bank.during(() => run('redis-cli', [...login, '--rdb', file]));
    await using redis = await RedisServer.start([], file);
    const ask = (...args: string[]): Promise<string> => run('redis-cli', ['-s', redis.path, ...args]);
    await until('Redis to have loaded the file', async () => (await ask('PING')) === 'PONG\n');
    expect(sumOf((await ask('MGET', ...ACCOUNTS)).split('\n'))).toBe(ACCOUNTS.length * BALANCE);
    expect([await ask('ZSCORE', 'ranks', 'first'), await ask('FCALL', 'motto', '0')]).toEqual([
      '1.5\n',
      'safe\n',
    ]);
    await run('redis-cli', [...login, '--functions-rdb', `${file}.functions`]);
    expect(await run('redis-check-rdb', [`${file}.functions`])).toContain(' 0 keys read');
  },
);
