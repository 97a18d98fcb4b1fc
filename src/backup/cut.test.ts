/** Restores backups and archives of three shards, and compares them with what the shards held. */
import { copyFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { temporaryDirectory } from '../../test/support/temporary.ts';
import { FORMAT_MAX, FORMAT_OF } from '../store/entry-format.ts';
import { keySlot } from '../store/slots/slot.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { call, Harness, Recorder, type Reply } from '../store/testing/harness.ts';
import { nameOf } from './catalogue.ts';
import { encodeFile } from './file.ts';
import { merge } from './merge.ts';
import { loadAll, NAMES, type Saved, TestShards, withCut, writeBackup } from './testing/shards.ts';

const KEYS = Array.from({ length: 30 }, (_, at) => `key:${at}`);
const MOVED = [[5500, 9000]] as const;

function filled(format?: number, digit?: string): TestShards {
  const shards = new TestShards(format, digit);
  for (const key of KEYS) shards.run('set', key, 'old');
  return shards;
}

/** Returns the value of each key. Fails unless exactly its owner stores it. */
function valuesIn(stores: readonly StateMachine[]): unknown[] {
  expect(stores.reduce((sum, { size }) => sum + size, 0)).toBe(KEYS.length);
  return KEYS.map((key) => {
    const owners = stores.filter(({ shard }) => shard.owns(keySlot(key)));
    expect(owners).toHaveLength(1);
    return owners[0]!.peek(key);
  });
}

const backupOf = (shards: TestShards): Promise<string> =>
  writeBackup(
    temporaryDirectory(),
    NAMES.map((name) => shards.save(name)),
  );

async function archiveOf(shards: TestShards, root = temporaryDirectory()): Promise<string> {
  shards.tick();
  for (const name of NAMES) await shards.archive(root, name);
  return root;
}

const valuesAt = (sources: string | string[], until: number | null = null): Promise<unknown[]> =>
  withCut(sources, until, async (cut) => valuesIn(await loadAll(cut)));

const allAre = (value: string): string[] => KEYS.map(() => value);

describe('the directory of kvorum backup', () => {
  test.each([FORMAT_OF.shards, FORMAT_MAX])(
    'restores each key once at every step of a migration, in log format %i',
    async (format) => {
      const shards = filled(format);
      for (const _ of shards.migration('s2', 's3', MOVED))
        await withCut(await backupOf(shards), null, async (cut) => {
          expect(valuesIn(await loadAll(cut))).toEqual(allAre('old'));
          expect(valuesIn([(await merge(cut)).store])).toEqual(allAre('old'));
        });
    },
  );

  test('prefers the newer owner if the shards were copied at different times, and rejects lost slots', async () => {
    const shards = filled();
    const [main, source, target] = NAMES.map((name) => shards.save(name)) as [Saved, Saved, Saved];
    Array.from(shards.migration('s2', 's3', MOVED));
    const moved = KEYS.filter((key) => keySlot(key) >= 5500 && keySlot(key) <= 9000);
    for (const key of moved) shards.run('set', key, 'new');
    expect(
      await valuesAt(await writeBackup(temporaryDirectory(), [main, source, shards.save('s3')])),
    ).toEqual(KEYS.map((key) => (moved.includes(key) ? 'new' : 'old')));
    await expect(
      valuesAt(await writeBackup(temporaryDirectory(), [main, shards.save('s2'), target])),
    ).rejects.toThrow('no shard has the slots 5500-9000');
  });

  test('is rejected if a file is missing, belongs to another backup, or is not listed properly', async () => {
    const shards = filled();
    const monday = await backupOf(shards);
    shards.tick();
    const tuesday = await backupOf(shards);
    await expect(valuesAt([monday, tuesday])).rejects.toThrow("can't be combined");
    await expect(valuesAt(monday, 1)).rejects.toThrow('only one point in time');
    await expect(valuesAt(join(monday, 'main.backup'))).rejects.toThrow('no shard has the slots');
    copyFileSync(join(monday, 's2.backup'), join(tuesday, 's2.backup'));
    await expect(valuesAt(tuesday)).rejects.toThrow('keep the files of each backup together');
    rmSync(join(monday, 's3.backup'));
    await expect(valuesAt(monday)).rejects.toThrow('s3.backup: there is no such file');
    writeFileSync(join(monday, 'shards.json'), '[{"file":"../other.backup","time":1}]');
    await expect(valuesAt(monday)).rejects.toThrow('shards.json: is corrupt');
  });

  test('is rejected if a shard was a stale copy when it was backed up', async () => {
    const shards = filled();
    const [main, second, third] = NAMES.map((name) => shards.save(name)) as [Saved, Saved, Saved];
    const stale = { ...second, header: { ...second.header, clusterId: 'f'.repeat(32) } };
    await expect(valuesAt(await writeBackup(temporaryDirectory(), [main, stale, third]))).rejects.toThrow(
      'waiting for a recovery',
    );
  });

  test('has an id that differs from that of a later backup', async () => {
    const shards = filled();
    const idOf = (source: string): Promise<string> => withCut(source, null, async ({ id }) => id);
    const [one, same] = [await backupOf(shards), await backupOf(shards)];
    shards.run('set', 'key:1', 'new');
    expect(await idOf(one)).toBe(await idOf(same));
    expect(await idOf(one)).not.toBe(await idOf(await backupOf(shards)));
  });
});

describe('the archives of --backup-to', () => {
  test('restore each step of a migration under writes', async () => {
    const shards = filled();
    const values = allAre('old');
    const expected = new Map<number, string[]>();
    for (const _ of shards.migration('s2', 's3', MOVED)) {
      for (const [at, key] of KEYS.entries())
        if (shards.ownerOf(key) !== undefined) shards.run('set', key, (values[at] = `${shards.main.now}`));
      expected.set(shards.main.now, [...values]);
      shards.tick();
    }
    const root = await archiveOf(shards);
    for (const [time, wanted] of expected) expect(await valuesAt(root, time)).toEqual(wanted);
  });

  test('restore the latest time that all shards have reached, from one location or several', async () => {
    const shards = filled();
    const [one, other] = [temporaryDirectory(), temporaryDirectory()];
    shards.tick();
    await shards.archive(other, 's3');
    shards.tick();
    for (const key of KEYS) shards.run('set', key, 'new');
    shards.tick();
    for (const name of ['main', 's2'] as const) await shards.archive(one, name);
    expect(await valuesAt([one, other])).toEqual(allAre('old'));
    await expect(valuesAt(one)).rejects.toThrow('of the shard s3 is missing');
    await expect(valuesAt(other)).rejects.toThrow('no backup of the first shard');
    await expect(valuesAt([one, other], shards.main.now - 1)).rejects.toThrow('s3 can be restored only from');
  });

  test('do not need a shard that has been down since it lost its last slot', async () => {
    const shards = filled();
    const root = temporaryDirectory();
    Array.from(shards.migration('s3', 'main', [[11_000, 16_383]]));
    shards.tick();
    await shards.archive(root, 's3');
    shards.tick();
    for (const key of KEYS) shards.run('set', key, 'new');
    shards.tick();
    for (const name of ['main', 's2'] as const) await shards.archive(root, name);
    expect(await valuesAt(root)).toEqual(allAre('new'));
  });

  test('of two clusters in one location are chosen by their folders', async () => {
    const other = filled(FORMAT_MAX, 'b');
    for (const key of KEYS) other.run('set', key, 'other');
    const root = await archiveOf(other, await archiveOf(filled()));
    await expect(valuesAt(root)).rejects.toThrow('backups of 2 clusters');
    const folders = readdirSync(root).filter((name) => name.startsWith('b'));
    expect(await valuesAt(folders.map((name) => join(root, name)))).toEqual(allAre('other'));
  });
});

test.each(NAMES)(
  'a restore expires no keys of other shards if the log time of %s is ahead',
  async (ahead) => {
    const shards = new TestShards();
    shards[ahead].now += 86_400_000;
    for (const key of KEYS) shards.run('set', key, 'old', 'ex', '3600');
    await withCut(await backupOf(shards), null, async (cut) => {
      expect((await loadAll(cut)).map(({ time }) => time)).toEqual(NAMES.map((name) => shards[name].now));
      const merged = new Harness(FORMAT_MAX);
      merged.store.replaceWith((await merge(cut)).store);
      expect(KEYS.map((key) => merged.run('get', key))).toEqual(allAre('old'));
    });
  },
);

test('a merge keeps values, versions, leases, locks, sessions, scripts and users', async () => {
  const shards = new TestShards();
  const { main, s2, s3 } = shards;
  const [inSecond, inThird] = ['{c}', '{a}'];
  expect([shards.ownerOf(inSecond), shards.ownerOf(inThird)]).toEqual(['s2', 's3']);
  main.run('acl', 'setuser', 'app', 'on', '+@all');
  const [holder, waiter] = [1, 2].map(() => `${main.run('kvorum.lease', 'grant', '60000') as number}`);
  shards.copyLeases();
  for (let count = 0; count < 100; count++) s3.run('rpush', `${inThird}list`, `${count}`);
  s3.run('pexpire', `${inThird}list`, '5000');
  s2.run('set', `${inSecond}leased`, 'x', 'lease', holder!);
  const token = s3.run('kvorum.lock', `${inThird}lock`, holder!);
  s3.run('kvorum.lock', `${inThird}lock`, waiter!, 'queue');
  const sha = s2.run('script', 'load', 'return 7') as string;
  const increment = ({ store, now }: Harness): Reply => {
    const reply = new Recorder();
    const { command, args } = call('incr', `${inSecond}count`);
    store.beginEntry(store.appliedIndex + 1, now, FORMAT_MAX);
    store.executeOnce({ kind: 'key', key: 'once', fingerprint: '' }, true, reply, (to) =>
      store.execute(command, args, to),
    );
    store.endEntry();
    return reply.replies[0]!;
  };
  increment(s2);
  const version = s3.store.version(`${inThird}list`);

  const merged = new Harness(FORMAT_MAX);
  merged.store.replaceWith((await withCut(await backupOf(shards), null, merge)).store);
  expect(merged.store.shard.hasOthers).toBe(false);
  expect(merged.run('lrange', `${inThird}list`, '0', '-1')).toEqual(
    s3.run('lrange', `${inThird}list`, '0', '-1'),
  );
  expect([merged.run('pttl', `${inThird}list`), merged.store.version(`${inThird}list`)]).toEqual([
    5000,
    version,
  ]);
  expect([merged.run('evalsha', sha, '0'), increment(merged)]).toEqual([7, 1]);
  expect(merged.store.meta.get('users', 'app')).toBe(main.store.meta.get('users', 'app'));
  expect(merged.run('kvorum.lock', `${inThird}lock`, holder!)).toBe(token);
  merged.run('kvorum.lease', 'revoke', holder!);
  expect(merged.run('exists', `${inSecond}leased`)).toBe(0);
  expect(merged.run('kvorum.lock', `${inThird}lock`, waiter!)).toBeGreaterThan(s3.store.writeNumber);
});

test.each(['', 'shard-'])(
  'downloads of single shards, named %j and a time, are not restored together',
  async (prefix) => {
    const [shards, directory] = [filled(), temporaryDirectory()];
    for (const [at, name] of NAMES.entries()) {
      const { header, blocks } = shards.save(name);
      const dated = { ...header, time: header.time + at };
      await writeFile(join(directory, prefix + nameOf(dated)), encodeFile(dated, blocks));
    }
    await expect(withCut(directory, null, merge)).rejects.toThrow('only separate files');
  },
);
