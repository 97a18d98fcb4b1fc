/** `kvorum import` and `export` with a cluster of three nodes. Redis checks the exported data. */
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { RedisServer, redisServerFound } from '../../../differential/redis-server.ts';
import {
  commandsOfAllTypes,
  LIBRARY,
  readRecordedKeys,
  dumpKeys,
  sendAll,
  SNAPSHOT,
} from '../../../support/formats/snapshot.ts';
import { LONG_HEARTBEAT, type NodeProcess } from '../../../support/nodes/cluster.ts';
import { present } from '../../../support/tools.ts';
import { kvorum, run } from '../../../support/processes.ts';
import { connectTo, folder, startProcessCluster } from '../../../support/resources.ts';
import { lines, type RespClient } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';

const at = ({ port }: NodeProcess): string => `127.0.0.1:${port}`;

function stringsOf(reply: string): string[] {
  return reply.split('\r\n').filter((line) => !/^[$*]/.test(line));
}

/**
 * Reads the content of each key with type-specific commands, so that the result does not depend on DUMP
 * encodings.
 */
async function readAll(link: RespClient, keys: readonly string[]): Promise<unknown[]> {
  const all: unknown[] = [];
  for (const key of keys) {
    const [type = ''] = await link.sendRaw([['TYPE', key]]);
    const reads: Record<string, readonly (readonly string[])[]> = {
      string: [['GET', key]],
      list: [['LRANGE', key, '0', '-1']],
      set: [['SORT', key, 'ALPHA']],
      hash: [['HLEN', key]],
      stream: [['XRANGE', key, '-', '+']],
    };
    const commands = [...(reads[type.slice(1, -2)] ?? []), ['PEXPIRETIME', key]];
    all.push([key, type, ...(await link.sendRaw(commands))]);
    if (type.startsWith('+hash')) {
      const [fields = ''] = await link.sendRaw([['HGETALL', key]]);
      all.push(stringsOf(fields).toSorted());
    }
    if (type.startsWith('+zset')) {
      const [members = ''] = await link.sendRaw([['ZRANGE', key, '0', '-1', 'WITHSCORES']]);
      // Redis 7.0 writes scores with 17 digits.
      all.push(stringsOf(members).map((word) => (Number.isNaN(Number(word)) ? word : Number(word))));
    }
    if (type.startsWith('+stream')) {
      const [groups = ''] = await link.sendRaw([['XINFO', 'GROUPS', key]]);
      all.push(groups);
    }
  }
  return all;
}

test.runIf(present('redis-server', redisServerFound()))(
  'a snapshot with all types survives a round trip from Redis through a cluster',
  async () => {
    const directory = folder();
    await using redis = await RedisServer.start();
    const original = await redis.connect();
    await sendAll(original, [...commandsOfAllTypes(), ['SAVE']]);
    const wanted = await dumpKeys(original);
    const keys = wanted.map(({ key }) => key);

    const cluster = await startProcessCluster(3, LONG_HEARTBEAT);
    // The import finds the leader through any node.
    const file = join(dirname(redis.path), 'dump.rdb');
    expect(await kvorum('import', file, '--to', at(await cluster.follower()))).toBe(
      `${file} (rdb): ${keys.length} records, ${keys.length} keys; ${keys.length + 1} commands were run\n`,
    );
    const copy = await connectTo(await cluster.leader());
    expect(await readAll(copy, keys)).toEqual(await readAll(original, keys));
    expect((await sendAll(copy, [['FCALL', 'greet', '0']]))[0]).toBe('$5\r\nhello\r\n');
    expect((await sendAll(copy, [['DBSIZE']]))[0]).toBe(`:${keys.length}\r\n`);

    // Export the data again, both as commands and as a snapshot. The commands are loaded into a flushed
    // Redis.
    const [before] = [await readAll(original, keys)];
    const out = join(directory, 'out.resp');
    await kvorum('export', out, '--from', at(await cluster.follower()));
    await sendAll(original, [['FLUSHALL'], ['FUNCTION', 'FLUSH']]);
    expect(await run('sh', ['-c', `redis-cli -s ${redis.path} --pipe < ${out}`])).toContain('errors: 0');
    expect(await readAll(original, keys)).toEqual(before);
    const snapshot = join(directory, 'out.rdb');
    await kvorum('export', snapshot, '--from', at(await cluster.leader()));
    expect(await run('redis-check-rdb', [snapshot])).toContain(`${keys.length} keys read`);
    await sendAll(original, [['FLUSHALL']]);
    original.close();
  },
);

test("a cluster that imports another cluster's export holds identical data", async () => {
  const directory = folder();
  const [first, second] = [
    await startProcessCluster(3, LONG_HEARTBEAT),
    await startProcessCluster(3, LONG_HEARTBEAT),
  ];
  await kvorum('import', SNAPSHOT, '--to', at(await first.leader()));
  const file = join(directory, 'a.resp');
  await kvorum('export', file, '--from', at(await first.leader()));
  await kvorum('import', file, '--to', at(await second.leader()));
  const [one, other] = [await connectTo(await first.leader()), await connectTo(await second.leader())];
  expect(await dumpKeys(other)).toEqual(await dumpKeys(one));
  expect(readRecordedKeys().length).toBe((await dumpKeys(one)).filter(({ dump }) => dump !== '').length);
  const again = join(directory, 'b.resp');
  await kvorum('export', again, '--from', at(await second.leader()));
  expect(readFileSync(again, 'latin1')).toBe(readFileSync(file, 'latin1'));
  expect(readFileSync(file, 'latin1')).toContain(LIBRARY);
});

test('an import runs every command exactly once, even if the leader is killed', async () => {
  const directory = folder();
  const cluster = await startProcessCluster(3, ['--password', 'secret']);
  const count = 30_000;
  const file = join(directory, 'increments.txt');
  writeFileSync(file, 'INCR n\n'.repeat(count));
  const leader = await cluster.leader();
  const auth = ['--password', 'secret'];
  await expect(kvorum('import', file, '--to', at(leader))).rejects.toThrow('NOAUTH');
  await expect(kvorum('import', file, '--to', at(leader), '--password', 'x')).rejects.toThrow('WRONGPASS');
  const importing = kvorum('import', file, '--to', at(leader), ...auth);
  const link = await connectTo(leader);
  await link.sendRaw([['AUTH', 'secret']]);
  await until('the import to be in progress', async () => {
    const [value = ''] = await link.sendRaw([['GET', 'n']]);
    return Number(value.split('\r\n')[1] ?? 0) > 1000;
  });
  await cluster.kill(leader);
  expect(await importing).toContain(`${count} commands were run`);
  const after = await connectTo(await cluster.leader());
  const [, value] = await after.sendRaw(lines('AUTH secret', 'GET n'));
  expect(value).toBe(`$5\r\n${count}\r\n`);
});
