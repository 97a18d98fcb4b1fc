import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { stepLimitOf } from '../store/budget.ts';
import { isKnownAt } from '../store/command.ts';
import { StateMachine } from '../store/state-machine.ts';
import { withOneDatabase } from '../store/commands/databases.ts';
import { FORMAT_MAX, FORMAT_OF_ALL } from '../store/entry-format.ts';
import { sha1 } from '../store/scripts/sha1.ts';
import { callOf, dataCommands } from '../store/table.ts';
import type { Store } from './index.ts';
import { readJournal } from './journal.ts';
import { NEW_OPTIONS, versionFor } from './log-version.ts';
import { folder, olderStore, opened } from './testing/stores.ts';

const NEW = ['SET', 'a', '2', 'IFEQ', '1'] as const;
const SCRIPT = "return redis.call('SET', 'a', '2', 'IFEQ', '1')";

test.each<[string, number, (store: Store) => unknown]>([
  ["Valkey's name in a script", 6, (store) => store.execute(['EVAL', "server.call('SET', 'a', '2')", 0])],
  [
    'more scripts than EVAL may cache',
    10,
    (store) => {
      for (let at = 0; at <= 1000; at++) {
        if (at === 900) store.execute(['EVAL_RO', 'return 500', 0]);
        store.execute(['EVAL', `return ${at}`, 0]);
      }
      expect(store.execute(['SCRIPT', 'EXISTS', sha1('return 500'), sha1('return 501')])).toEqual([1, 0]);
      return store.set('a', '2');
    },
  ],
  [
    'a script that only EVAL_RO has cached',
    6,
    (store) => {
      const body = `if ARGV[1] then ${SCRIPT} end`;
      store.execute(['EVAL_RO', body, 0]);
      return store.execute(['EVALSHA', sha1(body), 0, 'write']);
    },
  ],
  ['a new option', 6, (store) => store.execute(NEW)],
  ['a batch', 6, (store) => store.batch().execute(['JSON.SET', 'j', '$', '[]']).execute(NEW).write()],
  [
    'a script',
    6,
    (store) => store.execute(['EVALSHA', store.execute(['SCRIPT', 'LOAD', SCRIPT]) as string, 0]),
  ],
  [
    'a command in the arguments of a script',
    6,
    (store) => store.execute(['EVAL', 'redis.call(unpack(ARGV))', 0, 'MSETEX', 1, 'a', 2]),
  ],
  [
    'an idempotent producer',
    8,
    (store) => [store.execute(['XADD', 's', 'IDMP', 'p', 1, '*', 'f', 'v']), store.set('a', '2')][1],
  ],
  [
    'a script with BLPOP',
    8,
    (store) => store.execute(['EVAL', "redis.call('BLPOP', 'l', 0) redis.call('SET', 'a', 2)", 0]),
  ],
  [
    'a script that exceeds the step limit of version 8',
    9,
    (store) => {
      // Older versions charge each call for the whole bitmap.
      store.execute(['SETBIT', 'bits', 2 ** 27, 1]);
      const script = "for i = 1, 300 do redis.call('BITCOUNT', 'bits', 0, 0) end redis.call('SET', 'a', 2)";
      return store.execute(['EVAL', script, 0]);
    },
  ],
  [
    'a write that exceeds the step limit only in version 9',
    10,
    (store) => {
      store.execute(['SETBIT', 'bits', 4_000_000, 1]);
      store.execute(['CONFIG', 'SET', 'request-step-limit', 1_000_000]);
      store.execute(['BITOP', 'OR', 'copy', ...Array(30).fill('bits')]);
      return store.set('a', '2');
    },
  ],
  [
    'a script that needs more than 64 MiB',
    12,
    (store) => {
      const script = "local s, t = ('x'):rep(2^20), {} for i = 1, 70 do t[i] = s .. i end";
      return store.execute(['EVAL', `${script} redis.call('INCR', 'a')`, 0]);
    },
  ],
  [
    'a script that reads the time',
    13,
    (store) => store.execute(['EVAL', "redis.call('SET', 'a', 2, 'EX', redis.call('TIME')[2] + 9)", 0]),
  ],
  [
    'a script that reads the time, and that EVAL has no room to cache',
    13,
    (store) => {
      for (let at = 0; at < 500; at++) store.execute(['EVAL', `return ${at}`, 0]);
      return store.execute(['EVAL', "redis.call('SET', 'a', 2, 'EX', redis.call('TIME')[2] + 9)", 0]);
    },
  ],
  [
    'a function and a snapshot',
    6,
    (store) => {
      store.execute([
        'FUNCTION',
        'LOAD',
        `#!lua name=l\nredis.register_function('f', function() ${SCRIPT} end)`,
      ]);
      store.execute(['FCALL', 'f', 0]);
      return store.snapshot();
    },
  ],
  [
    'a file',
    6,
    (store) => {
      const file = join(folder(), 'commands');
      writeFileSync(file, `${NEW.join(' ')}\n`);
      return store.load(file);
    },
  ],
  [
    'new reads and an old script',
    3,
    (store) => {
      store.execute(['DIGEST', 'a']);
      expect(store.execute(['EVAL_RO', "return redis.call('BITCOUNT', 'a', 0)", 0])).toBe(3);
      store.execute(['EVAL', "redis.call('SET', 'a', '2', 'XX')", 0]);
    },
  ],
])('after %s an older log has version %i and replays to the same state', async (_name, version, work) => {
  const directory = await olderStore();
  const store = await opened({ directory });
  await Promise.all([store.set('a', '1'), work(store)]);
  expect(store.get('a')).toBe('2');
  expect(() => store.execute(['COPY', 'a', 'b', 'DB', 1])).toThrow('out of range');
  await store.close();
  const machine = new StateMachine();
  await readJournal(machine, directory);
  expect([machine.format, machine.peek('a')]).toEqual([version, '2']);
});

/** Version 3 converts the number to 19.989999999999998. */
const price = (store: Store): unknown => store.execute(['EVAL_RO', "return redis.call('ECHO', 19.99)", 0]);

test.each(['none', 'wal', 'snapshot'] as const)(
  'a new store with persistence %s has the newest version before any write, and keeps it',
  async (persistence) => {
    const [older, file] = [await opened({ directory: await olderStore() }), join(folder(), 'older.snap')];
    await older.snapshot(file);
    expect(price(older)).toBe('19.989999999999998');
    const options = persistence === 'none' ? {} : { directory: folder(), persistence };
    for (const restores of [false, true, false]) {
      await using store = await opened(options);
      expect(price(store)).toBe('19.99');
      if (restores) await store.restore(file);
      expect(store.core.parts.machine.format).toBe(FORMAT_MAX);
      if (options.directory !== undefined)
        expect(price(await opened({ directory: options.directory, readOnly: true }))).toBe('19.99');
    }
  },
);

test('request-step-limit applies only when it is set, also after a restore', async () => {
  const [store, file] = [await opened(), join(folder(), 'empty.snap')];
  await store.snapshot(file);
  await store.restore(file);
  expect(stepLimitOf(store.core.parts.machine)).toBe(Infinity);
  store.execute(['CONFIG', 'SET', 'request-step-limit', 1_000_000]);
  expect(() => store.execute(['EVAL', 'for i = 1, 2e6 do end', 0])).toThrow('request-step-limit');
});

test('the scripts of one turn may take more steps than one log entry has', async () => {
  const directory = await olderStore();
  const store = await opened({ directory });
  store.execute(['SETBIT', 'bits', 2 ** 27, 1]);
  const script = "for i = 1, 40 do redis.call('BITCOUNT', 'bits', 0, 0) end redis.call('INCR', 'runs')";
  for (let run = 0; run < 50; run++) store.execute(['EVAL', script, 0]);
  await store.close();
  expect((await opened({ directory })).get('runs')).toBe('50');
});

test('the list NEW_OPTIONS has every command with options that need log format 6', () => {
  // The newer options of JSON documents and Bloom filters all need format 8.
  const names = [...dataCommands]
    .filter(([name, { minFormat }]) => minFormat !== undefined && !/^(?:json|bf)\./.test(name))
    .map(([name]) => name);
  expect(names.filter((name) => !NEW_OPTIONS.has(name))).toEqual([]);
});

test('a script gets the log version of each command that it names, from any older version', () => {
  const machine = new StateMachine();
  for (let format = FORMAT_OF_ALL; format < FORMAT_MAX; format++) {
    machine.beginEntry(machine.appliedIndex + 1, 0, format);
    machine.endEntry();
    const unknown = [...dataCommands.values()].filter((called) => {
      const { command, args } = callOf(['EVAL', `redis.call('${called.name}')`, '0']);
      return !withOneDatabase.has(called.name) && !isKnownAt(called, versionFor(machine, command, args));
    });
    expect(unknown.map(({ name }) => `${name} from ${machine.format}`)).toEqual([]);
  }
});
