import * as fc from 'fast-check';
import { beforeEach, describe, expect, test } from 'vitest';
import { BatchEncoder } from '../encoding/batch.ts';
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Call } from '../command.ts';
import { rejectedCommand } from '../commands/pure.ts';
import { FORMAT_MAX, FORMAT_OF, FORMAT_FIRST } from '../entry-format.ts';
import {
  KEPT_REPLY_BYTES_MAX,
  KEYS_KEPT,
  type NamedWrite,
  ExactlyOnceTable,
  proposedSince,
  SESSIONS_MAX,
  SINCE_AHEAD_MS_MAX,
} from './exactly-once.ts';
import { keepsReply, loggedCommand } from '../encoding/logged.ts';
import { StateMachine } from '../state-machine.ts';
import { dataCommandOf } from '../table.ts';
import { call, Recorder, type Reply, restored, snapshotOf } from '../testing/harness.ts';

/** A leader that runs idempotent writes, one per entry, and keeps its log. */
class Leader {
  readonly store = new StateMachine();
  readonly payloads: Uint8Array[] = [];
  /** Whether the last reply was the stored reply of an earlier run. */
  repeated = false;
  readonly #batch = new BatchEncoder();
  readonly format: number;
  #time = 1_000_000;

  /** `format`: the format of the leader's entries. */
  constructor(format: number = FORMAT_MAX) {
    this.format = format;
    this.#batch.format = format;
  }

  /** Runs a command. `once` makes a write idempotent. */
  run(once: NamedWrite | null, ...args: string[]): Reply {
    const command = dataCommandOf(args)!;
    const recorder = new Recorder();
    this.repeated = false;
    if (!command.write) this.store.read(command, args, recorder, this.#time);
    else {
      this.#batch.addCommand(args, once);
      this.#entry(() => {
        if (once === null) this.store.execute(command, args, recorder);
        else
          this.repeated = this.store.executeOnce(once, true, recorder, (reply) =>
            this.store.execute(command, args, reply),
          );
      });
    }
    return recorder.replies[0] ?? null;
  }

  transaction(once: NamedWrite, ...calls: Call[]): Reply {
    const recorder = new Recorder();
    this.#batch.addTransaction(calls, [], once);
    this.#entry(() => {
      this.repeated = this.store.executeOnce(once, keepsReply(calls, this.format), recorder, (reply) =>
        this.store.executeTransaction(calls, [], reply),
      );
    });
    return recorder.replies[0] ?? null;
  }

  open(): number {
    return Number(this.run(null, 'KVORUM.SESSION', 'OPEN'));
  }

  /** A store that applied the same log from its bytes. */
  follower(): StateMachine {
    const store = new StateMachine();
    this.payloads.forEach((payload, at) => store.applyBatch(at + 1, payload));
    return store;
  }

  /** Continues with another store, as the next leader does. */
  next(store: StateMachine): Leader {
    const leader = new Leader();
    Object.assign(leader, { store });
    leader.payloads.push(...this.payloads);
    return leader;
  }

  #entry(apply: () => void): void {
    this.#time += 1;
    this.store.beginEntry(this.store.appliedIndex + 1, this.#time, this.format);
    apply();
    this.store.endEntry();
    this.payloads.push(this.#batch.finish(this.#time));
  }
}

const session = (id: number, sequence: number, user?: string): NamedWrite => ({
  kind: 'session',
  session: id,
  sequence,
  user,
});
const key = (name: string, fingerprint = 'f'): NamedWrite => ({ kind: 'key', key: name, fingerprint });
const code = (reply: Reply): string => (reply instanceof Error ? reply.message.split(' ')[0]! : '');

let leader: Leader;
beforeEach(() => {
  leader = new Leader();
});

describe('a session', () => {
  test('runs each sequence number once, and returns the first reply to a retry', () => {
    const id = leader.open();
    expect(leader.run(session(id, 1), 'INCR', 'n')).toBe(1);
    expect(leader.run(session(id, 2), 'INCR', 'n')).toBe(2);
    expect(leader.run(session(id, 1), 'INCR', 'n')).toBe(1);
    expect(leader.repeated).toBe(true);
    expect(leader.run(null, 'GET', 'n')).toBe('2');
  });

  test('stores an error reply like any other outcome', () => {
    const id = leader.open();
    leader.run(null, 'SET', 'n', 'x');
    const error = leader.run(session(id, 1), 'INCR', 'n');
    leader.run(null, 'SET', 'n', '1');
    expect(leader.run(session(id, 1), 'INCR', 'n')).toEqual(error);
    expect(leader.run(session(id, 2), 'INCR', 'n')).toBe(2);
  });

  test('rejects a write that skips a sequence number', () => {
    const id = leader.open();
    leader.run(session(id, 1), 'INCR', 'n');
    const refused = leader.run(session(id, 3), 'INCR', 'n');
    expect(code(refused)).toBe('SEQGAP');
    expect(String(refused)).toContain(`: 2 is the next of session ${id}`);
    expect(leader.run(null, 'GET', 'n')).toBe('1');
    expect(leader.run(session(id, 2), 'INCR', 'n')).toBe(2);
    expect(leader.run(session(id, 3), 'INCR', 'n')).toBe(3);
  });

  test('keeps the last 128 replies, and never runs an older write again', () => {
    const id = leader.open();
    for (let sequence = 1; sequence <= 130; sequence += 1) leader.run(session(id, sequence), 'INCR', 'n');
    expect(leader.run(session(id, 3), 'INCR', 'n')).toBe(3);
    expect(code(leader.run(session(id, 2), 'INCR', 'n'))).toBe('SEQOLD');
    expect(leader.run(null, 'GET', 'n')).toBe('130');
    expect(leader.run(null, 'KVORUM.SESSION', 'INFO', String(id))).toEqual([
      'id',
      id,
      'next',
      131,
      'oldest',
      3,
    ]);
  });

  test('returns APPLIED to a retry if the reply was too long to store', () => {
    const id = leader.open();
    const [fits, long] = ['x'.repeat(KEPT_REPLY_BYTES_MAX - 16), 'x'.repeat(KEPT_REPLY_BYTES_MAX)];
    for (const [sequence, value] of [
      [1, fits],
      [3, long],
    ] as const) {
      leader.run(session(id, sequence), 'SET', 'k', value);
      expect(leader.run(session(id, sequence + 1), 'GETDEL', 'k')).toBe(value);
    }
    expect(leader.run(session(id, 2), 'GETDEL', 'k')).toBe(fits);
    expect(code(leader.run(session(id, 4), 'GETDEL', 'k'))).toBe('APPLIED');
  });

  test('rejects writes if it was closed or never opened', () => {
    const id = leader.open();
    expect(code(leader.run(session(id + 1, 1), 'INCR', 'n'))).toBe('NOSESSION');
    expect(leader.run(null, 'KVORUM.SESSION', 'CLOSE', String(id))).toBe(1);
    expect(leader.run(null, 'KVORUM.SESSION', 'CLOSE', String(id))).toBe(0);
    expect(code(leader.run(session(id, 1), 'INCR', 'n'))).toBe('NOSESSION');
    expect(code(leader.run(null, 'KVORUM.SESSION', 'INFO', String(id)))).toBe('NOSESSION');
    expect(leader.run(null, 'EXISTS', 'n')).toBe(0);
  });

  test('never gets an id that was used before, even after FLUSHALL', () => {
    const first = leader.open();
    leader.run(null, 'KVORUM.SESSION', 'CLOSE', String(first));
    leader.run(null, 'FLUSHALL');
    expect(leader.open()).toBeGreaterThan(first);
  });

  test('survives a leader change, a replay of the log, and a snapshot of a restored snapshot', () => {
    const id = leader.open();
    leader.run(session(id, 1), 'INCR', 'n');
    leader.run(session(id, 2), 'INCR', 'n');
    leader.run(key('k'), 'INCR', 'n');
    const again = restored(snapshotOf(restored(snapshotOf(leader.store))));
    for (const store of [leader.follower(), again]) {
      const next = leader.next(store);
      expect(store.digest()).toBe(leader.store.digest());
      expect(next.run(session(id, 2), 'INCR', 'n')).toBe(2);
      expect(next.run(key('k'), 'INCR', 'n')).toBe(3);
      expect(next.run(session(id, 3), 'INCR', 'n')).toBe(4);
    }
  });
});

describe('the owner of a session', () => {
  const as = (user: string, ...args: string[]): string[] => ['kvorum.as', user, ...args];
  const openFor = (user: string): string => String(leader.run(null, ...as(user, 'KVORUM.SESSION', 'OPEN')));

  test('has exclusive access: other users cannot see the session, write in it or close it', () => {
    const id = openFor('ann');
    expect(leader.run(session(+id, 1, 'ann'), 'SET', 'private', 'x')).toBe('OK');
    expect(leader.run(session(+id, 2, 'ann'), 'GETDEL', 'private')).toBe('x');
    expect(code(leader.run(session(+id, 2, 'bob'), 'SET', 'b', 'y'))).toBe('NOSESSION');
    expect(code(leader.run(session(+id, 3, 'bob'), 'SET', 'b', 'y'))).toBe('NOSESSION');
    expect(leader.run(null, ...as('bob', 'KVORUM.SESSION', 'CLOSE', id))).toBe(0);
    const info = as('bob', 'KVORUM.SESSION', 'INFO', id);
    expect(code(leader.run(null, 'kvorum.as_ro', ...info.slice(1)))).toBe('NOSESSION');
    expect(leader.run(session(+id, 3, 'ann'), 'INCR', 'n')).toBe(1);
    for (const store of [leader.follower(), restored(snapshotOf(leader.store))]) {
      expect(store.digest()).toBe(leader.store.digest());
      expect(code(leader.next(store).run(session(+id, 3, 'bob'), 'INCR', 'n'))).toBe('NOSESSION');
    }
    expect(leader.run(null, ...as('ann', 'KVORUM.SESSION', 'CLOSE', id))).toBe(1);
  });

  test('loses the session when deleted and recreated, except in older log formats', () => {
    const deleted = (next: Leader): string => {
      next.run(null, 'ACL', 'SETUSER', 'ann');
      next.run(null, 'ACL', 'SETUSER', 'bob');
      const id = +String(next.run(null, ...as('ann', 'KVORUM.SESSION', 'OPEN')));
      expect(next.run(session(id, 1, 'ann'), 'SET', 'private', 'x')).toBe('OK');
      // The user deletes herself, in her own session.
      expect(next.run(session(id, 2, 'ann'), 'ACL', 'DELUSER', 'ann')).toBe(1);
      next.run(null, 'ACL', 'SETUSER', 'ann');
      const reply = next.run(session(id, 1, 'ann'), 'SET', 'private', 'x');
      if (next.format === FORMAT_MAX) expect(next.follower().digest()).toBe(next.store.digest());
      return reply instanceof Error ? code(reply) : String(reply);
    };
    expect(deleted(leader)).toBe('NOSESSION');
    expect(deleted(new Leader(FORMAT_FIRST))).toBe('OK');
  });

  test('is the first user who writes in it, if it was opened in a log format without session owners', () => {
    const old = new Leader(FORMAT_FIRST);
    const id = +String(old.run(null, ...as('ann', 'KVORUM.SESSION', 'OPEN')));
    expect(old.run(session(id, 1, 'ann'), 'INCR', 'n')).toBe(1);
    expect(snapshotOf(old.store)[0]![4 + 8]).toBe(3);
    leader = new Leader();
    const next = leader.next(old.store);
    expect(next.run(session(id, 2, 'ann'), 'INCR', 'n')).toBe(2);
    expect(code(next.run(session(id, 3, 'bob'), 'INCR', 'n'))).toBe('NOSESSION');
    expect(snapshotOf(next.store)[0]![4 + 8]).toBe(FORMAT_MAX);
  });
});

describe('a write that was rejected without being run', () => {
  const busy = (): void => {
    leader.run(null, 'FUNCTION', 'LOAD', LIBRARY);
  };
  const LIBRARY =
    "#!lua name=l\nredis.register_function('count', function(keys) return redis.call('INCR', keys[1]) end)";
  const full = (): Reply => leader.run(null, 'CONFIG', 'SET', 'maxmemory', '1');
  const room = (): Reply => leader.run(null, 'CONFIG', 'SET', 'maxmemory', '0');

  test('does not consume its sequence number or idempotency key, and runs when it is retried', () => {
    busy();
    const id = leader.open();
    leader.run(null, 'SET', 'some', 'data');
    const count = ['FCALL', 'count', '1', 'n'];
    const script = ['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'n'];
    full();
    for (const args of [count, script]) {
      expect(code(leader.run(session(id, 1), ...args))).toBe('OOM');
      expect(code(leader.run(key(args[0]!), ...args))).toBe('OOM');
    }
    expect(code(leader.transaction(session(id, 1), call(...(count as [string])), call('DEL', 'some')))).toBe(
      'OOM',
    );
    expect(leader.run(null, 'EXISTS', 'some')).toBe(1);
    room();
    expect(leader.run(session(id, 1), ...count)).toBe(1);
    expect(leader.run(key('FCALL'), ...count)).toBe(2);
    expect(leader.run(key('EVAL'), ...script)).toBe(3);
    expect(leader.run(session(id, 1), ...count)).toBe(1);
    expect(leader.follower().digest()).toBe(leader.store.digest());
  });

  test('is stored as an outcome if another write of the same transaction ran, before format 11', () => {
    leader = new Leader(FORMAT_OF.dataLimits - 1);
    busy();
    const id = leader.open();
    leader.run(null, 'SET', 'some', 'data');
    full();
    const calls = [call('FCALL', 'count', '1', 'n'), call('DEL', 'some')];
    const first = leader.transaction(session(id, 1), ...calls);
    room();
    expect(leader.transaction(session(id, 1), ...calls)).toEqual(first);
    expect(leader.run(null, 'EXISTS', 'n')).toBe(0);
  });

  test.each([
    [
      'a call that its user has no permission for',
      (): Call => ({ command: rejectedCommand, args: [rejectedCommand.name, 'NOPERM'] }),
    ],
    ['a read-only script that ran only on the leader', () => call('EVAL_RO', 'return 1', '0')],
  ])('has the same effect on every node in a transaction whose reply is not stored: %s', (_what, refused) => {
    const id = leader.open();
    // Uses up the step budget for scripts, so the next script is rejected with a retryable error.
    leader.run(null, 'SET', 'k', 'v');
    leader.run(null, 'EVAL_RO', 'while true do end', '0');
    leader.transaction(session(id, 1), call('DBSIZE'), refused());
    const follower = leader.follower();
    expect(follower.digest()).toBe(leader.store.digest());
    const next = leader.run(session(id, 1), 'INCR', 'n');
    expect(leader.next(follower).run(session(id, 1), 'INCR', 'n')).toEqual(next);
  });

  test('is stored as an outcome in log format 3, as older releases did', () => {
    leader = new Leader(FORMAT_FIRST);
    busy();
    const id = leader.open();
    leader.run(null, 'SET', 'some', 'data');
    full();
    expect(code(leader.run(session(id, 1), 'FCALL', 'count', '1', 'n'))).toBe('OOM');
    room();
    expect(code(leader.run(session(id, 1), 'FCALL', 'count', '1', 'n'))).toBe('OOM');
    expect(leader.run(session(id, 2), 'INCR', 'n')).toBe(1);
  });
});

/** The payload of an entry of log format 3 with one operation. */
function entryOf(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(64);
  writer.byte(3);
  writer.double(1_000_000);
  writer.bytes(Uint8Array.of(1, 0, 0, 0));
  write(writer);
  return writer.view();
}

describe('a log that older releases wrote but could not read back', () => {
  test('is applied if a transaction refers to another database', () => {
    const store = new StateMachine();
    store.applyBatch(
      1,
      entryOf((writer) => {
        // A transaction with all its calls, under an idempotency key, without watches.
        writer.byte(2 | 0x20 | 0x40);
        for (const text of ['k', 'f']) writer.string(text);
        for (const count of [0, 2]) writer.varint(count);
        for (const args of [
          ['SET', 'a', '1'],
          ['MOVE', 'a', '1'],
        ]) {
          writer.varint(args.length);
          for (const arg of args) writer.string(arg);
        }
      }),
    );
    expect(new Leader().next(store).transaction(key('k'), call('SET', 'a', '1'))).toEqual([
      'OK',
      new Error('ERR DB index is out of range'),
    ]);
  });

  test('is applied if a session has the sequence number 2^53', () => {
    const id = leader.open();
    const store = leader.follower();
    store.applyBatch(
      store.appliedIndex + 1,
      entryOf((writer) => {
        writer.byte(1 | 0x10);
        for (const number of [id, 2 ** 53, 3]) writer.varint(number);
        for (const arg of ['SET', 'a', '1']) writer.string(arg);
      }),
    );
    expect(store.size).toBe(0);
  });
});

describe('a transaction in a session', () => {
  test.each([
    ['SINTERCARD', '1', 's'],
    ['ZUNION', '1', 'z'],
    ['XREAD', 'STREAMS', 'x', '0'],
    ['EVAL_RO', "return redis.call('GET', KEYS[1])", '1', 's1'],
    ['PING'],
    ['ECHO', 'a'],
    ['MOVE', 's1', '1'],
    ['UNWATCH'],
  ])('has its reply stored if it contains %s', (...read) => {
    const id = leader.open();
    const calls = [call('INCR', 'n'), { command: loggedCommand(read, true)!, args: read }];
    const first = leader.transaction(session(id, 1), ...calls);
    const next = leader.next(leader.follower());
    expect(next.store.digest()).toBe(leader.store.digest());
    expect(next.transaction(session(id, 1), ...calls)).toEqual(first);
    expect(next.run(null, 'GET', 'n')).toBe('1');
  });

  test('returns all its replies, including reads, to a retry on a new leader', () => {
    const id = leader.open();
    leader.run(null, 'SET', 'a', '1');
    const calls = [call('GET', 'a'), call('INCR', 'a'), call('GET', 'a'), call('INCR', 'a')];
    const first = leader.transaction(session(id, 1), ...calls);
    expect(first).toEqual(['1', 2, '2', 3]);
    const next = leader.next(leader.follower());
    expect(next.transaction(session(id, 1), ...calls)).toEqual(first);
    expect(next.repeated).toBe(true);
    expect(next.run(null, 'GET', 'a')).toBe('3');
  });

  test('is rolled back if a read-only script is stopped, and a retry gets the same error', () => {
    const id = leader.open();
    const loop = call('EVAL_RO', 'while true do end', '0');
    const run = (): Reply => leader.transaction(session(id, 1), call('INCR', 'n'), loop, loop);
    const error = run();
    expect(String(error)).toMatch(/was stopped.*; not applied/);
    expect([run(), leader.repeated, leader.run(null, 'GET', 'n')]).toEqual([error, true, null]);
    expect(leader.follower().digest()).toBe(leader.store.digest());
  });

  test('gets the same random numbers in its reads on every node, regardless of other reads there', () => {
    const draw = (reads: number): Reply => {
      const { store } = new Leader();
      const recorder = new Recorder();
      const random: Call = {
        command: {
          ...call('GET', 'a').command,
          run: (context, _args, reply) => reply.double(context.random()),
        },
        args: ['GET', 'a'],
      };
      for (; reads > 0; reads--) store.read(call('GET', 'a').command, ['GET', 'a'], new Recorder(), 1);
      store.beginEntry(1, 1);
      store.executeOnce(key('k'), true, recorder, (reply) =>
        store.executeTransaction([random, random], [], reply),
      );
      return recorder.replies[0]!;
    };
    const [one, other] = draw(0) as number[];
    expect(one).not.toBe(other);
    expect(draw(3)).toEqual([one, other]);
  });

  test('returns APPLIED to a retry if it reads keys that are not among its arguments', () => {
    const id = leader.open();
    const calls = [call('RANDOMKEY'), call('INCR', 'a')];
    leader.transaction(session(id, 1), ...calls);
    const next = leader.next(leader.follower());
    expect(next.store.digest()).toBe(leader.store.digest());
    expect(code(next.transaction(session(id, 1), ...calls))).toBe('APPLIED');
    expect(next.run(null, 'GET', 'a')).toBe('1');
  });
});

describe('an idempotency key', () => {
  test('returns the first reply to a retry, and is rejected for a different command', () => {
    expect(leader.run(key('k', 'one'), 'INCR', 'n')).toBe(1);
    expect(leader.run(key('k', 'one'), 'INCR', 'n')).toBe(1);
    expect(leader.repeated).toBe(true);
    expect(code(leader.run(key('k', 'other'), 'INCR', 'm'))).toBe('KEYREUSED');
    expect(leader.run(key('l', 'one'), 'INCR', 'n')).toBe(2);
  });
});

describe('size limits', () => {
  test('the least recently used session is evicted, identically on every node', () => {
    const ids = Array.from({ length: SESSIONS_MAX }, () => leader.open());
    leader.run(session(ids[0]!, 1), 'INCR', 'n');
    const extra = leader.open();
    expect(code(leader.run(session(ids[1]!, 1), 'INCR', 'n'))).toBe('NOSESSION');
    for (const id of [ids[2]!, extra]) expect(leader.run(session(id, 1), 'SET', 'x', '1')).toBe('OK');
    expect(leader.run(session(ids[0]!, 1), 'INCR', 'n')).toBe(1);
    expect(leader.follower().digest()).toBe(leader.store.digest());
    const copy = restored(snapshotOf(leader.store, 64 * 1024));
    expect(copy.digest()).toBe(leader.store.digest());
    // The order of use was restored as well: both stores evict the same session next.
    const next = leader.next(copy);
    next.open();
    leader.open();
    expect(copy.digest()).toBe(leader.store.digest());
  });

  test('the bytes of all sessions together are bounded', () => {
    const table = new ExactlyOnceTable();
    const reply = 'r'.repeat(KEPT_REPLY_BYTES_MAX);
    for (let id = 1; id <= 200; id += 1) {
      table.open(id, null);
      for (let sequence = 1; sequence <= 128; sequence += 1) table.record(session(id, sequence), reply);
    }
    // 64 MiB hold 126 sessions with 128 replies of 4 KiB each, overhead included.
    expect(table.sessions).toBe(126);
    expect(table.facts(74, null)).toBeNull();
    expect(table.facts(75, null)).toEqual({ next: 129, oldest: 1 });
  });

  test('the least recently used idempotency key is evicted', () => {
    const table = new ExactlyOnceTable();
    for (let at = 0; at <= KEYS_KEPT; at += 1) table.record(key(`k${at}`), 'r');
    expect(table.keys).toBe(KEYS_KEPT);
    expect(table.check(key('k0'), { format: FORMAT_MAX, now: 1 })).toEqual({ kind: 'run' });
    expect(table.check(key('k1'), { format: FORMAT_MAX, now: 1 })).toEqual({ kind: 'repeat', reply: 'r' });
  });
});

describe('the horizon', () => {
  const NOW = 1_000_000;
  const increment = (at: Leader, name: string, since?: number): Reply =>
    at.run({ kind: 'key', key: name, fingerprint: 'f', since }, 'INCR', name);
  const evictAll = (at: Leader): void => {
    at.store.once.keysKept = { count: 1, bytes: 0 };
    increment(at, 'other');
  };

  test.for([-1000, 1, SINCE_AHEAD_MS_MAX])(
    'rejects the retry of an evicted key whose time is off by %i ms',
    (ms) => {
      expect(increment(leader, 'a', NOW + ms)).toBe(1);
      expect(leader.follower().digest()).toBe(leader.store.digest());
      // The first snapshot has to keep the key's time, and the second the horizon.
      const second = leader.next(restored(snapshotOf(leader.store)));
      evictAll(second);
      const third = leader.next(restored(snapshotOf(second.store)));
      const reply = increment(third, 'a', NOW + ms);
      expect([code(reply), third.run(null, 'GET', 'a')]).toEqual(['HORIZON', '1']);
      expect(increment(third, 'b', proposedSince((reply as Error).message))).toBe(1);
      expect(increment(third, 'a')).toBe(2);
    },
  );

  test('cannot be moved far into the future', () => {
    expect(code(increment(leader, 'a', 2 * NOW))).toBe('HORIZON');
    expect(increment(leader, 'a', NOW)).toBe(1);
  });

  test('starts when the upgrade is finalized, and covers the keys that were evicted before', () => {
    const old = new Leader(9);
    expect([increment(old, 'a', NOW), increment(old, 'b', 2 * NOW)]).toEqual([1, 1]);
    evictAll(old);
    expect(old.store.once.horizon).toBe(0);
    const next = old.next(old.store);
    expect(code(increment(next, 'a', NOW))).toBe('HORIZON');
    expect(increment(next, 'other', NOW)).toBe(1);
  });

  test.for([
    [4, 53_773],
    [KEPT_REPLY_BYTES_MAX, KEYS_KEPT],
  ] as const)('with replies of %i bytes is %i writes behind', ([bytes, kept]) => {
    const [table, reply] = [new ExactlyOnceTable(), 'r'.repeat(bytes)];
    for (let time = 1; time <= kept + 10; time++)
      table.record(key(String(time).padStart(36), 'f'.repeat(16)), reply, time);
    expect([table.keys, table.horizon]).toEqual([kept, 10]);
  });
});

test('the digest covers the stored idempotent writes and their LRU order', () => {
  const digests = [
    [],
    [session(1, 1)],
    [session(1, 1), session(2, 1)],
    [session(2, 1), session(1, 1)],
    [session(1, 1), session(1, 2)],
    [key('k')],
    [key('k', 'other')],
    [key('l')],
  ].map((names) => {
    const { store } = new Leader();
    store.beginEntry(1, 1);
    for (let count = 2; count > 0; count--)
      store.execute(dataCommandOf(['KVORUM.SESSION', 'OPEN'])!, ['KVORUM.SESSION', 'OPEN'], new Recorder());
    for (const name of names) store.executeOnce(name, true, new Recorder(), (reply) => reply.ok());
    return store.digest();
  });
  expect(new Set(digests).size).toBe(digests.length);
});

test('a snapshot shows the sessions as of its start, regardless of later writes', () => {
  const id = leader.open();
  leader.run(session(id, 1), 'INCR', 'n');
  const digest = leader.store.digest();
  const encoder = leader.store.startSnapshot();
  leader.run(session(id, 2), 'INCR', 'n');
  leader.open();
  leader.run(key('k'), 'INCR', 'n');
  const blocks: Uint8Array[] = [];
  for (let block = encoder.next(64); block !== null; block = encoder.next(64)) blocks.push(block);
  expect(restored(blocks).digest()).toBe(digest);
});

test('with arbitrary retries and reordering, each sequence number runs at most once and the nodes agree', async () => {
  const sending = fc.record({
    session: fc.integer({ min: 1, max: 3 }),
    sequence: fc.integer({ min: 1, max: 12 }),
  });
  await fc.assert(
    fc.property(fc.array(sending, { maxLength: 80 }), (sendings) => {
      const one = new Leader();
      const ids = [one.open(), one.open(), one.open()];
      const first = new Map<string, Reply>();
      for (const { session: at, sequence } of sendings) {
        const reply = one.run(session(ids[at - 1]!, sequence), 'INCR', `n${at}`);
        if (reply instanceof Error) continue;
        expect(reply).toBe(first.get(`${at} ${sequence}`) ?? sequence);
        first.set(`${at} ${sequence}`, reply);
      }
      const copy = restored(snapshotOf(one.store));
      expect(one.follower().digest()).toBe(one.store.digest());
      expect(copy.digest()).toBe(one.store.digest());
    }),
    { numRuns: 100 },
  );
});

test('inconsistent or duplicate session records in a snapshot are rejected', () => {
  const table = new ExactlyOnceTable();
  const twoRepliesOfOneWrite = Buffer.from([7, 1, 2, 1, 0x61, 1, 0x61]);
  const restoreSession = (bytes: Uint8Array): void => table.restore(new ByteReader(bytes), 2);
  expect(() => restoreSession(twoRepliesOfOneWrite)).toThrow(/2 replies for 1 writes/);
  const fine = Buffer.from([7, 1, 1, 1, 0x61]);
  restoreSession(fine);
  expect(() => restoreSession(fine)).toThrow(/duplicate session/);
});
