/**
 * DUMP and RESTORE as commands. The contents of dumps are tested in `test/suites/unit/dumps.slow.test.ts`.
 */
import { describe, expect, test } from 'vitest';
import { FORMAT_MAX, FORMAT_OF, FORMAT_FIRST } from '../entry-format.ts';
import { crc64 } from '../rdb/crc64.ts';
import { KIND } from '../rdb/kinds.ts';
import { eventsOf, Harness } from '../testing/harness.ts';

/** Appends a version and a checksum. */
function sealed(body: string, version = 10): string {
  const bytes = Buffer.from(`${body}${String.fromCharCode(version)}\0`, 'latin1');
  return Buffer.concat([bytes, crc64(bytes)]).toString('latin1');
}

function dumped(...args: string[]): { harness: Harness; dump: string } {
  const harness = new Harness();
  harness.run(...args);
  return { harness, dump: String(harness.run('DUMP', args[1] ?? '')) };
}

test('DUMP returns null for a missing key and for a hash whose fields have all expired', () => {
  const harness = new Harness();
  expect(harness.run('DUMP', 'key')).toBe(null);
  harness.run('HSET', 'key', 'f', 'v');
  harness.run('HPEXPIRE', 'key', '10', 'FIELDS', '1', 'f');
  harness.now += 10;
  expect(harness.run('DUMP', 'key')).toBe(null);
});

describe.each([
  [16_378, '\xf0\xfa\x3f\0\0', '\x7f\xff', '\0\xff\xff'],
  [2_097_146, '\xf0\xfa\xff\x1f\0', '\x7f\xff\xff', '\0\xff\xff\xff'],
])('a string of the disputed length %i', (length, head, short, long) => {
  const text = 'x'.repeat(length);
  const older = FORMAT_OF.disputedLengths - 1;

  function listWith(backLength: string): string {
    const listpack = Buffer.from(`....\x01\0${head}${text}${backLength}\xff`, 'latin1');
    listpack.writeUInt32LE(listpack.length);
    const size = Buffer.from(listpack.subarray(0, 4)).reverse();
    return sealed(`\x12\x01\x02\x80${size.latin1Slice()}${listpack.latin1Slice()}`, 14);
  }

  test('is restored with either back length, but in older entries only with the long one', () => {
    const restore = (format: number, backLength: string) =>
      new Harness(format).run('RESTORE', 'k', '0', listWith(backLength));
    const rejected = new Error('ERR Bad data format');
    expect([short, long, long.slice(1)].map((each) => restore(FORMAT_MAX, each))).toEqual([
      'OK',
      'OK',
      rejected,
    ]);
    expect([short, long].map((each) => restore(older, each))).toEqual([rejected, 'OK']);
  });

  test.each([
    ['RPUSH k', older, '\x12\x01\x02', 10],
    ['RPUSH k', FORMAT_MAX, '\x12\x01\x01', 10],
    ['XADD k 1 f', older, String.fromCharCode(KIND.stream2), 10],
    ['XADD k 1 f', FORMAT_MAX, String.fromCharCode(KIND.stream5), 14],
  ])(
    'after %s in format %i, the dump begins with %j, has version %i, and restores',
    (write, format, start, version) => {
      const harness = new Harness(format);
      harness.run(...write.split(' '), text);
      const dump = String(harness.run('EVAL', "return redis.call('DUMP', 'k')", '0'));
      expect([dump.slice(0, start.length), dump.charCodeAt(dump.length - 10)]).toEqual([start, version]);
      expect(harness.run('RESTORE', 'copy', '0', dump)).toBe('OK');
      expect(harness.run('DUMP', 'copy') === dump).toBe(true);
    },
  );
});

describe('RESTORE', () => {
  test('accepts a hash with a template from format 15 on, and not in the older RDB versions of Dragonfly', () => {
    const body = '\x1f\x01\x01\x01f\x01v';
    const rejected = new Error('ERR Bad data format');
    const harness = new Harness();
    expect(harness.run('RESTORE', 'k', '0', sealed(body, 9))).toEqual(rejected);
    expect(harness.run('RESTORE', 'k', '0', sealed(body, 15))).toBe('OK');
    expect(harness.run('HGET', 'k', 'f')).toBe('v');
    expect(new Harness(FORMAT_OF.hashTemplates - 1).run('RESTORE', 'k', '0', sealed(body, 15))).toEqual(
      rejected,
    );
  });

  test('validates its arguments in the same order as Redis', () => {
    const { harness, dump } = dumped('SET', 'key', 'value');
    const corrupt = `${dump.slice(0, -1)}?`;
    const expectError = (expected: string, ...args: string[]): void =>
      expect(harness.run('RESTORE', ...args), args.join(' ')).toEqual(new Error(expected));
    expectError('ERR syntax error', 'key', 'x', corrupt, 'nonsense', 'IDLETIME', '-1');
    expectError('ERR syntax error', 'key', 'x', corrupt, 'IDLETIME');
    expectError('ERR syntax error', 'key', 'x', corrupt, 'IDLETIME', '1', 'FREQ', '1');
    expectError('ERR syntax error', 'key', 'x', corrupt, 'FREQ', '1', 'IDLETIME', '1');
    expectError('ERR value is not an integer or out of range', 'key', 'x', corrupt, 'FREQ', 'x', 'nonsense');
    expectError('ERR Invalid IDLETIME value, must be >= 0', 'key', 'x', corrupt, 'IDLETIME', '-1');
    expectError('ERR Invalid FREQ value, must be >= 0 and <= 255', 'key', 'x', corrupt, 'FREQ', '256');
    expectError('BUSYKEY Target key name already exists.', 'key', 'x', corrupt);
    expectError('ERR value is not an integer or out of range', 'key', 'x', corrupt, 'REPLACE');
    expectError('ERR Invalid TTL value, must be >= 0', 'key', '-1', corrupt, 'REPLACE');
    expectError('ERR DUMP payload version or checksum are wrong', 'key', '0', corrupt, 'REPLACE');
    expectError('ERR DUMP payload version or checksum are wrong', 'new', '0', '');
    expect(harness.run('GET', 'key')).toBe('value');
    expect(harness.run('EXISTS', 'new')).toBe(0);
  });

  test.each([
    [FORMAT_FIRST, new Error('ERR DUMP payload version or checksum are wrong')],
    [FORMAT_MAX, 'OK'],
  ])('in format %i, replies to RDB version 13 with %s', (format, reply) => {
    expect(new Harness(format).run('RESTORE', 'new', '0', sealed('\x00\x01a', 13))).toEqual(reply);
  });

  test.for([15, 81])(
    'accepts the known types of the unknown RDB version %i, from format 11 on',
    (version) => {
      const dump = sealed('\x00\x01a', version);
      const harness = new Harness(FORMAT_OF.anyDumpVersion);
      expect(harness.run('RESTORE', 'key', '0', dump)).toBe('OK');
      expect(harness.run('GET', 'key')).toBe('a');
      expect(harness.run('RESTORE', 'new', '0', sealed('\x40\x01a', version))).toEqual(
        new Error('ERR Bad data format'),
      );
      expect(harness.run('FUNCTION', 'RESTORE', sealed('', version))).toBe('OK');

      const older = FORMAT_OF.anyDumpVersion - 1;
      const rejected = new Error('ERR DUMP payload version or checksum are wrong');
      expect(new Harness(older).run('RESTORE', 'key', '0', dump)).toEqual(rejected);
      expect(new Harness(older).run('FUNCTION', 'RESTORE', sealed('', version))).toEqual(rejected);
    },
  );

  test('with REPLACE overwrites a key of any type and clears its TTL', () => {
    const { harness, dump } = dumped('SET', 'key', 'value');
    harness.run('RPUSH', 'list', 'a');
    harness.run('EXPIRE', 'list', '100');
    expect(harness.run('RESTORE', 'list', '0', dump, 'replace')).toBe('OK');
    expect(harness.run('GET', 'list')).toBe('value');
    expect(harness.run('TTL', 'list')).toBe(-1);
  });

  test('sets a relative or absolute expiry time, and only removes the old key if that time is in the past', () => {
    const { harness, dump } = dumped('SET', 'key', 'value');
    const events = eventsOf(harness.store);
    harness.run('RESTORE', 'relative', '500', dump);
    expect(harness.run('PTTL', 'relative')).toBe(500);
    harness.run('RESTORE', 'absolute', String(harness.now + 700), dump, 'ABSTTL');
    expect(harness.run('PTTL', 'absolute')).toBe(700);
    expect(harness.run('RESTORE', 'past', String(harness.now), dump, 'ABSTTL')).toBe('OK');
    expect(harness.run('EXISTS', 'past')).toBe(0);
    expect(harness.run('RESTORE', 'key', '1', dump, 'ABSTTL', 'REPLACE')).toBe('OK');
    expect(harness.run('EXISTS', 'key')).toBe(0);
    // A sum that overflows 64 bits is a time in the past.
    expect(harness.run('RESTORE', 'overflow', '9223372036854775807', dump)).toBe('OK');
    expect(harness.run('EXISTS', 'overflow')).toBe(0);
    expect(events.filter((event) => !event.includes('new'))).toEqual([
      'g restore relative',
      'g restore absolute',
      'g del key',
    ]);
  });

  test('treats an expired key as missing', () => {
    const { harness, dump } = dumped('SET', 'key', 'value');
    harness.run('PEXPIRE', 'key', '5');
    harness.now += 5;
    expect(harness.run('RESTORE', 'key', '0', dump)).toBe('OK');
  });

  test('keeps the expiry times of hash fields, and stores nothing if all fields have expired', () => {
    const { harness } = dumped('HSET', 'key', 'f', '1', 'g', '2');
    harness.run('HPEXPIRE', 'key', '50', 'FIELDS', '1', 'f');
    const dump = String(harness.run('DUMP', 'key'));
    harness.run('HPEXPIRE', 'key', '70', 'FIELDS', '1', 'g');
    const passing = String(harness.run('DUMP', 'key'));
    harness.run('RESTORE', 'copy', '0', dump);
    expect(harness.run('HPTTL', 'copy', 'FIELDS', '2', 'f', 'g')).toEqual([50, -1]);
    harness.now += 60;
    harness.run('RESTORE', 'later', '0', dump);
    expect(harness.run('HGETALL', 'later')).toEqual(['g', '2']);
    harness.now += 20;
    expect(harness.run('RESTORE', 'copy', '0', passing, 'REPLACE')).toBe('OK');
    expect(harness.run('EXISTS', 'copy')).toBe(0);
    expect(harness.follower().digest()).toBe(harness.store.digest());
  });

  test('sets the idle time and the access frequency with IDLETIME and FREQ', () => {
    const { harness, dump } = dumped('SET', 'key', 'value');
    harness.now = 1_700_000_000_000;
    harness.run('RESTORE', 'idle', '0', dump, 'IDLETIME', '3600');
    expect(harness.run('OBJECT', 'IDLETIME', 'idle')).toBe(3600);
    harness.run('RESTORE', 'ages', '0', dump, 'IDLETIME', '9223372036854775807');
    expect(harness.run('OBJECT', 'IDLETIME', 'ages')).toBeGreaterThan(8_000_000);
    harness.run('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu');
    harness.run('RESTORE', 'often', '0', dump, 'FREQ', '200');
    expect(harness.run('OBJECT', 'FREQ', 'often')).toBe(200);
  });
});

test('RESTORE rejects a small payload that declares a huge length', () => {
  const harness = new Harness();
  // Lengths that exceed the payload, for a string, a set, a compressed string and a list.
  for (const body of [
    '\x00\x81\x00\x00\x00\x00\x1f\xff\xff\xff',
    '\x02\x80\x7f\xff\xff\xff\x01a',
    '\x00\xc3\x05\x80\x1f\xff\xff\x00aaaaa',
    '\x12\x81\x00\x00\x00\xff\xff\xff\xff\xff',
  ])
    expect(harness.run('RESTORE', 'key', '0', sealed(body))).toEqual(new Error('ERR Bad data format'));
});
