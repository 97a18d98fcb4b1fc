/** Tests that a proxy behaves like a single server. All times are virtual. */
import { describe, expect, test, vi } from 'vitest';
import { NODE_CLIENT } from '../../../src/server/engine/request.ts';
import { KEY_BYTES, KEY_MEMORY_BYTES_MAX } from '../../../src/server/transactions/key-memory.ts';
import { noReply } from '../../../src/store/reply.ts';
import { SESSIONS_MAX } from '../../../src/store/replicated/exactly-once.ts';
import { sha1 } from '../../../src/store/scripts/sha1.ts';
import { CHANGES_BYTES_MAX } from '../../../src/store/shard/changes.ts';
import { callOf } from '../../../src/store/table.ts';
import { type RequestFactory, command, transaction } from './caller.ts';
import { HIGH, LOW, runScripted, runSharded, UPPER_HALF } from './scripted.ts';

const OUTAGE_KNOWN_MS = 5500;
const SCRIPT = "return redis.call('incr', KEYS[1])";
const SHA = sha1(SCRIPT);

const error = (text: string): unknown => expect.stringMatching(new RegExp(`^-.*${text}`));
const times = <Item>(count: number, ...items: Item[]): Item[] => Array<Item[]>(count).fill(items).flat();
const multi = (...calls: string[]): RequestFactory =>
  transaction(
    calls.map((call) => callOf(call.split(' '))),
    [],
  );
const inSession = (session: unknown, sequence: number, text: string): RequestFactory =>
  command(text.split(' '), 0, { kind: 'session', session: Number(session), sequence, user: 'default' });

describe('pipelined reads', () => {
  test.for([1, 8])('never see a later write and then miss an earlier one (%i pairs of reads)', (pairs) =>
    runSharded(2, async (story) => {
      await story.send('main', `set ${LOW}data 0`, `set ${HIGH}flag 0`);
      const state = { isWriting: true };
      const write = async (): Promise<void> => {
        for (let n = 1; n <= 60; n++) await story.send('s2', `set ${LOW}data ${n}`, `set ${HIGH}flag ${n}`);
        state.isWriting = false;
      };
      const read = async (): Promise<void> => {
        while (state.isWriting) {
          const seen = await story.send('main', ...times(pairs, `get ${HIGH}flag`, `get ${LOW}data`));
          for (let at = 0; at < seen.length; at += 2)
            expect(Number(seen[at + 1])).toBeGreaterThanOrEqual(Number(seen[at]));
        }
      };
      await Promise.all([write(), read(), read(), read()]);
    }),
  );

  test('share round trips while their keys do not change', () =>
    runSharded(2, async (story) => {
      const pair = [`get ${HIGH}a`, `get ${LOW}b`];
      await story.send('main', `set ${HIGH}a 1`, `set ${LOW}b 2`);
      const [replies, ms] = await story.timed(story.send('main', ...times(32, ...pair)));
      expect(replies).toEqual(times(32, '1', '2'));
      expect(ms).toBeLessThan(60);
    }));
});

describe('a shard that is down', () => {
  const mixed = times(4, `set ${HIGH}a 1`, `set ${LOW}b 1`, `get ${HIGH}a`, `get ${LOW}b`);
  const outcomes = times(4, '-refused', 'OK', '-refused', '1');

  test('delays the first pipeline once, and later pipelines not at all once the outage is known', () =>
    runSharded(2, async (story) => {
      const restarted = story.stop('s2', 8000);
      await story.sleep(100);
      const [first, firstMs] = await story.timed(story.send('main', ...mixed));
      const [second, secondMs] = await story.timed(story.send('main', ...mixed));
      expect([first, second]).toEqual([outcomes, outcomes]);
      expect([firstMs < OUTAGE_KNOWN_MS, secondMs < 200]).toEqual([true, true]);
      await restarted();
      story.stop('s2', 1000);
      await story.sleep(100);
      expect(await story.send('main', `set ${HIGH}a 1`)).toEqual(['OK']);
    }));

  test('delays a pipeline only once if it stops responding during a request', () =>
    runSharded(2, async (story) => {
      await story.send('main', mixed[0]!);
      story.world.network.silent.add(story.group('s2'));
      const [replies, ms] = await story.timed(story.send('main', ...mixed));
      expect(replies).toEqual([expect.stringMatching(/^-UNKNOWN/), ...outcomes.slice(1)]);
      expect(ms).toBeLessThan(9000);
    }));

  test('delays a pipeline only once if it leaves a cutover stuck', () =>
    runSharded(3, async (story) => {
      await story.beginMove(UPPER_HALF, 's3');
      const source = story.group('s2');
      while (!source.witness.shard.state?.departure?.epoch) await story.sleep(0.1);
      // The proxy learns that the slots were released, and the target never receives the last chunk.
      story.world.network.cut.add(story.group('s3'));
      await story.sleep(1500);
      story.stop('s2', 60_000);
      story.world.network.cut.clear();
      await story.sleep(1000);
      const [replies, ms] = await story.timed(story.send('main', ...mixed));
      expect(replies).toEqual(outcomes);
      expect(ms).toBeLessThan(OUTAGE_KNOWN_MS);
    }));

  test('affects no request if it owns no slots', () =>
    runSharded(3, async (story) => {
      await story.send('main', `set ${LOW}a 1`, `set ${HIGH}b 1`);
      story.stop('s3', 60_000);
      const [replies, ms] = await story.timed(
        story.send(
          'main',
          'dbsize',
          'scan 0 count 100000',
          'flushall',
          'keys *',
          'script flush',
          'kvorum.session open',
        ),
      );
      expect(replies).toEqual([
        2,
        ['0', expect.arrayContaining([`${LOW}a`, `${HIGH}b`])],
        'OK',
        [],
        'OK',
        expect.any(Number),
      ]);
      expect(ms).toBeLessThan(500);
    }));
});

describe('scripts', () => {
  const transfer = multi(`decr ${HIGH}from`, `evalsha ${SHA} 1 ${HIGH}to`);

  test('that ran in one shard are available in all shards and at every proxy until SCRIPT FLUSH', () =>
    runSharded(2, async (story) => {
      const evaluate = ['eval', SCRIPT, '1', `${LOW}n`];
      for (const round of [1, 2]) {
        expect(await story.send('main', evaluate, `get ${HIGH}x`, transfer, 'script flush')).toEqual([
          round,
          null,
          [-round, round],
          'OK',
        ]);
      }
      expect(await story.send('s2', `evalsha ${SHA} 1 ${HIGH}to`)).toEqual([error('NOSCRIPT')]);
      await story.send('main', evaluate);
      expect(await story.send('s2', `script exists ${SHA} ${sha1('other')}`)).toEqual([[1, 0]]);
    }));

  test('that EVAL has cached stay evictable when they are copied to another shard', () =>
    runSharded(2, async (story) => {
      await story.send('main', ['eval', SCRIPT, '1', `${LOW}n`]);
      expect(await story.send('main', transfer)).toEqual([[-1, 1]]);
      for (const key of [LOW, HIGH])
        await story.send(
          'main',
          ...Array.from({ length: 500 }, (_, at) => ['eval', `return ${at}`, '1', key]),
        );
      expect(await story.send('s2', `script exists ${SHA}`)).toEqual([[0]]);
    }));

  test('reach a shard that was down during SCRIPT LOAD', () =>
    runSharded(2, async (story) => {
      const restarted = story.stop('s2', 7000);
      await story.sleep(OUTAGE_KNOWN_MS);
      expect(await story.send('main', ['script', 'load', SCRIPT])).toEqual([SHA]);
      await restarted();
      expect(await story.send('main', transfer)).toEqual([[-1, 1]]);
    }));

  test('cause their whole transaction to be rejected if they may be cached only in a shard that is down', () =>
    runSharded(2, async (story) => {
      await story.send('s2', ['eval', SCRIPT, '1', `${LOW}n`]);
      story.stop('main', 60_000);
      expect(await story.send('s2', transfer, `evalsha ${SHA} 1 ${HIGH}to`, `get ${HIGH}from`)).toEqual([
        error('CLUSTERDOWN.* main '),
        error('NOSCRIPT'),
        null,
      ]);
    }));
});

test('commands over all keys are rejected in transactions and scripts', () =>
  runSharded(2, async (story) => {
    const script = (name: string): string[] => ['eval', `return redis.call('${name}')`, '0'];
    const requests = [
      multi(`del ${LOW}a`, 'flushdb'),
      multi('keys *'),
      multi(`keys *${LOW}`),
      multi(`scan 0 match ${LOW}* match *`),
      multi('script flush'),
      script('flushall'),
      script('dbsize'),
    ];
    expect(await story.send('main', `set ${LOW}a 1`, ...requests, `get ${LOW}a`)).toEqual([
      'OK',
      ...requests.map(() => error('covers all shards')),
      '1',
    ]);
  }));

describe('KEYS and SCAN under a hash tag', () => {
  const listing = (key: string, pattern: string): string[] => [
    'eval',
    "return {redis.call('keys', ARGV[1]), redis.call('scan', 0, 'match', ARGV[1], 'count', 99)[2]}",
    '1',
    key,
    pattern,
  ];

  test.for(['main', 's2'])('run in a script of the same shard, at a proxy of %s', (proxy) =>
    runSharded(2, async (story) => {
      await story.send(proxy, `mset ${LOW}a 1 ${HIGH}b 1`);
      expect(await story.send(proxy, listing(HIGH, `${HIGH}*`), listing(HIGH, `${LOW}*`))).toEqual([
        [[`${HIGH}b`], [`${HIGH}b`]],
        error('covers all shards'),
      ]);
    }),
  );

  test.for(['main', 's2'])('run in the right shard in a transaction, at a proxy of %s', (proxy) =>
    runSharded(2, async (story) => {
      const replies = await story.send(
        proxy,
        multi(`set ${HIGH}b 1`, `keys ${HIGH}*`),
        multi(`scan 0 MATCH ${HIGH}* count 99`),
        multi(`set ${LOW}a 1`, `keys ${HIGH}*`, `keys ${LOW}*`),
      );
      const found = [`${HIGH}b`];
      expect(replies).toEqual([['OK', found], [['0', found]], ['OK', found, [`${LOW}a`]]]);
    }),
  );
});

test('SCRIPT FLUSH removes the script of a transaction whose commit is still on its way', () =>
  runSharded(2, async (story) => {
    const calls = [callOf(['incr', LOW]), callOf(['eval', SCRIPT, '1', HIGH])];
    expect(await story.send('main', transaction(calls, []))).toEqual([[1, 1]]);
    expect(await story.send('s2', 'script flush', `get ${HIGH}`, `script exists ${SHA}`)).toEqual([
      'OK',
      '1',
      [0],
    ]);
  }));

test('a request across shards is rejected if its keys would exhaust the heap', () =>
  runSharded(2, async (story) => {
    const keys = Array<string>(Math.floor(KEY_MEMORY_BYTES_MAX / KEY_BYTES)).fill(LOW);
    const replies = await story.send('main', ['exists', HIGH].concat(keys), `exists ${LOW} ${HIGH}`);
    expect(replies).toEqual([error('OOM .* split it'), 0]);
  }));

describe('a write with a start time', () => {
  const once = (since: number) => ({ kind: 'key', key: 'k', fingerprint: 'f', since }) as const;

  test.for([`incr ${LOW}a`, `incr ${HIGH}b`, `mset ${HIGH}b 1 ${LOW}a 1`, 'flushall'])(
    'is rejected behind the horizon: %s',
    (line) =>
      runSharded(2, async (story) => {
        for (const { witness, nodes } of story.world.groups)
          for (const store of [witness, ...nodes.map((node) => node.store)]) store.once.raiseHorizon(5);
        const send = (since: number) => story.send('main', command(line.split(' '), 0, once(since)));
        expect(await send(5)).toEqual([error('HORIZON')]);
        expect(await send(6)).toEqual([line.startsWith('incr') ? 1 : 'OK']);
      }),
  );

  test('and without keys runs once, whichever shard receives it', () =>
    runSharded(2, async (story) => {
      const script = command(
        ['eval', "return redis.call('time')", '0'],
        0,
        once(story.node('main').store.time),
      );
      const first = await story.send('s2', script);
      expect(first[0]).toHaveLength(2);
      await story.sleep(100);
      expect(await story.send('main', script)).toEqual(first);
    }));
});

describe('an idempotent flush', () => {
  const flush = command(['flushall'], 0, { kind: 'key', key: 'flush', fingerprint: 'f' });

  test('removes nothing while a shard is down, and runs once afterwards', () =>
    runSharded(2, async (story) => {
      await story.send('main', `set ${LOW}a 1`, `set ${HIGH}b 1`);
      const restarted = story.stop('s2', 6000);
      expect(await story.send('main', flush, `get ${LOW}a`)).toEqual(['-refused', '1']);
      await restarted();
      await story.move([[0, 9]], 's2');
      expect(await story.send('main', flush, 'dbsize', `set ${HIGH}b 1`, flush, 'dbsize')).toEqual([
        'OK',
        0,
        'OK',
        'OK',
        1,
      ]);
    }));

  test.for([false, true])(
    'that missed a shard succeeds on retry only if it leaves no key behind (with a migration: %s)',
    (migrates) =>
      runSharded(2, async (story) => {
        await story.send('main', `set ${HIGH}b 1`);
        story.group('s2').isDiskFull = true;
        expect(await story.send('main', flush)).toEqual([error('UNKNOWN')]);
        story.group('s2').isDiskFull = false;
        if (migrates) await story.move([[0, 9]], 's2');
        expect(await story.send('main', flush, 'dbsize')).toEqual(
          migrates ? [error('new idempotency key'), 1] : ['OK', 0],
        );
      }),
  );
});

test.for(['on', 'off'])(
  'a user that is deleted and recreated (%s) counts as a new user in a shard that was partitioned meanwhile',
  (rule) =>
    runSharded(2, async (story) => {
      await story.send('main', 'acl setuser shop on', 'acl setuser other on');
      const { accounts } = story.node('s2');
      const users = ['shop', 'other'].map((name) => accounts.get(name));
      story.world.network.cut.add(story.group('s2'));
      await story.send('main', 'acl deluser shop', `acl setuser shop ${rule}`, 'acl setuser other +get');
      story.world.network.cut.clear();
      await story.sleep(500);
      expect(users.map((user) => accounts.current(user)?.name)).toEqual([undefined, 'other']);
      expect(accounts.get('shop')?.rules.enabled).toBe(rule === 'on');
    }),
);

describe('sessions', () => {
  test('are opened in all shards or in none', () =>
    runSharded(2, async (story) => {
      const restarted = story.stop('s2', 7000);
      expect(await story.send('main', 'kvorum.session open')).toEqual(['-refused']);
      await restarted();
      story.stop('s2', 1000);
      const [id] = await story.send('main', 'kvorum.session open');
      expect(
        await story.send('main', inSession(id, 1, `incr ${LOW}n`), inSession(id, 2, `incr ${HIGH}n`)),
      ).toEqual([1, 1]);
    }));

  test('that write to only one shard are not evicted from the other shards', () =>
    runScripted(2, async (story) => {
      const open = (count: number): string[] => times(count, 'kvorum.session open');
      const opened: unknown[] = [];
      const reply = { ...noReply, integer: (id: unknown) => void opened.push(id) };
      const request = command(['kvorum.session', 'open'])({ ...NODE_CLIENT, reply }, story.node('main'));
      for (let left = SESSIONS_MAX; left > 0; left--) story.node('main').submit('log', { ...request });
      while (opened.length < SESSIONS_MAX) await story.sleep(10);
      await story.addShards();
      await story.move(UPPER_HALF, 's2');
      const [inMain, inSecond, idle] = opened;
      await story.send('main', inSession(inSecond, 1, `incr ${HIGH}n`));
      await story.sleep(1200);
      await story.send('main', inSession(inMain, 1, `incr ${LOW}n`), ...open(3));
      await story.move([[16_000, 16_000]], 'main');
      const writes = [
        inSession(inMain, 2, `incr ${HIGH}n`),
        inSession(inSecond, 2, `incr ${LOW}n`),
        inSession(idle, 1, `incr ${LOW}n`),
      ];
      expect(await story.send('main', ...writes)).toEqual([2, 2, error('NOSESSION')]);
    }));
});

test('a node warns once of the keyspace events that a migration had no space for', () =>
  runScripted(2, async (story) => {
    await story.addShards();
    const { store, logger } = story.node('s2').shards.node;
    const warn = vi.spyOn(logger, 'warn');
    const long = 'x'.repeat(CHANGES_BYTES_MAX / 2);
    for (const key of [long, 'a', 'b']) store.shard.withheld.add(0, key, 'evicted');
    store.shard.withheld.forget(0, long);
    await story.move(UPPER_HALF, 's2');
    expect(warn.mock.calls).toEqual([[{ events: 2 }, expect.stringContaining('keyspace events')]]);
  }));
