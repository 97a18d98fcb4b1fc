import { type MockInstance, vi, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { asIndex, asTerm, type Entry, EntryType, type Rejection } from '../../raft/types.ts';
import { decodeBatch } from '../../store/encoding/batch.ts';
import { FORMAT_MAX, FORMAT_WRITTEN_MIN } from '../../store/entry-format.ts';
import { loggedCommand } from '../../store/encoding/logged.ts';
import { StateMachine } from '../../store/state-machine.ts';
import { dataCommands } from '../../store/table.ts';
import { Activity } from '../activity/activity.ts';
import { PENDING_BYTES_MAX } from './admission.ts';
import { BATCH_BYTES_MAX } from './batching/batch.ts';
import { BlockedClients } from './blocking/blocked-clients.ts';
import { type Clock, systemClock } from '../clock.ts';
import { LEADER_WAIT_MS } from './engine.ts';
import type { Client, CommandRequest, Request } from './request.ts';
import { Requests } from './requests.ts';
import { StoreEvents } from './store-events.ts';
import { ManualClock } from '../testing/clock.ts';
import { applyEntry, RecordingClient, requestOf } from '../testing/requests.ts';
import { HeldPushes } from './blocking/held-pushes.ts';

let store: StateMachine;
let wall: number;
let steady: number;
/**
 * By how many ms each reading advances the monotonic clock: more than any batch waits for further requests.
 */
let pace: number;
let leading: boolean;
let hasPeers: boolean;
/** The core's reason to reject a proposal; `null`: it accepts. */
let rejection: Rejection | null;
let diskBusy: boolean;
let proposals: { id: number; payload: Uint8Array }[];
let reads: number[];
let requests: Requests;
let blocked: BlockedClients;
/** Functions to be called later, and soon. */
let alarms: (() => void)[];
let soon: (() => void)[];
/** Holds the timers of the engine. */
let timers: ManualClock;
/** The callbacks for the end of the socket read that is being handled, if any. */
let readTasks: (() => void)[] | null;
let client: RecordingClient;
let index: number;
/** The format that all members read. */
let entryFormat: number;
/** All committed entries. */
let log: Uint8Array[];
/** Data capacity of the smallest node in bytes, and the reserve that its heap has beyond that. */
let room: { bytes: number; reserve: number; isUndersized?: boolean };

beforeEach(() => {
  store = new StateMachine();
  wall = 1_000_000;
  steady = 0;
  pace = 5;
  leading = true;
  hasPeers = false;
  rejection = null;
  diskBusy = false;
  readTasks = null;
  proposals = [];
  reads = [];
  index = 0;
  entryFormat = FORMAT_MAX;
  log = [];
  room = { bytes: Infinity, reserve: 0 };
  client = new RecordingClient();
  const proposer = {
    time: () => wall,
    isLeading: () => leading,
    asksForReads: () => hasPeers,
    hasAppliedEarlierTerms: () => true,
    isDiskBusy: () => diskBusy,
    isDiskFull: () => false,
    propose: (id: number, payload: Uint8Array) => {
      proposals.push({ id, payload });
      const reason = leading ? rejection : 'notLeader';
      if (reason !== null) proposals.pop();
      if (reason === null) requests.proposed(id, index + proposals.length, 1);
      else requests.rejected(id, reason);
    },
    read: (id: number) => reads.push(id),
    entryFormat: () => entryFormat,
  };
  const engineClock = (timers = new ManualClock());
  const clock: Clock = {
    ...systemClock,
    monotonic: () => (steady += pace),
    wall: () => wall,
    after: (ms, callback) => engineClock.after(ms, callback),
    soon: (callback) => engineClock.soon(callback),
    afterRead: (callback) => readTasks?.push(callback) !== undefined,
  };
  [alarms, soon] = [[], []];
  blocked = new BlockedClients({
    store,
    clock: {
      ...clock,
      after: (_ms, callback) => {
        alarms.push(callback);
        return () => undefined;
      },
      soon: (callback) => soon.push(callback),
    },
    events: new StoreEvents(store),
  });
  const heap = {
    limit: () => room.bytes,
    outOfPages: false,
    offHeap: 0,
    deletedOffHeap: () => 0,
    get reserve() {
      return room.reserve;
    },
  };
  const smallest = (): string[] => ['n2', 'n3'];
  requests = new Requests({
    store,
    clock,
    proposer,
    blocked,
    activity: new Activity(clock),
    heap,
    smallest,
    isLimitUndersized: () => room.isUndersized === true,
  });
});

function command(line: string | readonly string[], from: Client = client): CommandRequest {
  return requestOf(line, from);
}

/** Submits commands of the default client to the log lane. */
function send(...lines: string[]): void {
  for (const line of lines) requests.submit('log', command(line));
}

/** Returns the store of a node that has applied the committed entries. */
function follower(): StateMachine {
  const other = new StateMachine();
  log.forEach((payload, at) => other.applyBatch(at + 1, payload));
  return other;
}

/** Commits the proposals. */
function commit(): void {
  for (const { payload } of proposals.splice(0)) {
    index += 1;
    log.push(payload);
    requests.apply({
      index: asIndex(index),
      term: asTerm(1),
      type: EntryType.batch,
      payload,
    } satisfies Entry);
  }
}

function confirmReads(): void {
  requests.readsReady(reads.splice(0));
}

test.each(['confirmed', 'failed'])(
  'reads that arrive during a %s ReadIndex round share the next round',
  (outcome) => {
    hasPeers = true;
    const ids = [];
    for (const key of ['a', 'b', 'c']) {
      requests.submit('read', command(`GET ${key}`));
      timers.turn();
      ids.push(...reads.splice(0));
    }
    expect(ids).toHaveLength(1);
    if (outcome === 'confirmed') requests.readsReady(ids);
    else requests.readsFailed(ids, 'busy');
    expect(client.completed).toBe(1);
    timers.turn();
    confirmReads();
    expect(client.completed).toBe(3);
  },
);

describe('requests that go through the log', () => {
  test('requests of one event-loop turn share an entry and get their replies in order when it is applied', () => {
    send('SET a 1', 'GET a', 'INCR a', 'GET a');
    requests.flush();
    expect(proposals).toHaveLength(1);
    expect(client.replies).toEqual([]);
    commit();
    expect(client.replies).toEqual(['OK', '1', ':2', '2']);
    expect(client.completed).toBe(4);
  });

  test('requests after an ACL change are checked and proposed only once that change is applied', () => {
    const permissions = new RecordingClient();
    Object.assign(permissions.identity, {
      permitted: (request: Request): Request =>
        store.meta.get('users', 'ann') === undefined
          ? request
          : { kind: 'text', client: permissions, write: (reply) => reply.error('NOPERM') },
    });
    requests.submit('log', command('SET a 1', permissions));
    send('ACL SETUSER ann on');
    requests.submit('log', command('GETDEL a', permissions));
    send('SET a 2');
    requests.flush();
    expect(proposals).toHaveLength(1);
    commit();
    // The first flush waits for the clients that got the latest replies.
    requests.flush();
    requests.flush();
    commit();
    expect(permissions.replies).toEqual(['OK', '-NOPERM']);
    expect(store.peek('a')).toBe('2');
    expect(requests.pendingBytes).toBe(0);
  });

  test('replaying the entries on another node produces the same state', () => {
    send('SET a 1', 'GET a', 'INCR a', 'SET b 2 PX 50', 'DEL nothing');
    requests.flush();
    const other = new StateMachine();
    other.applyBatch(1, proposals[0]!.payload);
    commit();
    expect(other.digest()).toBe(store.digest());
  });

  test('collects requests into the next batch while the disk is busy', () => {
    diskBusy = true;
    send('SET a 1');
    requests.flush();
    send('SET a 2');
    requests.flush();
    expect(proposals).toEqual([]);
    diskBusy = false;
    requests.flush();
    expect(proposals).toHaveLength(1);
  });

  test('a batch waits for new requests only from the clients of the entry in flight', () => {
    pace = 0;
    const others = [new RecordingClient(), new RecordingClient()];
    send('SET a 1', 'SET a 2');
    requests.flush();
    requests.submit('log', command('SET b 1', others[0]));
    requests.flush();
    expect(proposals).toHaveLength(1);
    commit();
    requests.flush();
    expect(proposals).toEqual([]);
    send('SET a 3', 'SET a 4');
    requests.flush();
    expect(proposals).toHaveLength(1);
    commit();
    requests.submit('log', command('SET b 2', others[1]));
    requests.flush();
    // The turn in which replies are written.
    requests.flush();
    expect(proposals).toEqual([]);
    steady += 1;
    requests.flush();
    expect(proposals).toHaveLength(1);
  });

  describe('a request that joins the queue of a lock behind a waiter', () => {
    const waits = { again: false, mayLinger: true, starts: () => true };
    let leases: string[];
    const join = (mayLinger = true): void => {
      const request = command(`KVORUM.LOCK l ${leases[2]} QUEUE WAIT 0`, new RecordingClient());
      requests.submit('log', { ...request, waits: { ...waits, mayLinger } });
      requests.flush();
    };
    const write = (line: string): void => {
      send(line);
      requests.flush();
      commit();
    };

    beforeEach(() => {
      write('SET raises the-version');
      for (let count = 0; count < 3; count++) write('KVORUM.LEASE GRANT 100000');
      leases = client.replies.slice(1).map((reply) => reply.replace(':', ''));
      for (const lease of leases.slice(0, 2)) write(`KVORUM.LOCK l ${lease} QUEUE`);
      pace = 0;
    });

    test('shares the entry of the next release, which does not wait for the next such request', () => {
      join();
      steady += 1;
      requests.flush();
      expect(proposals).toEqual([]);
      send(`KVORUM.UNLOCK l ${leases[0]}`);
      requests.flush();
      expect(proposals).toHaveLength(1);
      commit();
      send(`KVORUM.UNLOCK l ${leases[1]}`);
      requests.flush();
      expect(proposals).toHaveLength(1);
    });

    test('gets its own entry if no other request arrives', () => {
      join();
      steady += 2;
      timers.pass(2);
      expect(proposals).toHaveLength(1);
    });

    test('does not delay an entry that advances the time', () => {
      join();
      requests.advanceTime();
      timers.pass(0);
      expect(proposals).toHaveLength(1);
    });

    test('is not delayed if it was forwarded', () => {
      join(false);
      expect(proposals).toHaveLength(1);
    });
  });

  test('only the sole client of the previous entry does not wait for the end of the turn', () => {
    send('SET a 1');
    requests.flush();
    commit();
    timers.turn();
    readTasks = [];
    send('SET a 2');
    send('SET a 3');
    expect(readTasks).toHaveLength(1);
    readTasks.pop()!();
    expect(proposals).toHaveLength(1);
    commit();
    requests.submit('log', command('SET b 1', new RecordingClient()));
    timers.turn();
    commit();
    send('SET a 4');
    expect(readTasks).toEqual([]);
  });

  test('an entry that takes long to commit does not hold up the next', () => {
    pace = 0;
    send('SET a 1');
    requests.flush();
    requests.submit('log', command('SET b 1', new RecordingClient()));
    requests.flush();
    expect(proposals).toHaveLength(1);
    steady += 3;
    timers.pass(3);
    expect(proposals).toHaveLength(2);
  });

  test('a stop after the proposal makes the outcome of writes unknown, and serves no reads', () => {
    send('SET a 1', 'GET a');
    requests.flush();
    leading = false;
    requests.stop();
    expect(client.replies).toEqual(['-UNKNOWN', 'refused']);
    expect(requests.pendingBytes).toBe(0);
  });

  test('a deposed leader replies when its entry is committed, and redirects other clients immediately', () => {
    const other = new RecordingClient();
    send('INCR a', 'GET a');
    requests.flush();
    send('INCR a');
    requests.submit('log', requestOf('INCR b', other));
    leading = false;
    requests.leadershipLost();
    expect([client.replies, other.replies]).toEqual([[], ['refused']]);
    commit();
    expect(client.replies).toEqual([':1', '1', 'refused']);
    expect(requests.pendingBytes).toBe(0);
  });

  test.each([
    ['an earlier entry of its own term', 1, 1, []],
    ['an earlier entry of a later term', 1, 2, ['refused']],
    ['another entry at its index', 2, 2, ['refused']],
    ['an entry after a snapshot', 3, 2, ['-UNKNOWN']],
  ])('a deposed leader with an entry at index 2 applies %s', (_, at, term, replies) => {
    index = 1;
    send('INCR a');
    requests.flush();
    leading = false;
    requests.leadershipLost();
    const payload = new Uint8Array(0);
    requests.rejectReplaced({ index: asIndex(at), term: asTerm(term), type: EntryType.noop, payload });
    expect(client.replies).toEqual(replies);
  });

  test('a deposed leader gives up when it has had no leader for the usual wait', () => {
    send('INCR a');
    requests.flush();
    leading = false;
    requests.leadershipLost();
    steady += LEADER_WAIT_MS;
    requests.abandonOverdue(() => 0);
    expect(client.replies).toEqual([]);
    requests.abandonOverdue(() => LEADER_WAIT_MS);
    expect(client.replies).toEqual(['-UNKNOWN']);
  });

  test('an entry whose outcome was reported as unknown is still applied when it is committed', () => {
    send('SET a 1');
    requests.flush();
    requests.stop();
    commit();
    expect(client.replies).toEqual(['-UNKNOWN']);
    expect(store.size).toBe(1);
  });

  test('a request that was never proposed is redirected instead of reported as unknown', () => {
    leading = false;
    send('SET a 1');
    requests.flush();
    expect(client.replies).toEqual(['refused']);
  });

  test('a rejected write gets its reply after the earlier writes that are still pending', () => {
    send('SET a 1');
    requests.flush();
    rejection = 'transferring';
    send('SET a 2');
    requests.flush();
    rejection = null;
    send('INCR a');
    requests.flush();
    expect(client.replies).toEqual([]);
    commit();
    expect(client.replies).toEqual(['OK', 'refused', ':2']);
    expect(requests.pendingBytes).toBe(0);
  });

  test('a rejected write gets its reply after an earlier write with an unknown outcome', () => {
    send('SET a 1');
    requests.flush();
    rejection = 'busy';
    send('SET a 2');
    requests.flush();
    leading = false;
    requests.stop();
    expect(client.replies).toEqual(['-UNKNOWN', '-BUSY']);
    expect(requests.pendingBytes).toBe(0);
  });

  test('rejects requests beyond the limit on pending bytes, keeping the reply order', () => {
    const big = 'x'.repeat(PENDING_BYTES_MAX / 2);
    for (let count = 0; count < 3; count += 1) requests.submit('log', command(`SET a ${big}`));
    send('GET nothing');
    requests.flush();
    commit();
    expect(client.replies).toEqual(['OK', '-BUSY', '-BUSY', 'nil']);
    expect(requests.pendingBytes).toBe(0);
  });
});

describe('reads that bypass the log', () => {
  test('reads of one event-loop turn share a ReadIndex round', () => {
    requests.submit('read', command('GET a'));
    requests.submit('read', command('GET b'));
    requests.flush();
    expect(reads).toHaveLength(1);
    expect(client.replies).toEqual([]);
    confirmReads();
    expect(client.replies).toEqual(['nil', 'nil']);
  });

  test('redirects reads when their ReadIndex round fails', () => {
    requests.submit('read', command('GET a'));
    requests.flush();
    requests.readsFailed(reads.splice(0), 'notLeader');
    expect(client.replies).toEqual(['refused']);
  });

  test('keeps the reply order when a later read fails first', () => {
    requests.submit('read', command('PTTL a'));
    requests.flush();
    requests.submit('read', command('GET a'));
    requests.flush();
    const [first, second] = reads.splice(0);
    requests.readsFailed([second!], 'notLeader');
    expect(client.replies).toEqual([]);
    requests.readsReady([first!]);
    expect(client.replies).toEqual([':-2', 'refused']);
  });

  test('checks a read against the permissions in effect when it runs', () => {
    const reader = new RecordingClient();
    let allowed = true;
    Object.assign(reader.identity, {
      permitted: (request: Request): Request =>
        allowed ? request : { kind: 'text', client: reader, write: (reply) => reply.error('NOPERM') },
    });
    requests.submit('read', command('GET a', reader));
    requests.flush();
    allowed = false;
    confirmReads();
    expect(reader.replies).toEqual(['-NOPERM']);
  });

  test('WATCH records the version of a key, and EXEC detects a later change', () => {
    requests.submit('read', { kind: 'watch', client, keys: ['a'] });
    requests.flush();
    confirmReads();
    requests.submit('log', command('SET a 1', new RecordingClient()));
    const calls = [{ command: dataCommands.get('set')!, args: ['SET', 'a', '2'] }];
    requests.submit('log', { kind: 'transaction', client, calls, watches: client.watches, once: null });
    requests.flush();
    commit();
    expect(client.replies).toEqual(['OK', 'nil array']);
  });
});

test('a new leader ignores the clock readings it took as a follower', () => {
  pace = 0.001;
  leading = false;
  wall += 3_600_000;
  requests.expire();
  expect(requests.now()).toBe(wall);
  wall -= 3_600_000;
  leading = true;
  expect(requests.now()).toBe(wall);
});

describe('expiry', () => {
  beforeEach(() => {
    // Advance the monotonic clock so slowly that neither clock moves noticeably until the test changes
    // `wall`.
    pace = 0.001;
    requests.submit('log', command('SET a 1 PX 10', new RecordingClient()));
    requests.submit('log', command('SET b 1', new RecordingClient()));
    requests.flush();
    commit();
    wall += 11;
  });

  test('a read of an expired key waits until the expiry is in the log', () => {
    requests.submit('read', command('GET a'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual([]);
    requests.flush();
    expect(proposals).toHaveLength(1);
    commit();
    expect(client.replies).toEqual(['nil']);
    expect(store.size).toBe(1);
  });

  test('later reads queue behind a read that waits for an expiry, but earlier reads of other keys do not wait', () => {
    requests.submit('read', command('GET b'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual(['1']);
    requests.submit('read', command('GET a'));
    requests.flush();
    requests.submit('read', command('GET b'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual(['1']);
    requests.flush();
    commit();
    expect(client.replies).toEqual(['1', 'nil', '1']);
  });

  test('once seen as gone, a key stays gone although the clock steps back', () => {
    requests.submit('read', command('GET a'));
    requests.flush();
    confirmReads();
    requests.flush();
    commit();
    wall -= 1000;
    requests.submit('read', command('GET a'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual(['nil', 'nil']);
  });

  test('a follower reads a key whose expiry is not in the log yet as of just before its expiry time', () => {
    requests.submit('read', command('PTTL a'));
    requests.flush();
    requests.submit('read', command('GET b'));
    requests.flush();
    leading = false;
    confirmReads();
    expect(client.replies).toEqual([':1', '1']);
  });

  test('a read-only EXEC waits when a watched key has expired', () => {
    const calls = [{ command: dataCommands.get('get')!, args: ['GET', 'b'] }];
    const watches = [{ key: 'a', version: store.version('a') }];
    requests.submit('read', { kind: 'transaction', client, calls, watches, once: null });
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual([]);
    requests.flush();
    commit();
    expect(client.replies).toEqual(['nil array']);
  });

  test('SORT treats a key that a pattern names as expired only once its expiry is in the log', () => {
    wall -= 11;
    requests.submit('log', command('RPUSH list c', new RecordingClient()));
    requests.submit('log', command('SET c 1 PX 100', new RecordingClient()));
    requests.flush();
    commit();
    wall += 200;
    requests.submit('read', command('SORT_RO list BY nosort GET *'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual(['*1', '1']);
  });

  test('a command that reads all keys treats a key as expired only once its expiry is in the log', () => {
    requests.submit('read', command('KEYS *'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual(['*2', 'b', 'a']);
  });

  test('long keys that expire together are removed in several entries', () => {
    const long = 'x'.repeat(700_000);
    for (const name of ['c', 'd', 'e']) requests.submit('log', command(`SET ${name}${long} 1 PX 5`));
    requests.flush();
    commit();
    wall += 5;
    for (const left of [3, 2, 1]) {
      requests.expire();
      requests.flush();
      expect(proposals[0]!.payload.length).toBeLessThan(1_500_000);
      commit();
      expect(store.size).toBe(left);
    }
  });

  test('the leader removes expired keys even without traffic', () => {
    requests.expire();
    requests.flush();
    commit();
    expect(store.size).toBe(1);
    requests.expire();
    requests.flush();
    expect(proposals).toEqual([]);
  });

  test('a hash field also expires only through the log, and is removed by the leader', () => {
    requests.submit('log', command('HSET hash a 1 b 2', new RecordingClient()));
    requests.submit('log', command('HPEXPIRE hash 10 FIELDS 1 a', new RecordingClient()));
    requests.submit('log', command('HPEXPIRE hash 20 FIELDS 1 b', new RecordingClient()));
    requests.flush();
    commit();
    wall += 11;
    requests.submit('read', command('HLEN hash'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual([]);
    requests.flush();
    commit();
    expect(client.replies).toEqual([':1']);
    expect(store.hasDue(wall)).toBe(false);
    // On a follower the field is there for as long as the log has it.
    wall += 11;
    leading = false;
    requests.submit('read', command('HPTTL hash FIELDS 1 b'));
    requests.flush();
    confirmReads();
    expect(client.replies.slice(1)).toEqual(['*1', ':1']);
  });

  test('a read waits for the expiries that were due when it started waiting, but not for later ones', () => {
    const fields = Array.from({ length: 100 }, (_, at) => `f${at}`);
    requests.submit(
      'log',
      command(`HSET hash ${fields.map((field) => `${field} x`).join(' ')}`, new RecordingClient()),
    );
    for (const [at, field] of fields.entries())
      requests.submit('log', command(`HPEXPIRE hash ${10 + at} FIELDS 1 ${field}`, new RecordingClient()));
    requests.flush();
    commit();
    // From now on one field expires every ms, and an entry takes two.
    wall += 10;
    requests.submit('read', command('HLEN hash'));
    requests.flush();
    confirmReads();
    expect(client.replies).toEqual([]);
    wall += 2;
    requests.flush();
    wall += 2;
    commit();
    expect(client.replies, 'as the log has it').toEqual([':97']);
  });

  test('losing leadership completes reads that wait for an expiry', () => {
    requests.submit('read', command('GET a'));
    requests.flush();
    confirmReads();
    leading = false;
    requests.leadershipLost();
    expect(client.replies).toEqual(['1']);
  });
});

describe('blocked clients', () => {
  /** Otherwise every client is served in a later entry, as after a push that the leader could not foresee. */
  let isServedInEntry: boolean;
  let forecast: MockInstance;
  beforeEach(() => {
    isServedInEntry = false;
    forecast = vi.spyOn(HeldPushes.prototype, 'consumersFor').mockReturnValue([]);
    return () => forecast.mockRestore();
  });

  /** Submits a blocking command without a timeout. */
  function waits(line: string): RecordingClient {
    const from = new RecordingClient();
    const request = from.blocking(line, blocked, (again) => requests.submit('log', again));
    requests.submit(
      'log',
      isServedInEntry ? { ...request, waits: { ...request.waits, inEntry: [] } } : request,
    );
    return from;
  }

  /** The second flush no longer waits for other clients. */
  function flush(): void {
    requests.flush();
    requests.flush();
  }

  /** Commits the next entries, or confirms the round that replaces them. */
  function propose(): void {
    flush();
    requests.flush();
    commit();
    if (reads.length === 0) return;
    requests.readsReady(reads.splice(0));
    timers.turn();
  }

  /** Returns the operations of the newest proposal as readable strings. */
  function proposed(): string[] {
    return decodeBatch(proposals.at(-1)!.payload).operations.map((operation) =>
      operation.kind === 'command' ? operation.args.join(' ') : operation.kind,
    );
  }

  describe('served within the log entry of a push', () => {
    beforeEach(() => {
      isServedInEntry = true;
      forecast.mockRestore();
      onTestFinished(() => {
        expect(follower().digest()).toBe(store.digest());
        expect(requests.pendingBytes).toBe(0);
      });
    });

    test('are served right after the push, including those that arrived in the same batch', () => {
      const old = waits('BLPOP k 0');
      propose();
      const [young, left] = [waits('BLPOP other k 0'), waits('BLPOP k 0')];
      send('RPUSH k a b', 'LLEN k');
      propose();
      expect([old, young, left, client].map(({ replies }) => replies.join(' '))).toEqual([
        '*2 k a',
        '*2 k b',
        '',
        ':2 :0',
      ]);
      expect([old, young, left].map(({ completed }) => completed)).toEqual([1, 1, 0]);
      expect(blocked.size).toBe(1);
    });

    test('are included only as needed when a thousand are blocked, and need no second entry', () => {
      send('XGROUP CREATE s g $ MKSTREAM');
      const [first] = Array.from({ length: 1000 }, () => waits('XREADGROUP GROUP g c BLOCK 0 STREAMS s >'));
      while (blocked.size < 1000) propose();
      send('XADD s 1-1 f v');
      flush();
      expect(proposed().length).toBeLessThan(10);
      commit();
      flush();
      expect(first!.replies).toContain('1-1');
      expect(proposals).toEqual([]);
    });

    test('are logged with a script only as far as it has added elements before, but are all served', () => {
      const push = (elements: string): void =>
        send(`EVAL redis.call('RPUSH',KEYS[1],unpack(ARGV)) 1 k ${elements}`);
      for (let count = 0; count < 50; count++) waits('BLPOP k 0');
      propose();
      push('a b');
      propose();
      push('c d e f g');
      flush();
      expect(proposed().filter((line) => /^wait|BLPOP/.test(line))).toHaveLength(2);
      commit();
      propose();
      expect(blocked.size).toBe(43);
    });

    test('delay the next push to their key, but no other write', () => {
      const all = [waits('BLPOP k 0'), waits('BLPOP k 0')];
      propose();
      for (const lines of [['RPUSH k a'], ['RPUSH other a'], ['RPUSH k b', 'LPOP k']]) {
        send(...lines);
        flush();
      }
      expect(proposals).toHaveLength(2);
      commit();
      propose();
      expect([...all, client].map(({ replies }) => replies.at(-1))).toEqual(['a', 'b', 'nil']);
    });

    test('get an element that a script added in an earlier entry', () => {
      const from = waits('BLPOP k 0');
      propose();
      for (const line of ["EVAL return(redis.call('RPUSH','k','a')) 0", 'LMOVE none k LEFT LEFT']) {
        send(line);
        flush();
      }
      expect(proposals).toHaveLength(2);
      commit();
      propose();
      expect(from.replies).toEqual(['*2', 'k', 'a']);
    });

    test('time out only after the entry is applied, unless it serves them', () => {
      const all = [waits('BLPOP k 1'), waits('BLPOP k 1')];
      propose();
      send('RPUSH k a');
      flush();
      for (const alarm of alarms.splice(0)) alarm();
      commit();
      expect(all.map(({ replies }) => replies)).toEqual([['*2', 'k', 'a'], ['nil array']]);
    });

    test('stay blocked if the entry is rejected, and get an unknown outcome at a stop', () => {
      const from = waits('BLPOP k 0');
      propose();
      for (const reason of ['diskFull', null] as const) {
        rejection = reason;
        send('RPUSH k a');
        flush();
        expect(from.replies).toEqual([]);
      }
      leading = false;
      requests.stop();
      expect(from.replies).toEqual(['-UNKNOWN']);
    });
  });

  test('are retried before the queued requests, in the same entry', () => {
    const [first, second] = [waits('BLPOP k 0'), waits('BLPOP k 0')];
    propose();
    expect(first.completed).toBe(0);
    expect(requests.pendingBytes).toBe(0);
    send('RPUSH k a b');
    flush();
    // These requests arrive while the pushes are in flight.
    send('LPOP k');
    const late = waits('BLPOP k 0');
    commit();
    flush();
    expect(proposed()).toEqual(['allowance', 'BLPOP k 0', 'BLPOP k 0', 'LPOP k', 'BLPOP k 0']);
    commit();
    expect([first.replies, second.replies, late.replies]).toEqual([['*2', 'k', 'a'], ['*2', 'k', 'b'], []]);
    expect(client.replies).toEqual([':2', 'nil']);
    expect(first.completed).toBe(1);
    expect(requests.pendingBytes).toBe(0);
    expect(blocked.size).toBe(1);
  });

  test('share entries when there are many, without exceeding the maximum entry size', () => {
    const key = 'k'.repeat(1024 * 1024);
    const all = Array.from({ length: 9 }, () => waits(`BLPOP ${key} 0`));
    for (let left = 9; left > 0; left--) propose();
    expect(blocked.size).toBe(9);
    requests.submit('log', command(`RPUSH ${key} 1 2 3 4 5 6 7 8 9`));
    propose();
    flush();
    expect(proposals).toHaveLength(3);
    for (const { payload } of proposals) expect(payload.length).toBeLessThan(BATCH_BYTES_MAX + 1000);
    for (let left = 9; left > 0; left--) propose();
    expect(all.map(({ replies }) => replies[2])).toEqual(['1', '2', '3', '4', '5', '6', '7', '8', '9']);
  });

  test('are not retried with a later write once they are no longer blocked', () => {
    const [first, second] = [waits('BLPOP k 0.5'), waits('BLPOP k 0')];
    propose();
    send('RPUSH k a');
    propose();
    alarms.shift()?.();
    expect(first.replies).toEqual(['nil array']);
    flush();
    expect(proposals).toEqual([]);
    expect(requests.pendingBytes).toBe(0);
    for (const callback of soon.splice(0)) callback();
    propose();
    expect(second.replies).toEqual(['*2', 'k', 'a']);
  });

  test.each(['diskFull', 'busy', 'transferring'] as const)('repeats a rejected retry (%s)', (reason) => {
    const from = waits('BLPOP k 0');
    propose();
    send('RPUSH k a');
    propose();
    rejection = reason;
    flush();
    expect(from.replies).toEqual([]);
    expect(requests.pendingBytes).toBe(0);
    rejection = null;
    alarms.shift()?.();
    propose();
    expect(from.replies).toEqual(['*2', 'k', 'a']);
  });

  test('a retry is exempt from the limit on pending bytes', () => {
    const from = waits('BLPOP k 0');
    propose();
    send('RPUSH k a');
    flush();
    diskBusy = true;
    for (let left = 65; left > 0; left--) requests.submit('log', command(`SET x ${'x'.repeat(1024 * 1024)}`));
    expect(client.replies).toEqual([]);
    commit();
    diskBusy = false;
    propose();
    expect(from.replies).toEqual(['*2', 'k', 'a']);
    while (requests.pendingBytes > 0) propose();
  });

  test('are unblocked when the leadership is lost while no entry is in flight', () => {
    const waiting = waits('BLPOP k 0');
    propose();
    flush();
    expect(blocked.size).toBe(1);
    leading = false;
    requests.leadershipLost();
    expect([waiting.replies, blocked.size]).toEqual([['-UNBLOCKED'], 0]);
  });

  test('at a stop, proposed retries have an unknown outcome and all other clients are unblocked', () => {
    const [away, called, waiting] = [waits('BLPOP k 0'), waits('BLPOP k 0'), waits('BLPOP k 0')];
    propose();
    send('RPUSH k a');
    propose();
    flush();
    // Another entry wakes the second client while the first one's retry is in flight.
    applyEntry(store, wall, 'RPUSH k b');
    blocked.applied();
    leading = false;
    requests.stop();
    expect([away.replies, called.replies, waiting.replies]).toEqual([
      ['-UNKNOWN'],
      ['-UNBLOCKED'],
      ['-UNBLOCKED'],
    ]);
    expect([away, called, waiting].map(({ completed }) => completed)).toEqual([1, 1, 1]);
    expect(requests.pendingBytes).toBe(0);
    expect(blocked.size).toBe(0);
  });

  test('entries with retries produce the same state on followers', () => {
    const follower = new StateMachine();
    const all = [waits('BLPOP k l 0'), waits('BLMOVE k l LEFT RIGHT 0'), waits('BLPOP l 0')];
    send('RPUSH k a b');
    for (let left = 6; left > 0; left--) {
      flush();
      for (const { payload } of proposals) follower.applyBatch(follower.appliedIndex + 1, payload);
      commit();
    }
    expect(all.map(({ replies }) => replies.at(-1))).toEqual(['a', 'b', 'b']);
    expect(follower.digest()).toBe(store.digest());
  });
});

describe('beyond maxmemory', () => {
  const run = (...lines: string[]): void => {
    send(...lines);
    // Each flush moves the clock on: the batch no longer waits for other clients.
    for (let turn = 0; turn < 3; turn++) requests.flush();
    commit();
  };
  /** Writes 100 keys of about a kilobyte, with room for 50. */
  const fill = (policy: string, deadline: (at: number) => string): void => {
    for (let at = 0; at < 100; at++) {
      wall += 1000;
      run(`SET key:${at} ${'x'.repeat(1000)} ${deadline(at)}`.trim());
    }
    send(`CONFIG SET maxmemory-policy ${policy} maxmemory ${store.bytes / 2}`);
    requests.flush();
    commit();
    client.replies.length = 0;
  };
  const alive = (from: number, to: number): number => {
    let count = 0;
    for (let at = from; at < to; at++) if (store.version(`key:${at}`) % 2 === 0) count++;
    return count;
  };

  test('with noeviction, rejects only the commands that need memory', () => {
    fill('noeviction', () => '');
    run('SET a 1', 'GET key:1', 'DEL key:1', 'APPEND key:2 x');
    expect(client.replies.slice(0, 1)).toEqual(['-OOM']);
    expect(client.replies.slice(2)).toEqual([':1', '-OOM']);
    expect(store.size).toBe(99);
  });

  test.each([
    ['allkeys-lru', () => ''],
    ['volatile-ttl', (at: number) => `EX ${10_000 + 100 * at}`],
    ['allkeys-random', () => ''],
    ['volatile-lru', (at: number) => (at % 2 === 0 ? 'EX 100000' : '')],
  ] as const)(
    'with %s, evicts keys until enough memory is free, identically on every node',
    (policy, deadline) => {
      fill(policy, deadline);
      for (let turn = 0; turn < 5; turn++) {
        requests.expire();
        requests.flush();
        commit();
      }
      expect(store.bytes).toBeLessThanOrEqual(Number(store.meta.get('settings', 'maxmemory')));
      expect(store.size).toBeGreaterThan(40);
      if (policy === 'allkeys-lru' || policy === 'volatile-ttl')
        expect(alive(0, 50)).toBeLessThan(alive(50, 100));
      if (policy === 'volatile-lru')
        for (let at = 1; at < 100; at += 2) expect(store.version(`key:${at}`) % 2).toBe(0);
      run('SET new value');
      expect(client.replies).toEqual(['OK']);
      expect(follower().digest()).toBe(store.digest());
    },
  );

  test('a stream of small keys with a TTL does not let other keys exceed maxmemory', () => {
    run('CONFIG SET maxmemory-policy volatile-lru maxmemory 10000');
    for (let at = 0; at < 50; at++) run(`SET large:${at} ${'x'.repeat(1000)}`, `SET small:${at} 1 EX 1000`);
    expect(store.bytes).toBeGreaterThan(10_000);
    expect(store.bytes).toBeLessThan(13_000);
  });

  test('a volatile policy spares keys that lose their TTL after they were chosen', () => {
    entryFormat = FORMAT_WRITTEN_MIN;
    fill('noeviction', () => 'EX 100000');
    const propose = (...lines: string[]): void => {
      send(...lines);
      for (let turn = 0; turn < 3; turn++) requests.flush();
    };
    propose('CONFIG SET maxmemory-policy volatile-lru');
    propose(...Array.from({ length: 100 }, (_, at) => `PERSIST key:${at}`));
    // Only the policy is applied, so all keys still have their TTL when the next batch chooses among them.
    const persisting = proposals.splice(1);
    commit();
    proposals.push(...persisting);
    propose('DEL other');
    expect(proposals).toHaveLength(2);
    commit();
    expect([store.size, follower().size]).toEqual([100, 100]);
  });

  test('rejects commands that need memory when the policy finds no key to evict', () => {
    fill('volatile-lru', () => '');
    run('SET a 1');
    expect(client.replies).toEqual(['-OOM']);
  });
});

describe('when the heap is full', () => {
  const run = (...all: Request[]): readonly string[] => {
    client.replies.length = 0;
    for (const request of all) requests.submit('log', request);
    // Each flush moves the clock on, so no batch waits for other clients. Some wait for the one before.
    for (let turn = 0; turn < 30; turn++) {
      timers.pass(100);
      requests.flush();
      commit();
    }
    return client.replies;
  };
  const script = (): Request => command(['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'counter']);
  const set = (...args: string[]): Request => command(['CONFIG', 'SET', ...args]);

  test('a script may use the reserve only after a write, and may delete when that is used up too', () => {
    const lua = (...lines: string[]): Request =>
      command([
        'EVAL',
        `${lines.map((line) => `redis.call('${line.replaceAll(' ', "','")}')`).join(' ')} return 1`,
        '0',
      ]);
    entryFormat = FORMAT_MAX;
    run(command('MSET a 1 b 1 c 1'), command('SET lock 1 EX 1000'));
    room = { bytes: 1, reserve: 10_000 };
    expect(run(lua('SET d 1'), lua('DEL a', 'SET d 1'))).toEqual(['-OOM', ':1']);
    room = { bytes: 1, reserve: 0 };
    const { scriptCount } = store;
    expect(run(lua('DEL b', 'SET e 1'), lua('EXPIRE b 100'), command('GET b'))).toEqual([
      '-OOM',
      '-OOM',
      '1',
    ]);
    expect(run(lua('EXPIRE lock 2000'), lua('DEL lock'), command('EXPIRE c 0'))).toEqual([':1', ':1', ':1']);
    expect([store.size, store.scriptCount]).toEqual([2, scriptCount]);
    expect(follower().digest()).toBe(store.digest());
  });

  test('the limit of an undersized node stops growth, and only maxmemory evicts', () => {
    entryFormat = FORMAT_MAX;
    run(command('CONFIG SET maxmemory-policy allkeys-lru'), command('SET a 1'), command('SET b 1'));
    room = { bytes: 1, reserve: 100_000, isUndersized: true };
    expect(run(command('SET c 1'))).toEqual(['-OOM']);
    expect(run(script())).toEqual(['-OOM']);
    expect(run(command('DEL a'))).toEqual([':1']);
    expect(store.size).toBe(1);
    run(command('CONFIG SET maxmemory 1'));
    run(command('DEL a'));
    expect(store.size).toBe(0);
  });

  test('counts the memory of a pending request before it is applied', () => {
    room = { bytes: 10_000, reserve: 10_000 };
    expect(run(command(`SET a ${'x'.repeat(9000)}`), command(`SET b ${'x'.repeat(9000)}`))).toEqual([
      'OK',
      '-OOM',
    ]);
    expect(run(command(`SET c ${'x'.repeat(20_000)}`))).toEqual(['-OOM']);
  });

  test.each([FORMAT_WRITTEN_MIN, FORMAT_MAX])(
    'the scripts of a batch share the free memory, in log format %i',
    (format) => {
      const fills = (at: number): Request =>
        command(['EVAL', "redis.call('SET', KEYS[1], string.rep('x', 1000000))", '1', `key:${at}`]);
      entryFormat = format;
      room = { bytes: 10_000_000, reserve: 2_000_000 };
      let stored = 0;
      for (let round = 0; round < 5; round++)
        stored += run(...Array.from({ length: 20 }, (_, at) => fills(20 * round + at))).filter(
          (reply) => reply !== '-OOM',
        ).length;
      expect(stored).toBe(10);
      expect(store.size).toBe(stored);
      // On average, several scripts have shared an entry.
      expect(log.length).toBeLessThan(50);
      expect(follower().digest()).toBe(store.digest());
    },
  );

  test('strings that a command makes longer count with their new length', () => {
    room = { bytes: 10_000_000, reserve: 1_000_000 };
    const far = (name: string, offset: number): Request => command(`${name} ${name} ${offset} 1`);
    expect(run(far('SETRANGE', 20_000_000), far('SETBIT', 100_000_000))).toEqual(['-OOM', '-OOM']);
    expect(run(far('SETRANGE', 6_000_000), far('SETBIT', 48_000_000))).toEqual([':6000001', '-OOM']);
    // Overwriting existing bytes of a string needs no additional memory.
    const again = Array.from({ length: 10 }, () => far('SETRANGE', 5_999_000));
    expect(run(...again)).toEqual(again.map(() => ':6000001'));
  });

  test('evicts as much as is written, if the policy allows it', () => {
    run(set('maxmemory-policy', 'allkeys-random'));
    run(...Array.from({ length: 3000 }, (_, at) => command(`SET old:${at} 1`)));
    room = { bytes: store.bytes, reserve: 10_000_000 };
    for (let round = 0; round < 5; round++)
      run(...Array.from({ length: 2000 }, (_, at) => command(`SET new:${round}:${at} 1`)));
    expect(store.bytes).toBeLessThan(2 * room.bytes);
    room = { bytes: 1000, reserve: 1000 };
    expect(run(command('SET a 1'))).toEqual(['-OOM']);
  });

  test('rejects a maxmemory above the capacity of the nodes, and names the limit', () => {
    room = { bytes: 1_000_000, reserve: 0 };
    const refused: string[] = [];
    client.reply.error = (text) => refused.push(text);
    expect(run(set('maxmemory', '1mb'), set('maxmemory-policy', 'noeviction', 'MaxMemory', '1m'))).toEqual([
      'OK',
    ]);
    expect(refused).toEqual([
      "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - there is memory for 1000000 bytes of keys and values; for more, give n2, n3 a larger --memory",
    ]);
    expect(requests.memoryLimit).toBe(1_000_000);
  });
});

describe('the content of an entry', () => {
  const once = (sequence: number): Extract<Request, { kind: 'command' }>['once'] => ({
    kind: 'session',
    session: 1,
    sequence,
    user: 'default',
  });
  const named = (line: string, sequence: number): Request => {
    const args = line.split(' ');
    return { kind: 'command', client, command: loggedCommand(args, true)!, args, once: once(sequence) };
  };
  const transaction = (lines: string[], sequence: number): Request => {
    const calls = lines.map((line) => command(line));
    return { kind: 'transaction', client, calls, watches: [], once: once(sequence) };
  };
  const open = (): Request => {
    const args = ['kvorum.as', 'default', 'KVORUM.SESSION', 'OPEN'];
    return { kind: 'command', client, command: loggedCommand(args, false)!, args, once: null };
  };

  test('excludes requests that nodes could not decode, which are rejected before the proposal', () => {
    requests.submit('log', open());
    requests.flush();
    commit();
    requests.submit('log', named('SET a 1', 2 ** 53));
    const unknown = { ...command('SET a 1'), args: ['KVORUM.UNKNOWN', 'a', '1'] } as Request;
    requests.submit('log', unknown);
    send('SET a 2');
    requests.flush();
    commit();
    expect(client.replies).toEqual([':1', '-ERR', '-ERR', 'OK']);
    expect(follower().digest()).toBe(store.digest());
  });

  test.each([FORMAT_WRITTEN_MIN, FORMAT_MAX])(
    'is applied identically by all nodes in log format %i',
    (format) => {
      entryFormat = format;
      requests.submit('log', open());
      requests.submit('log', named('MOVE a 1', 1));
      requests.submit('log', named('INCR a', 2));
      requests.submit('log', transaction(['INCR b', 'EXISTS a'], 3));
      requests.flush();
      commit();
      expect(client.replies).toEqual([':1', '-ERR', ':1', '*2', ':1', ':1']);
      expect(log[0]![0]).toBe(format);
      expect(follower().digest()).toBe(store.digest());
      expect(follower().format).toBe(format);
    },
  );

  test('makes the same random choices for a stored reply on all nodes, whatever reads each has served', () => {
    requests.submit('read', command('SRANDMEMBER set'));
    requests.flush();
    confirmReads();
    expect(client.replies.splice(0)).toEqual(['nil']);
    requests.submit('log', open());
    requests.submit('log', transaction(['SADD set a b c d e f g h', 'SRANDMEMBER set -20'], 1));
    requests.flush();
    commit();
    expect(client.replies.slice(0, 4)).toEqual([':1', '*2', ':8', '*20']);
    expect(follower().digest()).toBe(store.digest());
  });

  test('excludes commands that a member may not support, and their clients get an error', () => {
    const setnx = dataCommands.get('setnx') as { clusterVersion?: number };
    onTestFinished(() => void delete setnx.clusterVersion);
    setnx.clusterVersion = FORMAT_MAX;
    entryFormat = FORMAT_WRITTEN_MIN;
    const calls = ['SET a 1', 'SETNX b 1'].map((line) => command(line));
    send('SETNX a 1');
    requests.submit('log', { kind: 'transaction', client, calls, watches: [], once: null });
    requests.flush();
    commit();
    expect(client.replies).toEqual(['-ERR', '-ERR']);
    expect(follower().size).toBe(0);
    entryFormat = FORMAT_MAX;
    requests.expire();
    requests.flush();
    commit();
    send('SETNX a 1', 'SETNX a 1');
    requests.flush();
    commit();
    expect(client.replies).toEqual(['-ERR', '-ERR', ':1', ':0']);
  });

  test('raises the log format permanently as soon as all members support a newer one', () => {
    entryFormat = FORMAT_WRITTEN_MIN;
    requests.expire();
    requests.flush();
    commit();
    expect(store.format).toBe(entryFormat);
    requests.expire();
    requests.flush();
    expect(proposals).toEqual([]);
    entryFormat = FORMAT_MAX;
    requests.expire();
    requests.flush();
    commit();
    expect(store.format).toBe(FORMAT_MAX);
    entryFormat = FORMAT_WRITTEN_MIN;
    send('SET a 1');
    requests.flush();
    expect(proposals[0]!.payload[0]).toBe(FORMAT_MAX);
  });
});

test('the leader starts each entry with a tick while a lease exists, and followers end the lease with it', () => {
  const run = (...lines: string[]): void => {
    send(...lines);
    requests.expire();
    requests.flush();
    commit();
  };
  run();
  run('KVORUM.LEASE GRANT 1500');
  run(`SET k v LEASE ${store.leases.lastId}`);
  requests.leadershipLost();
  steady += 900;
  run();
  steady += 900;
  run();
  expect(store.size).toBe(1);
  steady += 600;
  run();
  expect([store.size, follower().digest()]).toEqual([0, store.digest()]);
});

test('a read-only script needs no entry, and the next entry records its use', () => {
  const { evalScripts } = store.replicated;
  const evaluate = (body: string): void => {
    requests.submit('log', command(['EVAL', body, '0']));
    timers.pass(100);
    requests.flush();
    commit();
  };
  evaluate('return 1');
  const [sha = ''] = evalScripts.shas();
  evaluate('return 2');
  const stamp = evalScripts.nextStamp(0);
  requests.submit('read', command(`EVALSHA_RO ${sha} 0`));
  timers.pass(100);
  requests.flush();
  confirmReads();
  expect([client.replies.at(-1), proposals]).toEqual([':1', []]);
  evaluate('return 3');
  expect(evalScripts.get(sha)?.stamp).toBeGreaterThanOrEqual(stamp);
  expect(follower().digest()).toBe(store.digest());
});

describe('a backlog of expired data', () => {
  const names = Array.from({ length: 4500 }, (_, at) => `k${at}`);
  const keys = names.map((name) => `SET ${name} v PX 10`);
  const fields = ['HSET h kept v', `HSETEX h PX 10 FIELDS ${names.length} ${names.join(' v ')} v`];

  function write(lines: readonly string[]): void {
    send(...lines);
    for (requests.flush(); proposals.length > 0; requests.flush()) commit();
  }

  test.each([
    ['keys', keys, 5],
    ['hash fields', fields, 3],
  ])('of %s is removed by consecutive entries, without waiting for the timer', (_name, lines, entries) => {
    write(lines);
    const before = index;
    wall += 1000;
    requests.expire();
    write([]);
    expect([store.hasDue(wall), index - before]).toEqual([false, entries]);
  });

  test('does not grow under a long pipeline', () => {
    write(keys);
    wall += 1000;
    send(...names.map((name) => `SET other:${name} v PX 10`));
    requests.flush();
    commit();
    expect(store.size).toBe(names.length);
  });
});
