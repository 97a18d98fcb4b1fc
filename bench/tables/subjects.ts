/** The tables of docs/reference/limits.md, and those that only memory limits. */
import { ADDRESSES_MAX, DenialLogger } from '../../src/server/access/denial-logger.ts';
import { LoginQueue } from '../../src/server/access/login-queue.ts';
import { SlowLog } from '../../src/server/activity/slow-log.ts';
import { ClientMemory } from '../../src/server/client-memory.ts';
import { systemClock } from '../../src/server/clock.ts';
import { BlockedClients, type Waiter } from '../../src/server/engine/blocking/blocked-clients.ts';
import { LOST } from '../../src/server/engine/outcome.ts';
import { StoreEvents } from '../../src/server/engine/store-events.ts';
import { RemoteCounts } from '../../src/server/pubsub/remote-counts.ts';
import { noNames, type Space, Subscriptions } from '../../src/server/pubsub/subscriptions.ts';
import { type Reader, Tracking } from '../../src/server/pubsub/tracking.ts';
import { requestOf } from '../../src/server/testing/requests.ts';
import type { History } from '../../src/server/watch/history.ts';
import { WaitingWatchers } from '../../src/server/watch/waiting-watchers.ts';
import { FORMAT_MAX } from '../../src/store/entry-format.ts';
import { EVAL_SCRIPTS_MAX, SCRIPTS_BYTES_MAX } from '../../src/store/replicated/eval-scripts.ts';
import { ExactlyOnceTable, type NamedWrite, SESSIONS_MAX } from '../../src/store/replicated/exactly-once.ts';
import { Changes } from '../../src/store/shard/changes.ts';
import { Harness } from '../../src/store/testing/harness.ts';

type Operation = (key: number) => void;

export type Table =
  | { readonly add: Operation; readonly remove: Operation }
  /** Evicts by itself. `toggle` makes a key leave its place, and return. */
  | { readonly add: Operation; readonly toggle: Operation };

export interface Subject {
  readonly name: string;
  readonly size: number;
  readonly open: () => Table;
}

const TRACKED_KEYS = 1_000_000;
const CLIENTS = 10_000;
/** The size of a table that only memory limits. */
const LARGE = 100_000;
const SCRIPT_BYTES = 1024;
const GRANT = 'KVORUM.LEASE GRANT 1000000';

/** Throws if the command fails. */
function run(harness: Harness, line: string): unknown {
  const reply = harness.runLong(line.split(' '));
  harness.payloads.length = 0;
  if (reply instanceof Error) throw new Error(`${line}: ${reply.message}`);
  return reply;
}

/** In the commands, `#` stands for the key's number, and `@` for a lease that all keys share. */
function stored(adding: readonly string[], removing: string): Table {
  const harness = new Harness();
  const lease = String(run(harness, GRANT));
  const send = (line: string, key: number): unknown =>
    run(harness, line.replaceAll('#', `${key}`).replace('@', lease));
  return { add: (key) => adding.forEach((line) => send(line, key)), remove: (key) => send(removing, key) };
}

/** Like {@link stored}, with a lease for each key. The toggled key keeps its lease. */
function leased(adding: readonly string[], removing: string): Table {
  const harness = new Harness();
  const leases: number[] = [];
  const send = (line: string, key: number): unknown =>
    run(
      harness,
      line.replace('#', `${key}`).replace('@', `${(leases[key] ??= Number(run(harness, GRANT)))}`),
    );
  return {
    add: (key) => adding.forEach((line) => send(line, key)),
    remove: (key) => send(key === 0 ? removing : 'KVORUM.LEASE REVOKE @', key),
  };
}

/** For an LRU table, in which the newest key does not move: toggles by using two keys in turn. */
function leastRecentlyUsed(use: Operation): Table {
  return { add: use, toggle: (key) => [key, key + 1].forEach((each) => use(each)) };
}

function newReader(id: number): Reader {
  return {
    id,
    protocol: 3,
    closing: false,
    subscribed: noNames(),
    subscriptionCount: 0,
    subscriptionBytes: 0,
    push() {},
  };
}

function trackedKeys(): Table {
  const harness = new Harness();
  const tracking = new Tracking(new StoreEvents(harness.store), new Map(), new ClientMemory());
  tracking.keysMax = TRACKED_KEYS;
  const options = { redirect: 0, broadcast: false, choice: null, noLoop: false };
  const tracker = tracking.start(null, newReader(1), options, []);
  const add: Operation = (key) => {
    tracking.remember(tracker, `key:${key}`);
    run(harness, `GET key:${key}`);
  };
  return { add, toggle: (key) => (add(key), run(harness, `INCR key:${key}`)) };
}

/** Includes the counts that another node keeps. */
function subscriptions(space: Space, of: (key: number) => readonly [client: number, name: string]): Table {
  const local = new Subscriptions();
  const remote = new RemoteCounts(new ClientMemory(), console);
  let sequence = 0;
  local.onChanged = (_space, name) => {
    const counts = [[space, name, local.count(space, name)] as const];
    remote.receive({ from: 'n1', series: '', sequence: ++sequence, isFirst: sequence === 1, counts });
  };
  const readers: Reader[] = [];
  const change = (how: 'subscribe' | 'unsubscribe', key: number): void => {
    const [client, name] = of(key);
    local[how]((readers[client] ??= newReader(client)), space, name);
  };
  return { add: (key) => change('subscribe', key), remove: (key) => change('unsubscribe', key) };
}

function blockedKeys(): Table {
  const { store } = new Harness();
  const blocked = new BlockedClients({ store, clock: systemClock, events: new StoreEvents(store) });
  const waiters: (Waiter | null)[] = [];
  return {
    add: (key) => {
      const request = requestOf(`BLPOP key:${key} 0`);
      const wait = { keys: [`key:${key}`], retry: request.args, timeoutMs: 0 };
      waiters[key] = blocked.add({ request, wait, submit: null, seen: [] });
    },
    remove: (key) => {
      waiters[key]?.end(LOST);
      waiters[key] = null;
    },
  };
}

function watchedPrefixes(): Table {
  const keyAt = (position: number): string => `key:${1e6 + position}`;
  const history: Pick<History, 'keyAt' | 'onChange'> = { keyAt, onChange: null };
  const watchers = new WaitingWatchers(history as History);
  return { add: (key) => void watchers.wait(keyAt(key)), remove: (key) => history.onChange?.(key) };
}

function idempotentWrites(idOf: (table: ExactlyOnceTable, key: number) => NamedWrite): Table {
  const harness = new Harness();
  const table = new ExactlyOnceTable();
  return leastRecentlyUsed((key) => {
    const once = idOf(table, key);
    if (table.check(once, { format: FORMAT_MAX, now: harness.now }).kind !== 'run') return;
    table.record(once, String(run(harness, 'INCR counter')), harness.now);
  });
}

function nextOfSession(table: ExactlyOnceTable, session: number): NamedWrite {
  const sequence = table.facts(session, null)?.next;
  if (sequence === undefined) table.open(session, null);
  return { kind: 'session', session, sequence: sequence ?? 1 };
}

function scripts(lineOf: (key: number) => string): Table {
  const harness = new Harness();
  return leastRecentlyUsed((key) => run(harness, lineOf(key)));
}

function migrationChanges(): Table {
  const harness = new Harness();
  const changes = new Changes();
  return {
    add: (key) => (run(harness, 'INCR counter'), changes.record(0, `key:${key}`)),
    remove: (key) => changes.forgetUpTo(key),
  };
}

function failedLogins(): Table {
  const clock = { ...systemClock, after: () => () => {} };
  const [queue, denials] = [new LoginQueue(clock), new DenialLogger(clock)];
  return leastRecentlyUsed((key) => {
    void queue.turn(`host-${key}`, { name: 'user', password: 'wrong' }, () => false);
    denials.wrongPassword(`host-${key}`, 'AUTH');
  });
}

function slowLog(): Table {
  const log = new SlowLog();
  log.lengthMax = 128;
  return leastRecentlyUsed((key) => log.add(1, ['GET', `key:${key}`], {}, 0));
}

const ATTACH = ['SET key:# 1', 'KVORUM.LEASE ATTACH @ key:#'];

/** A table that rejects keys at its limit stays one below it. */
const ROWS: readonly (readonly [name: string, size: number, open: () => Table])[] = [
  ['tracked keys', TRACKED_KEYS, trackedKeys],
  ['channels', LARGE, () => subscriptions('channels', (key) => [0, `news:${key}`])],
  ['patterns', LARGE, () => subscriptions('patterns', (key) => [0, `news:${key}:*`])],
  ['subscribers of a channel', CLIENTS, () => subscriptions('channels', (key) => [key, 'news'])],
  ['blocked keys', CLIENTS, blockedKeys],
  ['watched prefixes', CLIENTS, watchedPrefixes],
  ['sessions', SESSIONS_MAX, () => idempotentWrites(nextOfSession)],
  [
    'idempotency keys',
    64_000,
    () => idempotentWrites((_, key) => ({ kind: 'key', key: `id:${key}`, fingerprint: '' })),
  ],
  ['scripts of EVAL', EVAL_SCRIPTS_MAX, () => scripts((key) => `EVAL return(${key}) 0`)],
  [
    'loaded scripts',
    SCRIPTS_BYTES_MAX / SCRIPT_BYTES,
    () => scripts((key) => `SCRIPT LOAD ${`return(${key})`.padEnd(SCRIPT_BYTES, '-')}`),
  ],
  ['leases', 999_999, () => leased(ATTACH, 'DEL key:#')],
  ['keys of a lease', 49_999, () => stored(ATTACH, 'DEL key:#')],
  ['locks of a lease', 9999, () => stored(['KVORUM.LOCK lock:# @'], 'KVORUM.UNLOCK lock:# @')],
  ['waiters of a lock', 99_999, () => leased(['KVORUM.LOCK lock @ QUEUE'], 'KVORUM.UNLOCK lock @')],
  ['changes during a migration', 500_000, migrationChanges],
  ['addresses with failed logins', ADDRESSES_MAX, failedLogins],
  ['slow log', 128, slowLog],
  ['keys with a TTL', LARGE, () => stored(['SET key:# 1 EX 1000'], 'DEL key:#')],
  ['hashes with expiring fields', LARGE, () => stored(['HSETEX key:# EX 1000 FIELDS 1 a 1'], 'DEL key:#')],
  ['fields of a hash', LARGE, () => stored(['HSET key field:# 1'], 'HDEL key field:#')],
  ['members of a set', LARGE, () => stored(['SADD key member:#'], 'SREM key member:#')],
  ['members of a sorted set', LARGE, () => stored(['ZADD key # member:#'], 'ZREM key member:#')],
];

export const SUBJECTS: readonly Subject[] = ROWS.map(([name, size, open]) => ({ name, size, open }));
