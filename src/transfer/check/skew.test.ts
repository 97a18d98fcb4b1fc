import { expect, test } from 'vitest';
import { type Reply, ReplyError } from '../../resp-client/replies.ts';
import { dumpOf } from '../../store/rdb/dump.ts';
import { ALL_SLOTS } from '../../store/slots/ranges.ts';
import { describeLead, LOCAL_CLOCK } from '../data/clocks.ts';
import { readAgain } from '../data/compare.ts';
import { DataSet } from '../data/data-set.ts';
import type { Read } from '../data/scan.ts';
import type { Redis } from '../redis/redis.ts';
import { Findings } from './findings.ts';
import { checkSkew } from './skew.ts';

const HOUR_MS = 3_600_000;

interface Server {
  /** The offset of its clock. */
  readonly hours?: number;
  readonly without?: readonly string[];
  readonly ttls?: string;
}

/** Each server has every key, until its clock is half an hour behind the real time. */
function dataSet(...servers: Server[]): DataSet {
  const expiresAt = Date.now() - HOUR_MS / 2;
  const primaries = servers.map(({ hours = 0, without = [], ttls = 'expires=1' }, at) => {
    const ask: Read = async (requests) => {
      const now = Date.now() + hours * HOUR_MS;
      const replies: Record<string, Reply> = {
        TIME: [String(Math.floor(now / 1000)), String((now % 1000) * 1000)],
        INFO: `server_time_usec:${now * 1000}\r\ndb0:keys=1,${ttls}\r\n`,
        DUMP: now < expiresAt ? (dumpOf('value', 0) ?? null) : null,
        PEXPIRETIME: expiresAt,
      };
      return requests.map(([name = '']) =>
        without.includes(name) ? new ReplyError('ERR unknown command') : (replies[name] ?? null),
      );
    };
    return { slots: ALL_SLOTS, node: { name: `host${at}`, ask } };
  });
  return DataSet.ofRedis({ primaries } as unknown as Redis);
}

test.each<[string, Server[], string]>([
  ['has the same time', [{}], ''],
  ['is behind', [{ hours: -1 }], 'errors'],
  ['is ahead', [{ hours: 1 }], 'warnings'],
  ['has one primary that is behind', [{}, { hours: -1 }, {}], 'errors'],
  ['is behind without TTLs', [{ hours: -1, ttls: 'expires=0,subexpiry=0' }], 'warnings'],
  ['is behind with TTLs of fields', [{ hours: -1, ttls: 'expires=0,subexpiry=1' }], 'errors'],
  ['is behind and rejects TIME', [{ hours: -1, without: ['TIME'] }], 'errors'],
  ['is behind and has only relative TTLs', [{ hours: -1, without: ['TIME', 'PEXPIRETIME'] }], ''],
  ['hides its time', [{ without: ['TIME', 'INFO'] }], 'unexamined'],
])('the check of a source that %s', async (_name, servers, expected) => {
  const found = new Findings();
  await checkSkew(
    { source: dataSet(...servers), target: dataSet({}), isByScan: true, isLossy: false },
    found,
  );
  const kinds = (['errors', 'warnings', 'unexamined'] as const).filter((kind) => found[kind].length > 0);
  expect(kinds.join()).toBe(expected);
});

test('a slow round trip is not mistaken for skew', () => {
  const lead = (errorMs: number) => describeLead([{ name: 'Redis', offsetMs: 3000, errorMs }], [LOCAL_CLOCK]);
  expect(lead(2000)).toBeNull();
  expect(lead(1999)).toMatch(/Redis \(.*Z\) is 3.0 s ahead of that of this machine \(.*Z\)/);
});

test.each<[Server[], Server, number]>([
  [[{ hours: -1 }], {}, 1],
  [[{ hours: -1, without: ['TIME'] }], {}, 1],
  [[{ hours: -1 }, {}], {}, 1],
  [[{}], { hours: -1 }, 0],
])('only the source decides whether a key has expired: %j to %j', async (sources, target, count) => {
  const sides = { source: dataSet(...sources), target: dataSet(target), catchUp: null };
  const suspect = { database: 0, key: 'token', difference: '', isChanging: false };
  expect(await readAgain(sides, [suspect], null)).toHaveLength(count);
});
