import { describe, expect, test } from 'vitest';
import { FORMAT_MAX } from '../entry-format.ts';
import { whyNoShardCanBeAdded } from '../migration/membership.ts';
import { CHANGES_BYTES_MAX } from '../shard/changes.ts';
import { EXPORT_CUTOVER_MS_MAX, WAY_BACK_MS } from '../shard/transfer.ts';
import { StateMachine } from '../state-machine.ts';
import { call, Harness, type Reply } from '../testing/harness.ts';

const LIBRARY = "#!lua name=one\nredis.register_function('one', function() return 1 end)";

class Cluster extends Harness {
  #batch = 0;

  constructor() {
    super(FORMAT_MAX);
  }

  transfer(line: string): Reply {
    return this.run('KVORUM.TRANSFER', ...line.split(' '));
  }

  batch(...lines: string[]): Reply {
    return this.batchOf(`a ${++this.#batch} 0 source ${this.#batch}`, ...lines);
  }

  batchOf(head: string, ...lines: string[]): Reply {
    return this.transaction(
      [`KVORUM.TRANSFER BATCH ${head}`, ...lines].map((line) => call(...line.split(' '))),
    );
  }

  cutOver(): Reply {
    this.transfer('CUTOVER BEGIN c');
    return this.transfer('CUTOVER FINISH c redis');
  }

  /** The subjects and names of the changes that an export has to copy. */
  get changes(): string[] {
    const [, ...changes] = this.transfer('CHANGES 0') as Reply[][];
    return changes.map((change) => (change as string[]).slice(1).join(' '));
  }

  /** Checks that a follower and a node that has loaded a snapshot have the same state. */
  expectReplicated(): void {
    const restored = new StateMachine();
    const [encoder, decoder] = [this.store.startSnapshot(), restored.beginRestore()];
    for (let chunk = encoder.next(2 ** 20); chunk !== null; chunk = encoder.next(2 ** 20))
      decoder.push(chunk);
    decoder.finish();
    for (const other of [restored, this.follower()]) {
      expect(other.digest()).toBe(this.store.digest());
      expect(other.shard.transfer.isReadOnly).toBe(this.store.shard.transfer.isReadOnly);
      expect(other.shard.tracksChanges).toBe(this.store.shard.tracksChanges);
    }
  }
}

function importing(): Cluster {
  const cluster = new Cluster();
  expect(cluster.transfer('START IMPORT redis:6379 all a')).toBe('OK');
  return cluster;
}

function imported(): Cluster {
  const cluster = importing();
  cluster.batch('SET old 1');
  expect(cluster.cutOver()).toBe('OK');
  return cluster;
}

function error(pattern: RegExp): unknown {
  return expect.objectContaining({ message: expect.stringMatching(pattern) });
}

describe('an import', () => {
  test('starts on a cluster with keys only with REPLACE, which also deletes the libraries', () => {
    const cluster = new Cluster();
    cluster.run('SET', 'key', '1');
    cluster.run('FUNCTION', 'LOAD', LIBRARY);
    expect(cluster.transfer('START IMPORT redis:6379 all a')).toEqual(error(/holds 1 keys; pass --replace/));
    expect(cluster.transfer('START IMPORT redis:6379 all a REPLACE')).toBe('OK');
    expect([cluster.run('DBSIZE'), cluster.run('FUNCTION', 'LIST')]).toEqual([0, []]);
  });

  test('ignores a delayed copy of its START', () => {
    const cluster = importing();
    cluster.batch('SET key 1');
    expect(cluster.transfer('START IMPORT redis:6379 all a REPLACE')).toBe('OK');
    expect(cluster.run('GET', 'key')).toBe('1');
  });

  test.each([
    ['SET key 1'],
    ['FLUSHALL'],
    ['SWAPDB 0 0'],
    ['EVAL return 0'],
    ['FUNCTION FLUSH'],
    ['BLPOP key 1'],
  ])('rejects %s, alone and in a transaction', (line) => {
    const cluster = importing();
    expect(cluster.run(...line.split(' '))).toEqual(error(/^READONLY/));
    expect(cluster.transaction([call(...line.split(' '))])).toEqual(error(/^READONLY/));
  });

  test('allows settings and scripts to be prepared, but no second shard', () => {
    const cluster = importing();
    expect(cluster.run('CONFIG', 'SET', 'cross-slot-requests', 'no')).toBe('OK');
    expect(cluster.run('SCRIPT', 'LOAD', 'return 1')).toHaveLength(40);
    expect(whyNoShardCanBeAdded(cluster.store)).toMatch(/live import needs a cluster of one shard/);
  });

  test('hides expired keys and fields from reads, and keeps them for a late renewal', () => {
    const cluster = importing();
    const [soon, later] = [cluster.now + 10, cluster.now + 1e6];
    cluster.batch(`SET key 1 PXAT ${soon}`, 'HSET hash field 1', `HPEXPIREAT hash ${soon} FIELDS 1 field`);
    cluster.now += 1000;
    expect(cluster.store.hasDue(cluster.now)).toBe(false);
    cluster.expire(['key', 'hash']);
    expect(cluster.run('EXISTS', 'key', 'hash')).toBe(0);
    cluster.batch('INCR key', `PEXPIREAT key ${later}`, `HPEXPIREAT hash ${later} FIELDS 1 field`);
    expect([cluster.run('GET', 'key'), cluster.run('HGET', 'hash', 'field')]).toEqual(['2', '1']);
    expect(cluster.store.hasEvictable('size')).toBe(false);
    cluster.expectReplicated();
  });

  test('keeps the delivery times of pending entries', () => {
    const cluster = importing();
    const claim = `XCLAIM s g c 0 1-0 TIME ${cluster.now - 500} RETRYCOUNT 1 FORCE JUSTID`;
    cluster.batch('XADD s 1-0 a 1', 'XGROUP CREATE s g 0', claim);
    expect(cluster.run('XPENDING', 's', 'g', '-', '+', '1')).toEqual([['1-0', 'c', 500, 1]]);
  });

  test('applies a repeated batch once', () => {
    const cluster = importing();
    expect(cluster.batchOf('a 1 0', 'INCR key')).toEqual(['', 1]);
    expect(cluster.batchOf('a 1 0', 'INCR key')).toEqual(error(/^APPLIED/));
    expect(cluster.run('GET', 'key')).toBe('1');
  });

  test('rolls back a batch in which a command fails, together with its position', () => {
    const cluster = importing();
    expect(cluster.batch('SET key text', 'INCR key')).toEqual(['', 'OK', error(/not an integer/)]);
    expect(cluster.run('DBSIZE')).toBe(0);
    expect(cluster.store.shard.transfer.state).toMatchObject({ batch: 0, positions: [] });
    cluster.expectReplicated();
  });

  test('lets another copier take over only after a silence, and then rejects the first', () => {
    const cluster = importing();
    cluster.batch('SET key 1');
    expect(cluster.transfer('START IMPORT redis:6379 all b')).toEqual(error(/^INUSE/));
    cluster.now += 1000;
    expect(cluster.transfer('START IMPORT redis:6379 all b')).toBe('OK');
    expect(cluster.batch('SET key 2')).toEqual(error(/^ENDED another process/));
    expect(cluster.store.shard.transfer.state?.positions).toEqual([['source', '1']]);
    expect(cluster.run('GET', 'key')).toBe('1');
  });

  test('does not finish during a full copy', () => {
    const cluster = importing();
    cluster.batchOf('a 1 -1', 'SET key 1');
    expect(cluster.cutOver()).toEqual(error(/^INCOMPLETE/));
  });

  test('is over after the cutover, and no later one can replace the data', () => {
    const cluster = imported();
    expect(cluster.transfer('CUTOVER FINISH c redis')).toBe('OK');
    expect(cluster.run('SET', 'new', '1')).toBe('OK');
    expect(cluster.batch('DEL new')).toEqual(error(/^ENDED/));
    cluster.now += 2 * WAY_BACK_MS;
    expect(cluster.transfer('START IMPORT redis:6379 all b REPLACE')).toEqual(error(/live data/));
    expect(cluster.transfer('ABANDON IMPORT')).toBe(1);
    expect(cluster.run('DBSIZE')).toBe(2);
  });

  test('deletes its partial data when it is abandoned', () => {
    const cluster = importing();
    cluster.batch('SET key 1');
    expect(cluster.transfer('ABANDON EXPORT')).toEqual(error(/kvorum import --abandon/));
    expect(cluster.transfer('ABANDON IMPORT')).toBe(1);
    expect([cluster.run('DBSIZE'), cluster.run('SET', 'key', '2')]).toEqual([0, 'OK']);
  });
});

describe('an export', () => {
  test('after an import copies only what has changed since the cutover, including consumer groups', () => {
    const cluster = importing();
    cluster.batch('SET old 1', 'XADD stream 1-0 a 1', 'XGROUP CREATE stream g 0');
    cluster.cutOver();
    cluster.run('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>');
    cluster.run('FUNCTION', 'LOAD', LIBRARY);
    cluster.transfer('START EXPORT redis:6379 redis b');
    expect(cluster.changes).toEqual(['0 stream', 'script ']);
    cluster.expectReplicated();
  });

  test.each([
    ['another Redis', 'other', 0],
    ['a day', 'redis', WAY_BACK_MS + 1],
  ])('copies everything for %s', (_title, identity, waitMs) => {
    const cluster = imported();
    cluster.now += waitMs;
    cluster.run('SET', 'key', '1');
    expect(cluster.store.shard.tracksChanges).toBe(waitMs === 0);
    cluster.transfer(`START EXPORT redis:6379 ${identity} b`);
    expect(cluster.changes).toEqual(['script ', 'database all']);
  });

  test('copies flushed and swapped databases as a whole', () => {
    const cluster = imported();
    cluster.run('FLUSHDB');
    expect(cluster.changes).toEqual(['database 0']);
    cluster.store.databases.count = 3;
    cluster.run('SWAPDB', '1', '2');
    expect(cluster.changes).toEqual(['database 0', 'database 1', 'database 2']);
  });

  test('starts again with a full copy when the changed names exceed their limit', () => {
    const cluster = imported();
    cluster.transfer('START EXPORT redis:6379 redis b');
    for (const letter of 'ab') cluster.run('SET', letter.repeat(CHANGES_BYTES_MAX / 2), '');
    expect(cluster.changes).toEqual(['script ', 'database all']);
  });

  test('accepts writes again if its cutover is never finished', () => {
    const cluster = imported();
    cluster.transfer('START EXPORT redis:6379 redis b');
    cluster.transfer('CUTOVER BEGIN d');
    cluster.now += EXPORT_CUTOVER_MS_MAX + 1;
    cluster.batchOf('b 1 0');
    expect(cluster.transfer('CUTOVER FINISH d')).toEqual(error(/has expired/));
    expect(cluster.run('SET', 'key', '1')).toBe('OK');
  });

  test('finishes only when all changes are copied, and leaves the cluster read-only', () => {
    const cluster = imported();
    cluster.transfer('START EXPORT redis:6379 redis b');
    cluster.run('SET', 'key', '1');
    cluster.batchOf('b 1 0');
    expect(cluster.cutOver()).toEqual(error(/^INCOMPLETE/));
    expect(cluster.run('SET', 'key', '2')).toEqual(error(/^READONLY/));
    cluster.transfer('CUTOVER CANCEL c');
    expect(cluster.run('SET', 'key', '2')).toBe('OK');
    cluster.batchOf('b 2 0 changes 2');
    expect(cluster.cutOver()).toBe('OK');
    expect(cluster.run('SET', 'key', '3')).toEqual(error(/^READONLY the data has moved/));
    expect(cluster.transfer('START EXPORT redis:6379 redis c REPLACE')).toEqual(error(/live data/));
    cluster.expectReplicated();
    cluster.transfer('ABANDON EXPORT');
    expect(cluster.run('SET', 'key', '3')).toBe('OK');
  });
});

describe('CUTOVER UNDO', () => {
  test('reopens an import whose keys have only expired, for a new copier', () => {
    const cluster = importing();
    cluster.batch(`SET session 1 PXAT ${cluster.now + 10}`);
    cluster.cutOver();
    cluster.now += 2000;
    cluster.expire(['session']);
    expect(cluster.changes).toEqual(['0 session']);
    cluster.expectReplicated();
    expect(cluster.transfer('CUTOVER UNDO other')).toEqual(error(/not finished with this cutover/));
    expect(cluster.transfer('CUTOVER UNDO c')).toBe('OK');
    expect(cluster.run('SET', 'key', '1')).toEqual(error(/^READONLY/));
    expect(cluster.batch('SET key 1')).toEqual(error(/^ENDED/));
    cluster.expectReplicated();
  });

  test.each([['SET new 1 PX 1'], ['DEL old'], ['FLUSHALL']])('is rejected after %s', (line) => {
    const cluster = imported();
    cluster.run(...line.split(' '));
    cluster.now += 10;
    cluster.expire(['new']);
    expect(cluster.transfer('CUTOVER UNDO c')).toEqual(error(/has changed since/));
  });

  test('is rejected once changes are no longer tracked', () => {
    const cluster = imported();
    cluster.transfer('ABANDON EXPORT');
    expect(cluster.transfer('CUTOVER UNDO c')).toEqual(error(/no longer knows/));
  });
});
