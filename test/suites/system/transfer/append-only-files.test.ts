/**
 * Imports the append-only files that real servers write under a random load, and compares all data.
 * `REDIS_SERVERS` lists their programs, separated like PATH; the default is `redis-server`.
 */
import { delimiter, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { RedisServer, serverVersion } from '../../../differential/redis-server.ts';
import { contentsOf, mixedLoad, SHORT_TTL_MS } from '../../../support/formats/mixed-load.ts';
import { present } from '../../../support/tools.ts';
import { tryKvorum } from '../../../support/processes.ts';
import { suiteCluster } from '../../../support/resources.ts';
import { RespClient } from '../../../support/resp-client.ts';
import { SEED } from '../../../support/seed.ts';
import { until } from '../../../support/wait.ts';

const PROGRAMS = (process.env['REDIS_SERVERS'] ?? 'redis-server').split(delimiter);
const DATABASES = 108;
const COMMANDS_PER_DATABASE = 80;
const OPTIONS = `--databases ${DATABASES} --appendonly yes --appendfsync no --hz 500`.split(' ');

const cluster = suiteCluster(1, ['--databases', String(DATABASES)]);

describe.each(PROGRAMS)('the append-only file of %s', (program) => {
  test.runIf(present(program, serverVersion(program) !== '')).each([
    ['without a rewrite', null, 0],
    ['rewritten as a snapshot', 'yes', 1],
    ['rewritten as commands', 'no', 2],
  ])('imports with equal data, %s', async (_title, preamble, variant) => {
    await using server = await RedisServer.start(OPTIONS, null, program);
    const [source, target] = [await server.connect(), await RespClient.connect(await cluster.leader())];
    onTestFinished(() => [source, target].forEach((client) => client.close()));
    const load = await mixedLoad(3 * SEED + variant, DATABASES, COMMANDS_PER_DATABASE);
    const write = async (from: number, to?: number): Promise<void> => {
      for (const [database, commands] of load.entries())
        await source.sendRaw([['SELECT', String(database)], ...commands.slice(from, to)]);
    };

    await write(0, 0.75 * COMMANDS_PER_DATABASE);
    if (preamble !== null) {
      await source.call('CONFIG', 'SET', 'aof-use-rdb-preamble', preamble);
      expect(await source.call('BGREWRITEAOF')).toContain('started');
    }
    await write(0.75 * COMMANDS_PER_DATABASE);
    await until('the rewrite', async () =>
      (await source.call<string>('INFO')).includes('aof_rewrite_in_progress:0'),
    );
    await sleep(SHORT_TTL_MS);
    // Keeps the server from appending deletions while the file is read.
    await source.call('CONFIG', 'SET', 'appendonly', 'no');

    await target.call('FLUSHALL');
    const { output } = await tryKvorum(
      'import',
      join(dirname(server.path), 'appendonlydir'),
      '--to',
      `127.0.0.1:${target.port}`,
    );
    expect(output).toMatch(/: \d{3,} keys written or deleted; \d+ commands were run$/m);
    // A rewrite as commands omits references to deleted stream entries.
    const withDeleted = preamble !== 'no';
    for (let database = 0; database < DATABASES; database++)
      expect
        .soft(await contentsOf(target, database, withDeleted), `database ${database}`)
        .toEqual(await contentsOf(source, database, withDeleted));
  });
});
