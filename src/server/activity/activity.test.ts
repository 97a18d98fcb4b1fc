/** SLOWLOG, LATENCY, MONITOR and the counters of INFO, as a client sees them. */
import { beforeEach, describe, expect, test } from 'vitest';
import { dataCommandOf } from '../../store/table.ts';
import { Activity } from './activity.ts';
import type { ClientPort } from '../clients/client-port.ts';
import { Histogram } from './histogram.ts';
import { ManualClock } from '../testing/clock.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { encode, type RawClient } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import { applyEntry } from '../testing/requests.ts';

let port: ClientPort;
let one: RawClient;
let two: RawClient;

beforeEach(async () => {
  // No time passes, so nothing is slow by accident.
  port = await openPort(new FakeEngine(new ManualClock()), { maxRequestBytes: 1024 * 1024 });
  one = await connectTo(port);
  two = await connectTo(port);
});

test('a pause is logged unless it is short, or a recorded stall explains it', () => {
  let now = 0;
  const texts: unknown[] = [];
  const logger = { info: (_: unknown, text?: unknown) => void texts.push(text), warn: () => {} };
  const { stalls } = new Activity({ monotonic: () => now, wall: () => 0 }, logger);
  stalls.addPause(100);
  stalls.addEntry(7, 600);
  stalls.addPause(610);
  now += 700;
  stalls.addPause(700);
  expect(texts).toEqual(['this node was paused or blocked for 700 ms']);
});

test('a transaction of many fast commands that stalls the node is logged and counted once', () => {
  let now = 0;
  const warnings: unknown[] = [];
  const logger = { info: () => {}, warn: (fields: unknown) => void warnings.push(fields) };
  const activity = new Activity({ monotonic: () => now, wall: () => 0 }, logger);
  activity.configure((name) => (name === 'slowlog-log-slower-than' ? 10_000 : 128));
  const args = ['LREM', 'list', '1', 'secret'];
  const calls = Array.from({ length: 600 }, () => ({ command: dataCommandOf(args)!, args }));
  const caller = { remoteAddress: '10.0.0.7:5000', name: 'reports', userName: 'ann' };
  activity.begin();
  activity.transactionStarts();
  for (const { command } of calls) {
    activity.starts(command);
    now += 1;
    activity.ran(args, caller);
  }
  activity.transactionRan(calls, caller);
  activity.end();
  activity.stalls.addEntry(7, 600);
  expect(warnings).toEqual([
    {
      topic: 'stall',
      command: 'EXEC (600 LREM)',
      address: '10.0.0.7:5000',
      name: 'reports',
      user: 'ann',
      ms: 600,
    },
  ]);
  expect(activity).toMatchObject({ stalls: { count: 1, seconds: 0.6 }, stoppedRequests: 0 });
  expect(activity.slowLog.entries).toMatchObject([{ args: ['EXEC', '(600 LREM)'], microseconds: 600_000 }]);
});

describe('SLOWLOG', () => {
  test('records slow commands, truncated and without passwords', async () => {
    one.request('CONFIG SET slowlog-log-slower-than 0', 'CLIENT SETNAME me', 'SLOWLOG RESET');
    await one.expect('+OK', '+OK', '+OK');
    one.request('SLOWLOG RESET', `RPUSH l ${'x '.repeat(40).trim()}`, `SET k ${'v'.repeat(200)}`);
    await one.expect('+OK', ':40', '+OK');
    one.request('AUTH default secret', 'HELLO 2 AUTH default secret');
    await one.expect('+OK');
    await one.through('modules\r\n*0\r\n');
    await one.exchange(['SLOWLOG LEN', ':5']);
    const { entries } = port.engine.activity.slowLog;
    const kept = entries.map(({ args }) => args);
    expect(kept).not.toContainEqual(expect.arrayContaining(['secret']));
    expect(kept).toContainEqual(['AUTH', '(redacted)', '(redacted)']);
    expect(kept).toContainEqual(['HELLO', '2', 'AUTH', '(redacted)', '(redacted)']);
    expect(kept).toContainEqual(['SET', 'k', `${'v'.repeat(128)}... (72 more bytes)`]);
    expect(kept.find(([name]) => name === 'RPUSH')?.slice(30)).toEqual(['x', '... (11 more arguments)']);
    expect(entries[0]).toMatchObject({ name: 'me', address: expect.stringMatching(/^127\.0\.0\.1:\d+$/) });
    one.request('SLOWLOG GET 1 2');
    await one.expect("-ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.");
    one.request('CONFIG SET slowlog-max-len 1', 'SLOWLOG LEN', 'SLOWLOG GET -2', 'SLOWLOG GET x');
    const error = '-ERR count should be greater than or equal to -1';
    await one.expect('+OK', ':1', error, error);
    one.request('CONFIG SET slowlog-log-slower-than -1', 'SLOWLOG RESET', 'GET k', 'SLOWLOG GET -1');
    await one.expect('+OK', '+OK', '$200', 'v'.repeat(200), '*0');
  });
});

test('an invalid CONFIG SET is rejected locally, and reaches neither the log nor SLOWLOG', async () => {
  const engine = port.engine as FakeEngine;
  one.request('CONFIG SET slowlog-log-slower-than 0', 'CONFIG SET requirepass s3cret hz 10');
  await one.expect('+OK');
  expect(await one.through('\r\n')).toMatch(/^-ERR CONFIG SET failed .*'requirepass'(?!.*s3cret)/);
  one.request('CONFIG SET masterauth s3cret maxmemory 1gb', 'CONFIG SET maxmemory s3cret', 'PING');
  await one.through('+PONG\r\n');
  const asked = engine.taken.flatMap(({ request }) => (request.kind === 'command' ? [request.args] : []));
  expect(asked).toEqual([['CONFIG', 'SET', 'slowlog-log-slower-than', '0']]);
  const { entries } = engine.activity.slowLog;
  expect(entries.map(({ args }) => args.slice(2))).toContainEqual(['requirepass', '(redacted)', 'hz', '10']);
  expect(entries.map(({ args }) => args.slice(2))).toContainEqual([
    'masterauth',
    '(redacted)',
    'maxmemory',
    '1gb',
  ]);
});

test('commands called by a script are counted and shown only on the node that proposed the script', async () => {
  await one.exchange(['MONITOR', '+OK']);
  const script = ['EVAL', "redis.call('INCR', 'n') redis.pcall('LPOP', 'n')", '0'];
  two.send(encode(script));
  await two.expect('$-1');
  expect(await one.through('"LPOP" "n"\r\n')).toContain('[0 lua] "INCR" "n"');
  const { store, activity } = port.engine as FakeEngine;
  applyEntry(store, store.time, script);
  expect(activity.commands.get('incr')).toMatchObject({ calls: 1, failed: 0 });
  expect(activity.commands.get('lpop')).toMatchObject({ calls: 1, failed: 1 });
});

test('a blocked command is counted when its wait ends without an element', async () => {
  one.request('BLPOP queue 0');
  await until(() => port.engine.blocked.size > 0);
  two.request('INFO clients');
  expect(await two.bulk()).toContain('total_blocking_keys:1');
  two.request('CLIENT UNBLOCK 1');
  await one.expect('*-1');
  expect(port.engine.activity.commands.get('blpop')?.calls).toBe(1);
});

test('the "timeout" setting closes idle connections, except subscribers', async () => {
  one.request('SUBSCRIBE news');
  await one.through(':1\r\n');
  await two.exchange(['CONFIG SET timeout 60', '+OK']);
  const later = port.monotonic() + 61_000;
  port.monotonic = () => later;
  expect(await two.closed()).toBe('');
  one.request('PING');
  await one.through('pong');
});

describe('MONITOR', () => {
  test('shows received commands quoted, without passwords or administrative commands, until RESET', async () => {
    await one.exchange(['MONITOR', '+OK']);
    two.send(encode(['SET', 'k"', '\x00\r\n\xff\\']));
    two.request('AUTH secret', 'CONFIG GET save', 'MULTI', 'GET k', 'EXEC', 'EVAL 1 0', 'PING', 'NOSUCH');
    await two.through('with args beginning with: \r\n');
    const lines = (await one.through('"PING"\r\n')).trimEnd().split('\r\n');
    expect(lines.map((line) => line.replace(/^\+\d+\.\d{6} \[0 127\.0\.0\.1:\d+\] /, ''))).toEqual([
      '"SET" "k\\"" "\\x00\\r\\n\\xff\\\\"',
      '"AUTH" "(redacted)"',
      '"MULTI"',
      '"GET" "k"',
      '"EXEC"',
      '"EVAL" "1" "0"',
      '"PING"',
    ]);
    two.request('CLIENT LIST ID 1');
    expect(await two.bulk()).toContain(' flags=O ');
    one.request('RESET');
    await one.through('+RESET\r\n');
    expect(port.engine.activity.monitors.none).toBe(true);
  });

  test('stops sending to a monitor that has disconnected', async () => {
    await one.exchange(['MONITOR', '+OK']);
    one.socket.destroy();
    await until(() => port.connections.size <= 1);
    expect(port.engine.activity.monitors.none).toBe(true);
  });
});

describe('LATENCY', () => {
  test('reports, graphs and resets slow events', async () => {
    const { latency } = port.engine.activity;
    one.request('LATENCY LATEST', 'LATENCY HISTORY command', 'LATENCY GRAPH command');
    await one.expect('*0', '*0', "-ERR No samples available for event 'command'");
    await one.exchange(['CONFIG SET latency-monitor-threshold 10', '+OK']);
    latency.add('command', 9, 1000);
    latency.add('command', 12, 1000);
    latency.add('command', 11, 1000);
    latency.add('command', 30, 1001);
    latency.add('fast-command', 10, 1002);
    one.request('LATENCY LATEST', 'LATENCY HISTORY command');
    await one.expect('*2', '*4', '$7', 'command', ':1001', ':30', ':30');
    await one.expect('*4', '$12', 'fast-command', ':1002', ':10', ':10');
    await one.expect('*2', '*2', ':1000', ':12', '*2', ':1001', ':30');
    one.request('LATENCY GRAPH command');
    expect(await one.bulk()).toMatch(
      /^command - high 30 ms, low 12 ms \(all time high 30 ms\)\n-{80}\n #\n #\n #\n##\n/,
    );
    one.request('LATENCY DOCTOR');
    expect(await one.bulk()).toContain(
      '- command: 2 seconds with such events, 21 ms on average, 30 ms at most.',
    );
    one.request('LATENCY RESET command nosuch', 'LATENCY RESET', 'LATENCY LATEST');
    await one.expect(':1', ':1', '*0');
  });

  test('HISTOGRAM uses cumulative power-of-two buckets with the bounds of Redis', () => {
    const times = new Histogram();
    for (const microseconds of [0.5, 1, 10, 20, 30, 33, 500, 1_000_000])
      times.add(Histogram.bucketOf(microseconds));
    expect(times.doublings()).toEqual([
      [1, 2],
      [16, 3],
      [33, 5],
      [66, 6],
      [528, 7],
      [1_082_130, 8],
    ]);
    expect(times.percentile(0.5)).toBeGreaterThanOrEqual(20);
    expect(times.percentile(0.5)).toBeLessThan(23);
    expect(times.percentile(1)).toBeGreaterThanOrEqual(1_000_000);
  });

  test('HISTOGRAM of a container command shows its subcommands', async () => {
    one.request('HELLO 3', 'CONFIG GET nosuch', 'GET k', 'LATENCY HISTOGRAM config nosuch');
    await one.through('_\r\n');
    await one.expect('%1', '$10', 'config|get', '%2', '$5', 'calls', ':1', '$14', 'histogram_usec');
  });
});

describe('INFO', () => {
  async function info(sections: string): Promise<string> {
    one.request(`INFO ${sections}`);
    return one.bulk();
  }

  test('counts commands, failures, rejections and kinds of errors, until CONFIG RESETSTAT', async () => {
    one.request('CONFIG RESETSTAT', 'SET k v', 'GET k', 'GET x', 'LPUSH k 1', 'MULTI', 'GET k', 'SAVE');
    one.request('EXEC', 'MULTI', 'INCR k', 'EXEC');
    await one.through('ERR value is not an integer or out of range\r\n');
    const text = await info('commandstats errorstats stats');
    expect(text).toMatch(
      /cmdstat_set:calls=1,usec=\d+,usec_per_call=\d+\.\d\d,rejected_calls=0,failed_calls=0\r\n/,
    );
    expect(text).toMatch(/cmdstat_get:calls=2,.*,failed_calls=0\r\n/);
    expect(text).toMatch(/cmdstat_lpush:calls=1,.*,failed_calls=1\r\n/);
    expect(text).toMatch(/cmdstat_save:calls=0,.*,rejected_calls=1,failed_calls=0\r\n/);
    expect(text).toMatch(/errorstat_WRONGTYPE:count=1\r\n/);
    expect(text).toMatch(/errorstat_EXECABORT:count=1\r\n/);
    expect(text).toMatch(/keyspace_hits:1\r\nkeyspace_misses:1\r\n/);
    await one.exchange(['CONFIG RESETSTAT', '+OK']);
    expect(await info('errorstats keyspace')).toMatch(/^# Errorstats\r\n\r\n# Keyspace\r\n/);
    expect(await info('stats')).toContain('keyspace_hits:0\r\n');
  });

  test('an ACL change is counted once, and INFO is counted only after it has run', async () => {
    await one.exchange(
      ['CONFIG RESETSTAT', '+OK'],
      ['CONFIG SET slowlog-log-slower-than 0', '+OK'],
      ['ACL SETUSER u on >p', '+OK'],
      ['ACL DELUSER u', ':1'],
    );
    const text = await info('commandstats');
    expect(text).toMatch(/cmdstat_acl\|setuser:calls=1,/);
    expect(text).toMatch(/cmdstat_acl\|deluser:calls=1,/);
    expect(text).not.toContain('cmdstat_info');
    const kept = port.engine.activity.slowLog.entries.map(({ args }) => args[1]);
    expect(kept.filter((name) => name === 'SETUSER')).toHaveLength(1);
  });

  test('some sections are shown only on request', async () => {
    const titles = (text: string): string[] =>
      [...text.matchAll(/^# (\w+)/gm)].map(([, title = '']) => title);
    const usual = titles(await info('default'));
    expect(usual).toContain('Errorstats');
    expect(usual).not.toContain('Commandstats');
    const all = titles(await info('everything'));
    expect(all).toEqual(expect.arrayContaining([...usual, 'Commandstats', 'Latencystats']));
    expect(titles(await info('default LATENCYSTATS'))).toEqual(
      all.filter((title) => title !== 'Commandstats'),
    );
    expect(titles(await info('cpu memory'))).toEqual(['Memory', 'CPU']);
  });
});

describe('MEMORY', () => {
  test('DOCTOR reports data that nears its limit, unless keys can be evicted', async () => {
    one.request(`SET key ${'v'.repeat(9000)}`, 'CONFIG SET maxmemory 10000', 'MEMORY DOCTOR');
    await one.expect('+OK');
    await one.expect('+OK');
    expect(await one.bulk()).toContain('its limit is 10000');
    one.request('CONFIG SET maxmemory-policy allkeys-lru', 'MEMORY DOCTOR');
    await one.expect('+OK');
    expect(await one.bulk()).not.toContain('limit');
  });

  test('returns text reports and numeric statistics', async () => {
    one.request('MEMORY PURGE', 'MEMORY DOCTOR');
    await one.expect('+OK');
    expect(await one.bulk()).toContain('too little');
    one.request('MEMORY MALLOC-STATS');
    expect(await one.bulk()).toContain('old_space: used');
    one.request('HELLO 3', 'MEMORY STATS');
    await one.through('%21\r\n$14\r\npeak.allocated\r\n:');
  });
});

test('fast commands are timed in batches and others individually, unless a setting requires exact times', () => {
  const clock = new ManualClock();
  let looks = 0;
  const activity = new Activity({
    wall: () => clock.wall(),
    monotonic: () => {
      looks += 1;
      return looks;
    },
  });
  const run = (...names: string[]): void => {
    activity.begin();
    for (const name of names) {
      activity.starts(dataCommandOf([name])!);
      activity.ran([name], {});
    }
    activity.end();
  };
  activity.configure((name) => (name === 'slowlog-log-slower-than' ? 10_000 : 0));
  run('get', 'incr', 'set', 'get');
  expect(looks).toBe(2);
  run('get', 'sunion', 'get', 'get');
  expect(looks).toBe(6);
  const microseconds = [...activity.commands].map(([name, each]) => [name, each.calls, each.microseconds]);
  expect(microseconds).toEqual([
    ['get', 5, 250 + 250 + 1000 + 500 + 500],
    ['incr', 1, 250],
    ['set', 1, 250],
    ['sunion', 1, 1000],
  ]);
  activity.configure((name) => (name === 'slowlog-log-slower-than' ? 100 : 0));
  looks = 0;
  run('get', 'get', 'get');
  expect(looks).toBe(4);
});
