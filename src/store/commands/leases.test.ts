import { describe, expect, test } from 'vitest';
import { allowanceWith } from '../budget.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { call, eventsOf, Harness, Recorder, restored, snapshotOf } from '../testing/harness.ts';
import { LEASE_KEYS_MAX } from './lease-argument.ts';
import { tickCall } from './leases.ts';
import { queuedLock } from './lock-arguments.ts';
import { LEASE_LOCKS_MAX } from './locks.ts';

/** A store that takes commands as lines. An error is returned as its code. */
class Store extends Harness {
  constructor() {
    super(FORMAT_MAX);
  }

  send(line: string): unknown {
    return shown(this.run(...line.split(' ')));
  }

  exec(...lines: string[]): unknown {
    return shown(this.transaction(lines.map((line) => call(...line.split(' ')))));
  }

  grant(ttl: number | string = 1000): number {
    return this.send(`KVORUM.LEASE GRANT ${ttl}`) as number;
  }

  tick(ms: number): void {
    this.write(tickCall(ms));
  }

  expectReplicasEqual(): void {
    expect(this.follower().digest()).toBe(this.store.digest());
    expect(restored(snapshotOf(this.store)).digest()).toBe(this.store.digest());
  }
}

function shown(reply: unknown): unknown {
  if (Array.isArray(reply)) return reply.map(shown);
  return reply instanceof Error ? `-${reply.message.split(' ')[0]}` : reply;
}

describe('a lease', () => {
  test('lasts its TTL of lease time after the last renewal, whatever the clock does', () => {
    const kv = new Store();
    const id = kv.grant(1500);
    kv.send(`SET b 1 LEASE ${id}`);
    kv.send('RPUSH a 1');
    expect(kv.send(`KVORUM.LEASE ATTACH ${id} a missing a`)).toBe(1);
    const events = eventsOf(kv.store);
    kv.now += 1e9;
    kv.tick(1000);
    expect(kv.send(`KVORUM.LEASE RENEW ${id}`)).toBe(1500);
    kv.tick(60_000);
    kv.tick(499.999);
    expect(kv.send(`KVORUM.LEASE INFO ${id}`)).toEqual(
      Object.entries({ id, ttl: 1500, remaining: 1, owner: 'default', keys: 2, locks: 0 }).flat(),
    );
    kv.tick(0.0015);
    expect(events).toEqual(['x lease_ended a', 'x lease_ended b']);
    expect(kv.send(`KVORUM.LEASE RENEW ${id}`)).toBe('-NOLEASE');
    expect(kv.store.bytes).toBe(0);
  });

  test('never gets the ID of an earlier one, even from a snapshot without leases', () => {
    const kv = new Store();
    const id = kv.grant();
    kv.send(`KVORUM.LEASE REVOKE ${id}`);
    expect(restored(snapshotOf(kv.store)).leases.lastId).toBe(id);
    expect(kv.grant()).toBe(id + 1);
    kv.now += 500;
    expect(kv.grant()).toBe(kv.now);
  });

  test("can't be used by another user, except to kill it", () => {
    const kv = new Store();
    const id = kv.grant('1000@ann');
    const uses = ['KVORUM.LEASE RENEW $', 'KVORUM.LOCK l $', 'KVORUM.UNLOCK l $', 'SET k v LEASE $'];
    const send = (user: string) => uses.map((line) => kv.send(line.replace('$', `${id}@${user}`)));
    expect(send('bob')).toEqual(uses.map(() => '-NOLEASE'));
    expect(send('ann')).not.toContain('-NOLEASE');
    expect(kv.send(`KVORUM.LEASE MRENEW ${kv.grant('1000@bob')}@bob ${id}@ann`)).toEqual([1, 0]);
    kv.run('ACL', 'SETUSER', 'bob', 'on', '+@all', '~k');
    const script = `return redis.call('SET', 'k', 'v', 'LEASE', '${id}@ann')`;
    expect(shown(kv.run('kvorum.as', 'bob', 'EVAL', script, '0'))).toBe('-NOLEASE');
    expect(kv.send(`KVORUM.LEASE REVOKE ${id}@bob`)).toBe(0);
    expect(kv.send(`KVORUM.LEASE KILL ${id}@bob`)).toBe(1);
  });

  test("that is overdue can't be used while it waits for a later tick to end it", () => {
    const kv = new Store();
    const [large, small] = [kv.grant(100), kv.grant(100)];
    const keys = Array.from({ length: 6000 }, (_, at) => `k${at}`);
    kv.runLong(['MSET', ...keys.flatMap((key) => [key, 'v'])]);
    kv.runLong(['KVORUM.LEASE', 'ATTACH', `${large}`, ...keys]);
    const token = kv.send(`KVORUM.LOCK l ${small}`) as number;
    kv.tick(100);
    expect(kv.send('KEYS *')).toEqual(['l']);
    expect(kv.send(`KVORUM.LEASE RENEW ${small}`)).toBe('-NOLEASE');
    expect(kv.send(`KVORUM.GUARD l ${token}`)).toBe('-NOTHELD');
    kv.tick(0);
    expect(kv.store.size).toBe(0);
  });

  test('can be renewed and revoked when memory is full, however many keys it has', () => {
    const kv = new Store();
    const id = kv.grant();
    const keys = Array.from({ length: 4000 }, (_, at) => `k${at}`);
    kv.runLong(['MSET', ...keys.flatMap((key) => [key, 'v'.repeat(1000)])]);
    kv.runLong(['KVORUM.LEASE', 'ATTACH', `${id}`, ...keys]);
    kv.allowance = allowanceWith(kv.store.bytes, 0, 0);
    expect(kv.send('KVORUM.LEASE GRANT 1000')).toBe('-OOM');
    expect(kv.send(`KVORUM.LEASE RENEW ${id}`)).toBe(1000);
    expect(kv.send(`KVORUM.LEASE REVOKE ${id}`)).toBe(1);
    expect(kv.store.bytes).toBe(0);
  });

  test('has a limited number of keys and locks', () => {
    const kv = new Store();
    const id = kv.grant();
    const { databases } = kv.store;
    for (let at = 0; at < LEASE_KEYS_MAX; at++) databases.at(0).set(`k${at}`, '', 0, id);
    kv.transaction(
      Array.from({ length: LEASE_LOCKS_MAX }, (_, at) => call('KVORUM.LOCK', `l${at}`, `${id}`)),
    );
    kv.send('SET other v');
    expect(kv.send(`SET k0 v LEASE ${id}`)).toBe('OK');
    expect(kv.send(`SET other v LEASE ${id}`)).toBe('-ERR');
    expect(kv.send(`KVORUM.LEASE ATTACH ${id} k0 other`)).toBe('-ERR');
    expect(kv.send(`KVORUM.LOCK l0 ${id}`)).toBeTypeOf('number');
    expect(kv.send(`KVORUM.LOCK more ${id}`)).toBe('-ERR');
  });
});

test('SET finds its LEASE option among values that look like it, and only in format 8', () => {
  const kv = new Store();
  const id = kv.grant();
  kv.send('SET k lease PX 500');
  expect(kv.send('SET k ifeq IFEQ lease KEEPTTL')).toBe('OK');
  expect(kv.send(`SET k v IFEQ ifeq lease ${id} KEEPTTL`)).toBe('OK');
  expect(kv.exec('KVORUM.LEASE OF k', 'PTTL k')).toEqual([id, 500]);
  for (const options of ['LEASE', `LEASE ${id} LEASE ${id}`, 'LEASE x'])
    expect(kv.send(`SET k v ${options}`)).toBe('-ERR');
  const args = ['SET', 'k', 'v', 'LEASE', '1'];
  expect(new Harness(FORMAT_OF.shards).run(...args)).toEqual(new Error('ERR syntax error'));
});

test('a script in an older entry does not know KVORUM.LEASE', () => {
  const error = (name: string) =>
    new Harness(FORMAT_OF.shards).run('EVAL', `return redis.pcall('${name}').err`, '0');
  expect(error('kvorum.lease')).toBe(error('unknown'));
});

describe('a lock', () => {
  test('is not copied, moved, given a TTL or evicted', () => {
    const kv = new Store();
    const id = kv.grant();
    kv.store.databases.count = 2;
    kv.send(`KVORUM.LOCK l ${id}`);
    const attach = `KVORUM.LEASE ATTACH ${id} l`;
    for (const line of ['RENAME l m', 'COPY l m', 'MOVE l 1', 'DUMP l', 'EXPIRE l 9', 'GET l', attach])
      expect(kv.send(line), line).toBe('-WRONGTYPE');
    expect([kv.store.isPinned('l'), kv.store.hasEvictable('size')]).toEqual([true, false]);
    expect(kv.store.digest('contents')).toBe(new Store().store.digest('contents'));
  });

  test('gets a higher token with each grant of one script', () => {
    const kv = new Store();
    const script = `local first = redis.call('KVORUM.LOCK', 'l', ARGV[1])
      redis.call('KVORUM.UNLOCK', 'l', ARGV[1])
      return redis.call('KVORUM.LOCK', 'l', ARGV[1]) > first`;
    expect(kv.run('EVAL', script, '0', `${kv.grant()}`)).toBe(1);
    kv.send('KVORUM.ADVANCE 5000');
    expect(kv.send(`KVORUM.LOCK other ${kv.grant()}`)).toBeGreaterThan(5000);
  });

  test('queues a waiting client only by QUEUE, so that nodes without the client do the same', () => {
    const kv = new Store();
    const [holder, waiter] = [kv.grant(), kv.grant()];
    kv.send(`KVORUM.LOCK l ${holder}`);
    const args = ['KVORUM.LOCK', 'l', `${waiter}`, 'VALUE', 'queue', 'WAIT', '50'];
    const run = (sent: readonly string[]) => {
      kv.store.beginEntry(kv.store.appliedIndex + 1, kv.now, FORMAT_MAX);
      const wait = kv.store.executeOrWait(call(...sent).command, sent, new Recorder());
      kv.store.endEntry();
      return [wait?.timeoutMs, kv.store.databases.at(0).locks.waiting];
    };
    expect(run(args)).toEqual([undefined, 0]);
    expect(run(queuedLock(args))).toEqual([50, 1]);
  });

  test('keeps the order of a long queue across a snapshot', () => {
    const kv = new Store();
    const ids = kv.exec(...Array<string>(3000).fill('KVORUM.LEASE GRANT 1000')) as number[];
    kv.exec(...ids.toReversed().map((id) => `KVORUM.LOCK l ${id} LIMIT 2 VALUE ${id} QUEUE`));
    const before = kv.send('KVORUM.LOCKINFO l COUNT 3000');
    kv.store.replaceWith(restored(snapshotOf(kv.store)));
    expect(kv.send('KVORUM.LOCKINFO l COUNT 3000')).toEqual(before);
    kv.tick(1000);
    kv.tick(0);
    expect(kv.store.bytes).toBe(0);
  });
});

describe('a guard', () => {
  test('stops the whole transaction on every node, wherever it stands', () => {
    const kv = new Store();
    const id = kv.grant();
    const guard = `KVORUM.GUARD l ${kv.send(`KVORUM.LOCK l ${id}`) as number}`;
    expect(kv.exec('INCR n', guard)).toEqual([1, 'OK']);
    kv.send(`KVORUM.LEASE REVOKE ${id}`);
    for (const failing of [guard, `SET k v LEASE ${id}`, `KVORUM.LEASE ATTACH ${id} n`, 'KVORUM.GUARD l x'])
      expect(kv.exec('INCR n', failing)).toMatch(/^-(?:NOTHELD|NOLEASE|ERR)$/);
    expect(kv.send('GET n')).toBe('1');
    kv.expectReplicasEqual();
    const reply = new Recorder();
    kv.store.readTransaction([call('GET', 'n'), call(...guard.split(' '))], [], reply, kv.now);
    expect(shown(reply.replies)).toEqual(['-NOTHELD']);
  });

  test('raises its error in a script', () => {
    const kv = new Store();
    const script = "redis.call('KVORUM.GUARD', 'l', 0) return redis.call('INCR', 'n')";
    expect(shown(kv.run('EVAL', script, '0'))).toBe('-NOTHELD');
  });
});
