/**
 * The requests of the clients in the replica test, grouped into scenes: short sequences of requests from one
 * client. Some scenes are random commands of all types from the differential test. Others depend on more
 * state than the keys: transactions, session writes, limits, TTLs, function libraries and users.
 */
import { commandOf, type Group, type Source } from '../../differential/group.ts';
import type { WireReply } from '../../support/resp-client.ts';
import { ENDLESS, GREEDY, UNCOMPILABLE } from './scripts.ts';

export type Request = readonly string[];

/** One client. Both methods reject if the connection is lost. */
export interface Caller {
  /** Sends requests in one write. */
  send(requests: readonly Request[]): Promise<readonly WireReply[]>;
  /** Sends a command over HTTP to any node, with an `Idempotency-Key`. */
  post(args: Request, key: string): Promise<void>;
}

export type Scene = (source: Source, caller: Caller, groups: readonly Group[]) => Promise<void>;

const QUEUES = ['queue:0', 'queue:1'];
const LOCKS = ['mutex', 'semaphore'];
const USERS = ['ann', 'bob'];
/** Number of idempotency keys. It is small enough that different commands reuse the same key. */
const ONCE_KEYS = 200;
/** The highest allowed sequence and session numbers. */
export const LAST_SEQUENCES: readonly string[] = ['9007199254740989', '9007199254740990'];

function some(source: Source, groups: readonly Group[], max: number): string[][] {
  // Commands from a few groups operate on the same keys more often than commands from all groups.
  const chosen = [source.pick(groups), source.pick(groups)];
  return Array.from({ length: 1 + source.below(max) }, () => commandOf(source.pick(chosen), source));
}

/** Commands whose replies do not depend on the keys. In a transaction they are also in the log. */
const pure = (source: Source): string[] =>
  source.pick([
    ['MOVE', source.key(), '1'],
    ['SWAPDB', '0', '0'],
    ['SELECT', '0'],
    ['TIME'],
    ['ECHO', source.value()],
    ['PING'],
    ['LOLWUT'],
    ['DBSIZE'],
    ['PUBLISH', 'news', source.value()],
    ['FUNCTION', 'STATS'],
    ['SCRIPT', 'EXISTS', 'x'],
  ]);

/** Returns the commands from MULTI to EXEC or, occasionally, DISCARD. */
function transactionOf(source: Source, groups: readonly Group[], max: number): string[][] {
  const rest = source.chance(0.3) ? [pure(source)] : [];
  return [['MULTI'], ...some(source, groups, max), ...rest, [source.chance(0.9) ? 'EXEC' : 'DISCARD']];
}

/** At most two seconds, so that keys expire while nodes restart. */
const soon = (source: Source): string => String(1 + source.below(2000));

const commands: Scene = async (source, caller, groups) => {
  await caller.send(some(source, groups, 20));
};

/** Other clients may change the watched keys between the two parts. */
const transaction: Scene = async (source, caller, groups) => {
  if (source.chance(0.5)) {
    const read = ['GET', source.key()];
    await caller.send([['WATCH', source.key(), source.key()], read]);
  }
  await caller.send(transactionOf(source, groups, 8));
};

/** Writes in a session. Some are retried, with their own sequence number or an incorrect one. */
const numbered: Scene = async (source, caller, groups) => {
  const [opened] = await caller.send([['KVORUM.SESSION', 'OPEN']]);
  if (typeof opened !== 'number') return;
  const session = String(opened - (source.chance(0.2) ? source.below(5) : 0));
  const writes = some(source, groups, 12);
  if (source.chance(0.3)) writes.push(...transactionOf(source, groups, 4));
  await caller.send([['KVORUM.SESSION', 'RESUME', session, '1'], ...writes]);
  const again = source.chance(0.05) ? source.pick(LAST_SEQUENCES) : String(1 + source.below(8));
  await caller.send([['KVORUM.SESSION', 'RESUME', session, again], ...writes.slice(source.below(4))]);
  if (source.chance(0.5)) await caller.send([['KVORUM.SESSION', 'CLOSE', session]]);
  await caller.send([['RESET']]);
};

const overHttp: Scene = async (source, caller, groups) => {
  const key = `once-${source.below(ONCE_KEYS)}`;
  const [command = ['DBSIZE']] = some(source, groups, 1);
  await caller.post(command, key);
  await caller.post(source.chance(0.8) ? command : ['INCR', source.key()], key);
};

const shortLived: Scene = async (source, caller) => {
  const key = source.key();
  const field = `m${source.below(10)}`;
  await caller.send([
    source.pick([
      ['SET', key, source.value(), 'PX', soon(source)],
      ['PEXPIRE', key, soon(source)],
      ['GETEX', key, 'PX', soon(source)],
    ]),
    ['HSET', 'fields', field, source.value(), `m${source.below(10)}`, source.value()],
    ['HPEXPIRE', 'fields', soon(source), 'FIELDS', '2', field, `m${source.below(10)}`],
    ['EVAL', 'return {redis.call("pttl", KEYS[1]), redis.call("incr", KEYS[2])}', '2', key, 'counted'],
  ]);
};

/** Some clients block for elements, others add them. */
const waiting: Scene = async (source, caller) => {
  const [queue, other] = [source.pick(QUEUES), source.pick(QUEUES)];
  const seconds = `0.${1 + source.below(3)}`;
  if (source.chance(0.4)) {
    const stream = ['XADD', 'events', '*', 'f', source.value()];
    await caller.send([['RPUSH', queue, source.value()], ['ZADD', 'ranked', '1', source.member()], stream]);
    return;
  }
  await caller.send([
    ['XGROUP', 'CREATE', 'events', 'g', '$', 'MKSTREAM'],
    source.pick([
      ['BLPOP', queue, other, seconds],
      ['BLMOVE', queue, other, 'LEFT', 'RIGHT', seconds],
      ['BRPOPLPUSH', queue, source.key(), seconds],
      ['BZPOPMIN', 'ranked', seconds],
      ['BLMPOP', seconds, '2', queue, other, 'LEFT', 'COUNT', '3'],
      ['XREADGROUP', 'GROUP', 'g', source.pick(USERS), 'BLOCK', '200', 'STREAMS', 'events', '>'],
    ]),
  ]);
};

/**
 * Scripts that hit a limit or fail to compile. Their earlier writes are kept, and must be the same on all
 * nodes.
 */
export const unruly: Scene = async (source, caller) => {
  const script = source.pick([ENDLESS, GREEDY, UNCOMPILABLE, UNCOMPILABLE].map((kind) => source.pick(kind)));
  const key = source.key();
  if (source.chance(0.6)) {
    await caller.send([
      ['EVAL', script, '1', key, source.value()],
      ['EVAL', 'return redis.call("incr", "counted")', '0'],
    ]);
    return;
  }
  const body = `redis.register_function("unruly", function(KEYS, ARGV) ${script}\nend)`;
  // Some libraries never finish loading.
  const code = source.chance(0.2) ? script : body;
  await caller.send([
    ['FUNCTION', 'LOAD', 'REPLACE', `#!lua name=unruly\n${code}`],
    ['FCALL', 'unruly', '1', key, source.value()],
    ['EVAL', 'return redis.call("incr", "counted")', '0'],
  ]);
};

/** Restores dumps later, when other libraries and keys exist. */
const restored: Scene = async (source, caller, groups) => {
  const key = source.key();
  const [libraries, value, chunk] = await caller.send([
    ['FUNCTION', 'DUMP'],
    ['DUMP', key],
    ['BF.SCANDUMP', 'filter', '0'],
  ]);
  await caller.send(some(source, groups, 5));
  const how = source.pick(['FLUSH', 'APPEND', 'REPLACE']);
  if (typeof libraries === 'string') await caller.send([['FUNCTION', 'RESTORE', libraries, how]]);
  const ttl = source.chance(0.5) ? '0' : soon(source);
  if (typeof value === 'string') await caller.send([['RESTORE', source.key(), ttl, value, 'REPLACE']]);
  if (!Array.isArray(chunk)) return;
  const [iterator, data] = chunk as readonly WireReply[];
  if (typeof iterator !== 'number' || typeof data !== 'string') return;
  await caller.send([['BF.LOADCHUNK', source.key(), `${iterator}`, data]]);
};

/** Scripts run on every node with the permissions of their user. */
const asUser: Scene = async (source, caller, groups) => {
  const name = source.pick(USERS);
  const rules = source.pick([
    ['~a', '%R~b', '+@all'],
    ['allkeys', '+@all', '-@string'],
    ['~*', '+@read', '+eval', '+fcall', '+multi', '+exec'],
  ]);
  const script = `return {redis.pcall("set", "a", ARGV[1]), redis.pcall("get", "b"), redis.pcall("incr", "counted")}`;
  await caller.send([
    ['ACL', 'SETUSER', name, 'reset', 'on', 'nopass', ...rules],
    ['AUTH', name, 'x'],
    ['EVAL', script, '0', source.value()],
    ...some(source, groups, 6),
    ['AUTH', 'default', 'x'],
  ]);
  if (source.chance(0.2)) await caller.send([['ACL', 'DELUSER', name]]);
};

/** Keys are evicted and writes are rejected, including in the middle of scripts. */
const shortOfMemory: Scene = async (source, caller, groups) => {
  const policy = source.pick(['noeviction', 'allkeys-lru', 'allkeys-random', 'volatile-ttl', 'allkeys-lfu']);
  const limit = source.pick(['1', '20kb', '100kb']);
  const filling = 'for i = 1, 50 do redis.call("set", "filler:" .. i, string.rep(ARGV[1], 500)) end';
  await caller.send([
    ['CONFIG', 'SET', 'maxmemory-policy', policy],
    ['CONFIG', 'SET', 'maxmemory', limit],
    ['EVAL', filling, '0', source.member()],
    ...some(source, groups, 10),
  ]);
  await caller.send([['CONFIG', 'SET', 'maxmemory', '0']]);
};

/** Leases that hold keys and locks. Some are revoked, and the others end while nodes restart. */
const leased: Scene = async (source, caller, groups) => {
  const [id] = await caller.send([['KVORUM.LEASE', 'GRANT', String(100 + source.below(2000))]]);
  if (typeof id !== 'number') return;
  const lease = String(id);
  const lock = source.chance(0.8) ? source.pick(LOCKS) : source.key();
  const limit = lock === 'semaphore' ? '3' : '1';
  const [token] = await caller.send([
    ['KVORUM.LOCK', lock, lease, 'LIMIT', limit, 'VALUE', source.member(), 'QUEUE'],
    ['SET', source.key(), source.value(), 'LEASE', lease],
    ['KVORUM.LEASE', 'ATTACH', lease, source.key(), source.key()],
    ['KVORUM.LEASE', 'DETACH', source.key()],
  ]);
  const guard = ['KVORUM.GUARD', lock, typeof token === 'number' ? String(token) : '1'];
  await caller.send([['MULTI'], guard, ...some(source, groups, 4), ['EXEC']]);
  await caller.send([
    source.pick([
      ['KVORUM.UNLOCK', lock, lease],
      ['KVORUM.LOCK', lock, lease, 'LEAVE'],
      ['KVORUM.LEASE', source.pick(['RENEW', 'MRENEW', 'REVOKE', 'KILL']), lease],
      ['KVORUM.ADVANCE', String(source.below(1_000_000))],
    ]),
  ]);
};

/** An export, for which every node must track the same changes. */
const exported: Scene = async (source, caller, groups) => {
  const copier = String(source.below(1_000_000));
  const transfer = (...lines: string[]): Request[] =>
    lines.map((line) => `KVORUM.TRANSFER ${line}`.split(' '));
  await caller.send(transfer(`START EXPORT redis identity ${copier}`));
  await caller.send(some(source, groups, 8));
  await caller.send(transfer(`BATCH ${copier} 1 0 changes 4`, `CUTOVER CANCEL ${copier}`));
  if (source.chance(0.5)) await caller.send(transfer('ABANDON EXPORT'));
};

/** Scenes with their relative frequency. */
const SCENES: readonly (readonly [number, Scene])[] = [
  [500, commands],
  [120, transaction],
  [80, numbered],
  [60, overHttp],
  [80, shortLived],
  [50, waiting],
  [8, unruly],
  [40, restored],
  [30, asUser],
  [10, shortOfMemory],
  [60, leased],
  [8, exported],
];
const SUM = SCENES.reduce((sum, [share]) => sum + share, 0);

/** Plays a random scene. */
export async function play(source: Source, caller: Caller, groups: readonly Group[]): Promise<void> {
  let dice = source.below(SUM);
  for (const [share, scene] of SCENES) {
    dice -= share;
    if (dice < 0) return scene(source, caller, groups);
  }
}
