import { describe, expect, test } from 'vitest';
import type { Call } from './command.ts';
import { rollbackCommand } from './commands/conditions.ts';
import { deleteListedCommand } from './commands/prefix-deletion.ts';
import { callOfChange } from './commands/shards.ts';
import { allowanceFor } from './budget.ts';
import { ReplyEncoder } from './encoding/encoded-reply.ts';
import { FORMAT_OF } from './entry-format.ts';
import { KEPT_REPLY_BYTES_MAX, type Once } from './replicated/exactly-once.ts';
import { noReply } from './reply.ts';
import { sha1OfScript } from './scripts/sha1.ts';
import { NOTHING_COPIED } from './migration/departures.ts';
import { ALL_SLOTS, without } from './slots/ranges.ts';
import { StateMachine } from './state-machine.ts';
import { onBehalf } from './table.ts';
import { call, eventsOf, Harness, restored, snapshotOf } from './testing/harness.ts';
import { ATTEMPT, change, MAIN, Moving, OTHER } from './testing/moving.ts';
import { commit, newShard, numberOf, prepare, send, slotsOfKeys } from './testing/participating.ts';
import { callOfMessage } from './commands/two-phase-commit.ts';
import type { Decide } from './transactions/messages.ts';

const MIB = 2 ** 20;
const SET_BOTH = [call('SET', 'a', '1'), call('SET', 'b', '2')];
const ONCE: Once = { kind: 'key', key: 'retry', fingerprint: 'f' };
const CONFLICT = { kind: 'conflict' };

function decide(shard: Harness, fields: Partial<Decide> = {}): unknown {
  const numbers = { main: numberOf(shard, fields.id), other: 7 };
  return send(shard, { type: 'decide', id: 't', numbers, applies: true, time: 0, reply: null, ...fields });
}

function encoded(text: string): string {
  const encoder = new ReplyEncoder(noReply, Infinity);
  encoder.bulk(text);
  return encoder.view().toString('latin1');
}

const valuesOf = ({ store }: Harness): unknown[] => ['a', 'b'].map((key) => store.peek(key));

describe('a prepare', () => {
  test('changes and reports nothing until its commit', () => {
    const shard = newShard();
    const events = eventsOf(shard.store);
    Object.assign(shard.store.listener ?? {}, {
      message: (channel: string) => events.push(`message ${channel}`),
      called: (name: string) => events.push(`called ${name}`),
    });
    const script = call('EVAL', "return redis.call('INCR', KEYS[1])", '1', 'b');
    const { reply } = prepare(shard, [
      call('SET', 'a', '1'),
      call('GET', 'a'),
      script,
      call('PUBLISH', 'c', ''),
    ]);
    expect(reply).toEqual(['OK', '1', 1, 0]);
    expect([valuesOf(shard), events]).toEqual([[undefined, undefined], []]);
    commit(shard);
    expect(valuesOf(shard)).toEqual(['1', '1']);
    expect(events.join()).toBe('n new a,$ set a,n new b,$ incrby b,called incr,message c');
  });

  test('votes conflict for a locked slot, a slot of another shard, and as a duplicate', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH);
    expect(prepare(shard, [], { id: 'u', slots: slotsOfKeys('b', 'c') }).vote).toEqual(CONFLICT);
    expect(prepare(shard, [], { slots: slotsOfKeys('c') }).vote).toEqual(CONFLICT);
    expect(prepare(shard, [], { id: 'u', slots: slotsOfKeys('c') }).vote.kind).toBe('prepared');
    expect(prepare(new Moving({}, 1000).to, []).vote).toEqual(CONFLICT);
  });

  test.each<[string, Call[], number, unknown]>([
    ['a watch fails', [], 99, null],
    ['a guard fails', [call('KVORUM.GUARD', 'a', '1')], 1, expect.any(Error)],
    [
      'it is rolled back',
      [{ command: rollbackCommand, args: [rollbackCommand.name, 'preview'] }],
      1,
      ['OK', 'OK', 'OK'],
    ],
    ['it needs too much memory', [call('SETRANGE', 'a', '100000000', 'x')], 1, expect.any(Error)],
  ])('keeps its locks, but commits nothing, if %s', (_, calls, version, expected) => {
    const shard = newShard();
    shard.allowance = allowanceFor(0, 0, 8 * MIB);
    const { vote, reply } = prepare(shard, [...SET_BOTH, ...calls], {}, [{ key: 'a', version }]);
    expect([vote.kind, reply, shard.store.shard.transactions.size]).toEqual(['prepared', expected, 1]);
    commit(shard);
    expect(valuesOf(shard)).toEqual([undefined, undefined]);
  });

  test('replaces the calls of an earlier one, and keeps its time', () => {
    const shard = newShard();
    shard.run('SET', 'a', 'old', 'PX', '10');
    prepare(shard, SET_BOTH);
    const first = numberOf(shard);
    shard.now += 100;
    expect(prepare(shard, [call('PERSIST', 'a')], { replaces: first }).reply).toEqual([1]);
    expect(prepare(shard, SET_BOTH, { replaces: first }).vote).toEqual(CONFLICT);
    expect(prepare(shard, [], { replaces: numberOf(shard), slots: ALL_SLOTS }).vote).toEqual(CONFLICT);
    commit(shard);
    expect(valuesOf(shard)).toEqual(['old', undefined]);
    expect(prepare(shard, SET_BOTH, { replaces: first }).vote).toEqual(CONFLICT);
  });

  test.each([
    call('SET', 'c', '1'),
    call('RENAME', 'a', 'c'),
    call('SORT', 'a', 'BY', 'w*', 'STORE', 'b'),
    call('FLUSHALL'),
    { command: deleteListedCommand, args: [deleteListedCommand.name, 'c', '1'] },
    call('KVORUM.LEASE', 'GRANT', '1000'),
    callOfChange({ type: 'retire' }),
    callOfMessage({ type: 'abort', id: 'u' }),
  ])('is rejected if its locks do not cover $args.0', (outside) => {
    const shard = newShard();
    expect(() => prepare(shard, [outside])).toThrow(/not allowed in a transaction across shards/);
    expect(shard.store.shard.transactions.size).toBe(0);
  });

  test('is rejected if its locks do not cover a watched key', () => {
    expect(() => prepare(newShard(), [], {}, [{ key: 'c', version: 1 }])).toThrow(/watched key is outside/);
  });

  test('is rejected before log format 8, whose entries cannot roll back a trial', () => {
    expect(() => prepare(newShard(FORMAT_OF.shards), SET_BOTH)).toThrow(/need log format 8/);
  });

  test('confines a script to one of its slots', () => {
    const shard = newShard();
    const setting = (key: string, ...declared: string[]): Call =>
      call('EVAL', `return redis.call('SET', '${key}', 1)`, String(declared.length), ...declared);
    const { reply } = prepare(shard, [setting('b', 'a'), setting('c'), setting('a')]);
    const rejected = expect.objectContaining({
      message: expect.stringMatching(/same slot/) as unknown,
    }) as unknown;
    expect(reply).toEqual([rejected, rejected, 'OK']);
  });

  test('reserves its write numbers', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH);
    shard.run('SET', 'c', '3');
    commit(shard);
    expect(new Set(['a', 'b', 'c'].map((key) => shard.store.version(key))).size).toBe(3);
  });

  test('reserves the growth of the data and its own calls until it ends', () => {
    const shard = newShard();
    shard.allowance = allowanceFor(0, 0, 16 * MIB);
    const grow = (key: string): Call => call('SETRANGE', key, String(7 * MIB), 'x');
    prepare(shard, [grow('a'), call('PUBLISH', 'c', 'x'.repeat(MIB))]);
    expect(shard.store.bytes).toBeGreaterThan(8 * MIB);
    expect(String(shard.write(grow('c')))).toMatch(/OOM/);
    send(shard, { type: 'abort', id: 't' });
    expect([shard.store.bytes, shard.store.databases.copiedBytes]).toEqual([0, 0]);
    expect(shard.write(grow('c'))).toBe(7 * MIB + 1);
  });
});

describe('a commit', () => {
  test('does not turn back the write number', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH);
    shard.run('SET', 'c', '1');
    const version = shard.store.version('c');
    commit(shard);
    shard.run('SET', 'c', '2');
    expect(shard.store.version('c')).toBeGreaterThan(version);
  });

  test('with another number aborts the prepare', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH);
    send(shard, { type: 'commit', id: 't', number: numberOf(shard) - 1, time: 0 });
    expect([valuesOf(shard), shard.store.shard.transactions.size]).toEqual([[undefined, undefined], 0]);
  });

  test('ignores limits, permissions and a number of databases that have changed since the trial', () => {
    const shard = newShard();
    const script = `for i = 1, 3e5 do end redis.call('SETRANGE', KEYS[1], 5e6, 'x') return redis.call('MOVE', KEYS[1], 1)`;
    shard.store.databases.count = 2;
    shard.run('ACL', 'SETUSER', 'ann', '~*', '+@all');
    shard.run('SCRIPT', 'LOAD', script);
    const args = [onBehalf.writing.name, 'ann', 'EVALSHA', sha1OfScript(script), '1', 'a'];
    expect(prepare(shard, [{ command: onBehalf.writing, args }]).reply).toEqual([1]);
    shard.store.databases.count = 1;
    shard.run('ACL', 'DELUSER', 'ann');
    shard.run('SCRIPT', 'FLUSH');
    expect(shard.run('CONFIG', 'SET', 'script-step-limit', '1000000', 'maxmemory', '1')).toBe('OK');
    const { store } = shard;
    store.beginEntry(store.appliedIndex + 1, shard.now, store.format);
    store.allowance = allowanceFor(0, 0, 0);
    // This exhausts the entry's step budget.
    const message = callOfMessage({ type: 'commit', id: 't', number: numberOf(shard), time: 0 });
    for (const each of [call('EVAL', 'while true do end', '0'), message])
      store.execute(each.command, each.args, noReply);
    store.endEntry();
    expect([store.peek('a', 1) !== undefined, store.databases.count]).toEqual([true, 1]);
  });

  test('leaves out slots that a recovery has taken away', () => {
    const shard = newShard();
    prepare(shard, [], { id: 'u', slots: slotsOfKeys('c') });
    decide(shard, { id: 'u' });
    prepare(shard, SET_BOTH);
    const lost = slotsOfKeys('a');
    const map = [
      { owner: MAIN.name, epoch: 1, slots: without(ALL_SLOTS, lost) },
      { owner: OTHER.name, epoch: 1, slots: lost },
    ];
    const recovered = {
      name: MAIN.name,
      shards: [MAIN, OTHER],
      map,
      commonVersion: 0,
      time: 0,
      writeNumber: 0,
    };
    change(shard, { type: 'freeze', epoch: 0 });
    expect(() => commit(shard)).toThrow(/^TRYAGAIN/);
    change(shard, { type: 'recover', recovered });
    commit(shard);
    expect([valuesOf(shard), shard.store.shard.transactions.decisions.size]).toEqual([[undefined, '2'], 1]);
  });

  test.each(['commit', 'decide', 'abort'] as const)(
    'or other message that is skipped unlocks the slots: %s',
    (type) => {
      const shard = newShard();
      prepare(shard, SET_BOTH);
      const applied = (verdict: false | 'stop'): StateMachine => {
        const store = new StateMachine();
        const last = shard.payloads.length - 1;
        shard.payloads.forEach((payload, at) =>
          store.applyBatch(at + 1, payload, () => at < last || verdict),
        );
        return store;
      };
      if (type === 'decide') decide(shard);
      else send(shard, { type, id: 't', number: numberOf(shard), time: 0 });
      expect([applied(false).size, applied(false).shard.transactions.size]).toEqual([0, 0]);
      expect([applied('stop').size, applied('stop').shard.transactions.size]).toEqual([0, 1]);
    },
  );
});

describe('the coordinator', () => {
  test('commits with the decision, and repeats it until it is forgotten', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH);
    const numbers = { main: numberOf(shard) };
    const time = shard.now + 500;
    expect(decide(shard, { numbers, time })).toEqual({ time });
    expect(valuesOf(shard)).toEqual(['1', '2']);
    expect(decide(shard, { numbers })).toEqual({ time });
    expect(prepare(shard, SET_BOTH).vote).toEqual(CONFLICT);
    expect(send(shard, { type: 'resolve', id: 't', epoch: 0 })).toEqual({ numbers, time });
    send(shard, { type: 'forget', ids: ['t'], time: 0 });
    expect(decide(shard, { numbers })).toBeNull();
    expect(prepare(shard, SET_BOTH).vote).toMatchObject({ time });
    expect(decide(shard, { numbers })).toBeNull();
    expect([shard.store.time, shard.store.shard.transactions.size]).toEqual([shard.now, 0]);
  });

  test.each([true, false])(
    'never decides after a resolve without a decision (prepared: %s)',
    (isPrepared) => {
      const shard = newShard();
      if (isPrepared) prepare(shard, SET_BOTH);
      expect(send(shard, { type: 'resolve', id: 't', epoch: 0 })).toBeNull();
      expect(prepare(shard, SET_BOTH).vote).toEqual({ kind: 'stale', epoch: 1 });
      expect(decide(shard)).toBeNull();
      expect(prepare(shard, SET_BOTH, { coordinator: OTHER.name }).vote.kind).toBe('prepared');
      expect(decide(shard)).toBeNull();
    },
  );

  test.each([true, false])('records an idempotent write with its decision (applies: %s)', (applies) => {
    const shard = newShard();
    prepare(shard, SET_BOTH, { once: ONCE });
    prepare(shard, [call('SET', 'c', '3')], { id: 'u', slots: slotsOfKeys('c'), once: ONCE });
    expect(decide(shard, { applies, reply: encoded('\xff') })).not.toBeNull();
    expect(decide(shard, { id: 'u' })).toBeNull();
    expect([shard.store.size, shard.store.shard.transactions.decisions.size]).toEqual(
      applies ? [2, 1] : [0, 0],
    );
    const retry = prepare(shard, SET_BOTH, { id: 'v', once: ONCE });
    expect(retry).toEqual({ vote: { kind: 'finished', isRepeated: true }, reply: '\xff' });
    const reused = prepare(shard, SET_BOTH, { id: 'v', once: { ...ONCE, fingerprint: 'g' } });
    expect(reused.vote).toEqual({ kind: 'finished', isRepeated: false });
  });

  test('does not store a reply that is too long', () => {
    const shard = newShard();
    prepare(shard, SET_BOTH, { once: ONCE });
    decide(shard, { reply: encoded('x'.repeat(KEPT_REPLY_BYTES_MAX)) });
    expect(prepare(shard, [], { id: 'u', once: ONCE }).vote).toEqual({ kind: 'finished', isRepeated: false });
  });
});

describe('a migration', () => {
  test('waits for the locks, and copies the commit, its idempotency key and the timestamp', () => {
    const moving = new Moving({ a: 'old' }, 1000);
    const { from, to } = moving;
    prepare(from, SET_BOTH, { once: ONCE });
    moving.catchUp();
    moving.release();
    expect(from.store.shard.released).toBeNull();
    const time = from.now + 500;
    decide(from, { reply: encoded('done'), time });
    moving.finish();
    expect([valuesOf(to), to.store.shard.transactions.time]).toEqual([['1', '2'], time]);
    expect(prepare(to, [], { once: ONCE }).reply).toBe('done');
    change(from, {
      type: 'end',
      of: ATTEMPT,
      outcome: { ...NOTHING_COPIED, outcome: 'done' },
      time: time + 1,
    });
    expect(from.store.shard.transactions.time).toBe(time + 1);
    expect(() => change(from, { type: 'retire' })).toThrow(/unfinished transactions/);
    send(from, { type: 'forget', ids: ['t'], time: 0 });
    prepare(from, [], { id: 'u', slots: [] });
    expect(() => change(from, { type: 'retire' })).toThrow(/unfinished transactions/);
    send(from, { type: 'abort', id: 'u' });
    change(from, { type: 'retire' });
    expect(prepare(from, [], { id: 'u', slots: [] }).vote).toEqual(CONFLICT);
  });
});

describe('snapshots and digests', () => {
  test('cover prepares, decisions, the epoch and the timestamp', () => {
    const shard = newShard();
    const digests = new Set([shard.store.digest()]);
    for (const step of [
      () => prepare(shard, [call('GET', 'a'), call('PUBLISH', '', '\xff')], { once: ONCE }),
      () => decide(shard),
      () => send(shard, { type: 'resolve', id: 'u', epoch: 4 }),
      () => send(shard, { type: 'forget', ids: [], time: 2 * shard.now }),
    ]) {
      step();
      const { transactions } = shard.store.shard;
      for (const copy of [shard.follower(), restored(snapshotOf(shard.store))]) {
        expect(copy.digest()).toBe(shard.store.digest());
        const { prepared, decisions, epoch, time } = copy.shard.transactions;
        expect([prepared, decisions]).toEqual([transactions.prepared, transactions.decisions]);
        expect([epoch, time]).toEqual([transactions.epoch, transactions.time]);
      }
      digests.add(shard.store.digest());
    }
    expect(digests.size).toBe(5);
  });

  test('have no records before log format 8, even after a migration', () => {
    const moving = new Moving({ a: '1' }, 1000, 7);
    moving.finish();
    expect(() => prepare(new Harness(8), [])).toThrow(/not a shard/);
    for (const { store } of [moving.from, moving.to]) expect(store.shard.transactions.records()).toEqual([]);
  });
});
