/** Moves data and users that only Redis 8.8 or Valkey 9 have. `REDIS_SERVERS` lists the servers' programs. */
import { delimiter, dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { RedisServer, serverVersion } from '../../differential/redis-server.ts';
import { tryKvorum } from '../../support/processes.ts';
import { suiteCluster } from '../../support/resources.ts';
import { lines, RespClient, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const PROGRAMS = (process.env['REDIS_SERVERS'] ?? 'redis-server').split(delimiter);
const REDIS = PROGRAMS.find((program) => serverVersion(program).includes(' v=8.8.'));
const VALKEY = PROGRAMS.find((program) => /^Valkey.* v=9\./.test(serverVersion(program)));
const LOGGING = ['--appendonly', 'yes', '--aof-use-rdb-preamble', 'no'];
const FILES = ['snapshot', 'log', 'rewritten log'] as const;

const cluster = suiteCluster(1);

async function start(program: string | undefined, snapshot: string | null = null) {
  const server = await RedisServer.start(snapshot === null ? LOGGING : [], snapshot, program);
  onTestFinished(() => server[Symbol.asyncDispose]());
  const [source, target] = [await server.connect(), await RespClient.connect(await cluster.leader())];
  onTestFinished(() => [source, target].forEach((client) => client.close()));
  await target.call('FLUSHALL');
  const address = `127.0.0.1:${target.port}`;
  const importFrom = async (file: (typeof FILES)[number]): Promise<string> => {
    await source.call(file === 'rewritten log' ? 'BGREWRITEAOF' : 'SAVE');
    await until('the rewrite', async () =>
      (await source.call<string>('INFO')).includes('aof_rewrite_in_progress:0'),
    );
    await source.call('CONFIG', 'SET', 'appendonly', 'no');
    const path = file === 'snapshot' ? server.snapshot : join(dirname(server.path), 'appendonlydir');
    return (await tryKvorum('import', path, '--to', address)).output;
  };
  return { server, source, target, address, importFrom };
}

describe.runIf(REDIS !== undefined)('Redis 8.8', () => {
  const RELEASING = lines(
    ...[1, 2, 3, 4].map((id) => `XADD s ${id} f v`),
    'XGROUP CREATE s g 0',
    'XGROUP CREATE s other 0',
    'XREADGROUP GROUP g c STREAMS s >',
    'XNACK s g SILENT IDS 2 3 1',
    'XNACK s g FAIL IDS 1 2 RETRYCOUNT 7',
  );

  async function expectReleased(client: RespClient): Promise<void> {
    const [summary, read] = await client.send(
      lines('XPENDING s g', 'XREADGROUP GROUP g d CLAIM 600000 STREAMS s >'),
    );
    expect(summary).toEqual([4, '1-0', '4-0', [['c', '1']]]);
    const [[, entries]] = read as [[string, WireReply[][]]];
    expect(entries.flatMap(([id, , , deliveries]) => [id, deliveries])).toEqual([
      '3-0',
      0,
      '1-0',
      0,
      '2-0',
      7,
    ]);
  }

  test.each(FILES)('an import of its %s keeps released entries in their order', async (file) => {
    const { source, target, importFrom } = await start(REDIS);
    await source.send(RELEASING);
    expect(await importFrom(file)).not.toContain('pending ID');
    await expectReleased(target);
  });

  test('DUMP and RESTORE keep released entries in both directions', async () => {
    const { source, target } = await start(REDIS);
    await source.send(RELEASING);
    await target.call('RESTORE', 's', '0', await source.call<string>('DUMP', 's'));
    expect(await source.call('RESTORE', 's', '0', await target.call<string>('DUMP', 's'), 'REPLACE')).toBe(
      'OK',
    );
    await expectReleased(source);
  });

  test('it loads an export with released entries', async () => {
    const { server, target, address } = await start(REDIS);
    await target.send(RELEASING);
    await tryKvorum('export', server.snapshot, '--from', address);
    await expectReleased((await start(REDIS, server.snapshot)).source);
  });

  test.each(['1', '4'])('a rewritten log with the deleted pending entry %s causes a warning', async (id) => {
    const { source, importFrom } = await start(REDIS);
    await source.send([...RELEASING, ['XDEL', 's', id]]);
    expect(await importFrom('rewritten log')).toContain('a pending ID whose entry was deleted');
  });

  test.each(FILES)('an import of its %s names arrays and vector sets', async (file) => {
    for (const [line, type] of [
      ['ARSET k 0 x', 'array'],
      ['VADD k VALUES 1 1 x', 'vector set'],
    ] as const) {
      // Vector sets are optional, and can't be rewritten as commands.
      if (type === 'vector set' && file === 'rewritten log') continue;
      const { source, importFrom } = await start(REDIS);
      if ((await source.send(lines(line)))[0] === 1) expect(await importFrom(file)).toContain(type);
    }
  });
});

describe.runIf(VALKEY !== undefined)('Valkey', () => {
  test.each(FILES)('an import of its %s caps the expiry times of fields', async (file) => {
    const { source, target, importFrom } = await start(VALKEY);
    await source.send(
      lines(
        'HSET h a 1 b 1 c 1',
        'HPEXPIREAT h 1125899906842624 FIELDS 1 a',
        'HEXPIRE h 1125899906842624 NX FIELDS 1 b',
        'HGETEX h EXAT 1125899906842624 FIELDS 1 c',
        'HSETEX h PXAT 9223372036854775807 FIELDS 1 d 1',
        'HSETEX h FNX EXAT 1125899906842 FIELDS 1 pxat 1125899906842624',
      ),
    );
    const output = await importFrom(file);
    const replies = await target.send(lines('HPEXPIRETIME h FIELDS 5 a b c d pxat', 'HGET h pxat'));
    expect(replies, output).toEqual([Array(5).fill(2 ** 46 - 1), '1125899906842624']);
  });
});

test.each(PROGRAMS)(
  'a user of %s who is denied each command and category can be created',
  async (program) => {
    const { source, target } = await start(program);
    const categories = (await source.call<string[]>('ACL', 'CAT')).map((name) => `@${name}`);
    const names = [...categories, ...(await source.call<string[]>('COMMAND', 'LIST'))];
    await source.call('ACL', 'SETUSER', 'u', ...names.map((name) => `(+@all -${name})`));
    const line = (await source.call<string[]>('ACL', 'LIST')).at(-1)!;
    expect(line).toContain('-flushall');
    expect(await target.call('ACL', 'SETUSER', 'u', 'reset', ...line.split(' ').slice(2))).toBe('OK');
  },
);
