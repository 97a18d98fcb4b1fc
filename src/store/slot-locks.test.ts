import { describe, expect, test } from 'vitest';
import { deleteListedCommand } from './commands/prefix-deletion.ts';
import { tickCall } from './commands/leases.ts';
import { bucketOf } from './keyspace/entry-table.ts';
import { fnv1a } from './base/fnv.ts';
import { noReply } from './reply.ts';
import { keySlot } from './slots/slot.ts';
import { call, eventsOf, type Harness, Recorder, restored, snapshotOf } from './testing/harness.ts';
import {
  commit,
  newShard,
  numberOf,
  prepare,
  prepareCall,
  send,
  slotsOfKeys,
} from './testing/participating.ts';
import { callOfMessage } from './commands/two-phase-commit.ts';
import { SLOT_LOCKED } from './slot-locks.ts';

const LOCKED = new Error(SLOT_LOCKED);

function inEntry({ store, now }: Harness, run: () => void): void {
  store.beginEntry(store.appliedIndex + 1, now, store.format);
  run();
  store.endEntry();
}

describe('a locked slot', () => {
  test('rejects writes and flushes, without consuming their idempotency keys', () => {
    const shard = newShard();
    const { store } = shard;
    prepare(shard, []);
    expect(shard.run('SET', '{a}other', '1')).toEqual(LOCKED);
    expect(shard.run('FLUSHALL')).toEqual(LOCKED);
    expect(shard.transaction([call('SET', 'c', '1'), call('DEL', 'c', 'b')])).toEqual(LOCKED);
    expect(shard.transaction([call('SET', 'c', '1')], [{ key: 'a', version: 1 }])).toEqual(LOCKED);
    expect(shard.run('SET', 'c', '1')).toBe('OK');
    const { command, args } = call('INCR', 'a');
    const recorder = new Recorder();
    const increment = (): void =>
      inEntry(shard, () =>
        store.executeOnce({ kind: 'key', key: 'k', fingerprint: '' }, true, recorder, (reply) =>
          store.execute(command, args, reply),
        ),
      );
    increment();
    commit(shard);
    increment();
    expect(recorder.replies).toEqual([LOCKED, 1]);
  });

  test('stops a script that has not declared it, and undoes the whole request', () => {
    const shard = newShard();
    prepare(shard, []);
    const script = "return pcall(redis.pcall, 'GET', 'a')";
    expect(shard.transaction([call('SET', 'c', '1'), call('EVAL', script, '0')])).toEqual(LOCKED);
    expect(shard.run('EVAL_RO', script, '0')).toEqual(LOCKED);
    expect(shard.store.size).toBe(0);
  });

  test('stops KEYS in a script only if its pattern can match a key of the slot', () => {
    const shard = newShard();
    shard.run('SET', '{c}1', '1');
    prepare(shard, []);
    const keys = (pattern: string) =>
      shard.run('EVAL', "return redis.call('KEYS', ARGV[1])", '1', 'c', pattern);
    expect(['{c}*', '{a}*', '*'].map(keys)).toEqual([['{c}1'], LOCKED, LOCKED]);
  });

  test('is left to a later round by a deletion by prefix', () => {
    const shard = newShard();
    shard.run('MSET', 'c', '1', 'a', '1');
    const created = String(shard.store.writeNumber);
    prepare(shard, []);
    const args = [deleteListedCommand.name, 'c', created, 'a', created];
    expect(shard.write({ command: deleteListedCommand, args })).toEqual([1, 1]);
  });

  test('is not evicted', () => {
    const shard = newShard();
    const { store } = shard;
    shard.run('MSET', 'a', '1', 'c', '1');
    prepare(shard, []);
    expect([store.isEvictable('a'), store.isEvictable('c')]).toEqual([false, true]);
    inEntry(shard, () => store.evict(['a', 'c']));
    expect([store.peek('a'), store.peek('c')]).toEqual(['1', undefined]);
  });

  test('serves a command that waits inside the entry only after the commit', () => {
    const shard = newShard();
    const { store } = shard;
    const served = new Recorder();
    const wait = (...words: string[]): void => {
      const { command, args } = call(...words);
      store.waitInEntry({ command, args, database: 0, keys: [args[1] ?? ''] }, (retry) =>
        store.executeOrWait(command, retry, served),
      );
    };
    inEntry(shard, () => {
      wait('BLPOP', 'a', '0');
      wait('BLMOVE', 'c', 'b', 'LEFT', 'LEFT', '0');
      store.executeTransaction([prepareCall(), call('RPUSH', 'a', 'x')], [], noReply);
      store.executeTransaction([call('RPUSH', 'c', 'y')], [], noReply);
      store.serveWaiting();
      expect(served.replies).toEqual([]);
      const { command, args } = callOfMessage({ type: 'commit', id: 't', number: numberOf(shard), time: 0 });
      store.execute(command, args, noReply);
      store.serveWaiting();
    });
    expect(served.replies).toEqual([['a', 'x']]);
  });

  test('lets no watch miss a key that the commit creates and a later write deletes', () => {
    const shard = newShard();
    const bucket = bucketOf(fnv1a('a'));
    let neighbour = 0;
    while (bucketOf(fnv1a(`{c}${neighbour}`)) !== bucket) neighbour++;
    prepare(shard, [call('SET', 'a', '1')]);
    shard.transaction([call('SET', `{c}${neighbour}`, '1'), call('DEL', `{c}${neighbour}`)]);
    const version = shard.store.version('a');
    commit(shard);
    shard.run('DEL', 'a');
    expect(shard.transaction([call('SET', 'a', '2')], [{ key: 'a', version }])).toBeNull();
  });
});

describe('expiry in a locked slot', () => {
  test('is not visible to reads', () => {
    const shard = newShard();
    const { store } = shard;
    shard.run('SET', 'a', '1', 'PX', '10');
    const version = store.version('a');
    prepare(shard, [call('PERSIST', 'a')]);
    shard.now += 20;
    shard.expire(['a']);
    expect([shard.run('GET', 'a'), store.version('a')]).toEqual(['1', version]);
    expect([store.find('a', shard.now)?.value, store.use('a', () => shard.now)?.value]).toEqual(['1', '1']);
    commit(shard);
    expect(shard.run('PTTL', 'a')).toBe(-1);
  });

  test('stops being due, lets other keys expire, and resumes at the unlock', () => {
    const shard = newShard();
    const { store } = shard;
    shard.run('SET', '{a}packed', '1', 'PX', '10');
    shard.run('SET', '{a}heap', 'x'.repeat(100_000), 'PX', '11');
    shard.run('HSET', '{a}hash', 'f', '1', 'g', '1');
    shard.run('HPEXPIRE', '{a}hash', '12', 'FIELDS', '1', 'f');
    shard.run('SET', 'c', '1', 'PX', '20');
    prepare(shard, []);
    shard.now += 30;
    const expireAll = (): number => {
      let entries = 0;
      for (; store.hasDue(shard.now) && entries < 99; entries++) shard.expire(store.dueKeys(shard.now, 1));
      return entries;
    };
    const events = eventsOf(store);
    expect([expireAll(), ...events.splice(0)]).toEqual([4, 'x expired c']);
    const changes = [call('PERSIST', '{a}packed'), call('DEL', '{a}heap'), call('HDEL', '{a}hash', 'f')];
    expect(prepare(shard, changes, { replaces: numberOf(shard) }).reply).toEqual([1, 1, 1]);
    expireAll();
    expect(store.digest()).toBe(shard.follower().digest());
    send(shard, { type: 'abort', id: 't' });
    expireAll();
    expect(events).toEqual(['x expired {a}packed', 'x expired {a}heap', 'h hexpired {a}hash']);
  });
});

describe('the end of a lease', () => {
  test.each(['commit', 'abort'] as const)('reaches the keys and locks of a slot at its %s', (type) => {
    const shard = newShard();
    const [ending, staying] = ['500', '9000'].map((ttl) =>
      String(shard.run('KVORUM.LEASE', 'GRANT', ttl)),
    ) as [string, string];
    for (const key of ['a', 'c', 'd']) shard.run('SET', key, '1', 'LEASE', ending);
    const token = shard.run('KVORUM.LOCK', 'b', ending) as number;
    shard.run('KVORUM.LOCK', 'b', staying, 'QUEUE');
    prepare(shard, [call('KVORUM.GUARD', 'b', String(token)), call('SET', '{a}guarded', '1')]);
    prepare(shard, [], { id: 'u', slots: slotsOfKeys('d') });
    const events = eventsOf(shard.store);
    shard.write(tickCall(1000));
    expect(events.splice(0)).toEqual(['x lease_ended c']);
    shard.store.replaceWith(restored(snapshotOf(shard.store)));
    send(shard, { type, id: 't', number: numberOf(shard), time: 0 });
    expect(events.slice(-2)).toEqual(['x lease_ended a', 'g unlock b']);
    expect(shard.run('EXISTS', '{a}guarded')).toBe(type === 'commit' ? 1 : 0);
    expect(shard.run('KVORUM.LOCK', 'b', staying)).toBeGreaterThan(token);
    expect([shard.store.peek('d'), shard.store.shard.transactions.lockOf(keySlot('d'))?.id]).toEqual([
      '1',
      'u',
    ]);
  });

  test('between the trial and the commit removes the keys that the commit has attached to it', () => {
    const shard = newShard();
    const lease = String(shard.run('KVORUM.LEASE', 'GRANT', '500'));
    prepare(shard, [call('SET', 'a', '1', 'LEASE', lease), call('COPY', 'a', '{a}copy')]);
    shard.run('KVORUM.LEASE', 'REVOKE', lease);
    commit(shard);
    expect([shard.store.peek('a'), shard.store.peek('{a}copy')]).toEqual([undefined, '1']);
  });
});
