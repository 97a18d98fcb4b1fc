/**
 * A "portrait" of a store is everything that read commands return for it, key by key. It is used to check
 * that a snapshot restores all data. A digest is computed from the bytes of a snapshot, so it cannot detect
 * data that snapshots leave out, but commands can.
 */
import type { StateMachine } from '../../../src/store/state-machine.ts';
import { call, Recorder, type Reply, restored, snapshotOf } from '../../../src/store/testing/harness.ts';
import { check, Failure } from '../failure.ts';

/** Size of a snapshot's blocks in bytes. It is small, so that values cross block boundaries. */
const BLOCK_BYTES = 1000;

/** The commands that read a whole value, by type. */
const READS_BY_TYPE: Readonly<
  Record<string, (store: StateMachine, key: string) => readonly (readonly string[])[]>
> = {
  string: (_store, key) => [['GET', key]],
  list: (_store, key) => [['LRANGE', key, '0', '-1']],
  set: (_store, key) => [['SMEMBERS', key]],
  zset: (_store, key) => [['ZRANGE', key, '0', '-1', 'WITHSCORES']],
  stream: (_store, key) => [['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0']],
  lock: (_store, key) => [['KVORUM.LOCKINFO', key]],
  'ReJSON-RL': (_store, key) => [['JSON.GET', key]],
  'MBbloom--': (_store, key) => [['BF.INFO', key]],
  hash: (store, key) => {
    const fields = texts(query(store, 'HKEYS', key));
    const deadlines = ['HPEXPIRETIME', key, 'FIELDS', String(fields.length), ...fields];
    return [['HGETALL', key], ...(fields.length > 0 ? [deadlines] : [])];
  },
};

/** Returns the visible contents of each key, plus totals for the whole store under a name that no key has. */
export function portraitOf(store: StateMachine): ReadonlyMap<string, string> {
  const { size, expiring, bytes } = store;
  const portrait = new Map([['the whole', show([size, expiring, bytes])]]);
  for (const key of texts(query(store, 'KEYS', '*'))) {
    const type = String(query(store, 'TYPE', key));
    const looks = READS_BY_TYPE[type]?.(store, key) ?? [];
    const common = [
      ['PEXPIRETIME', key],
      ['OBJECT', 'ENCODING', key],
      ['MEMORY', 'USAGE', key],
    ];
    portrait.set(`key ${key}`, show([type, ...[...common, ...looks].map((args) => query(store, ...args))]));
  }
  return portrait;
}

/** Describes the first difference; `null` if there is none. */
export function differenceOf(
  one: ReadonlyMap<string, string>,
  other: ReadonlyMap<string, string>,
): string | null {
  for (const name of new Set([...one.keys(), ...other.keys()])) {
    const [left = 'nothing', right = 'nothing'] = [one.get(name), other.get(name)];
    if (left === right) continue;
    let from = 0;
    while (left[from] === right[from]) from += 1;
    const cut = (text: string): string => text.slice(Math.max(0, from - 40), from + 200);
    return `${JSON.stringify(name)}: ${cut(left)} and ${cut(right)}`;
  }
  return null;
}

/**
 * Checks (invariant SM) that a snapshot that is restored and written again has the same bytes, and the
 * restored store equals the original one.
 */
export function checkRoundTrip(store: StateMachine, name: string): void {
  const blocks = snapshotOf(store, BLOCK_BYTES);
  const copy = readBack(blocks, `${name} at ${store.appliedIndex}`);
  check(
    copy.digest() === store.digest(),
    'SM',
    () => `${name} at ${store.appliedIndex}: the store restored from a snapshot has a different digest`,
  );
  const difference = differenceOf(portraitOf(store), portraitOf(copy));
  check(
    difference === null,
    'SM',
    () => `${name} at ${store.appliedIndex}: the store restored from a snapshot differs: ${difference}`,
  );
  const again = snapshotOf(copy, BLOCK_BYTES);
  check(
    Buffer.concat(again).equals(Buffer.concat(blocks)),
    'SM',
    () => `${name} at ${store.appliedIndex}: a snapshot changes when it is restored and written again`,
  );
}

function readBack(blocks: readonly Uint8Array[], where: string): StateMachine {
  try {
    return restored(blocks);
  } catch (error) {
    throw new Failure('SM', `${where}: a snapshot can't be read back`, { cause: error });
  }
}

/** Runs a read command at the store's log time, as for any client. */
export function query(store: StateMachine, ...args: readonly string[]): Reply {
  const { command } = call(...args);
  const recorder = new Recorder();
  store.read(command, args, recorder, store.time);
  return recorder.replies[0] ?? null;
}

function texts(reply: Reply): string[] {
  return Array.isArray(reply) ? reply.map(String) : [];
}

function show(replies: readonly Reply[]): string {
  return JSON.stringify(replies, (_name, value: unknown) => {
    if (typeof value === 'bigint') return `${value}n`;
    if (value instanceof Error) return value.message;
    // JSON cannot represent these numbers.
    return typeof value === 'number' && (!Number.isFinite(value) || Object.is(value, -0))
      ? `number ${value}`
      : value;
  });
}
