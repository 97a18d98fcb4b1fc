/**
 * Imports by value, from a server that forbids replication: scans all keys, and reads a key again after each
 * keyspace notification. Flushes, SWAPDB and consumer groups send none, so the cutover compares everything.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, commandsOf, LARGE_BYTES, restoreCommand } from '../../formats/commands.ts';
import { CommandError } from '../../common/command-error.ts';
import { itemsOf, plainOf } from '../../resp-client/replies.ts';
import { Batches } from './batches.ts';
import { CONFIRMED_CUTOVER } from '../cluster/copier.ts';
import { DataSet } from '../data/data-set.ts';
import { differences } from '../data/differences.ts';
import { COPYING, type FollowSession } from './replication.ts';
import { loginOf, RedisNode } from '../redis/redis.ts';
import { Interrupted } from '../redis/replica.ts';

/** The name of the only source. */
export const SCAN_SOURCE = 'scan';
/** Changed keys that may wait to be copied. */
const CHANGED_MAX = 1_000_000;
const ROUND_MS = 20;
const PING_MS = 5000;
const NEEDS_EVENTS = 'set notify-keyspace-events to EA at Redis';

/** Runs until it fails, or the session ends. */
export async function followNotifications(session: FollowSession, cluster: DataSet): Promise<void> {
  const { redis, copier, reporter, signal } = session;
  const source = DataSet.ofRedis(redis);
  const batches = new Batches(session, SCAN_SOURCE, COPYING);
  const changed = new ChangedKeys();
  await subscribe(session, changed);
  await session.startFullCopy();

  const copy = async (database: number, keys: readonly string[]): Promise<void> => {
    for await (const group of source.read(database, keys))
      for (const key of group.keys) {
        const found = group.dumps.get(key);
        const commands: Iterable<Command> =
          found === undefined
            ? [['DEL', key]]
            : found.dump.length > LARGE_BYTES
              ? commandsOf(key, found.dump, found.expiresAt)
              : [restoreCommand(key, found.dump, found.expiresAt)];
        for (const args of commands) {
          batches.add(args, database);
          if (batches.isFull) await batches.flush(false);
        }
      }
  };
  const copyChanges = async (): Promise<void> => {
    for (const [database, keys] of changed.take()) await copy(database, [...keys]);
  };
  const copyLibraries = async (): Promise<void> => {
    for (const args of await source.libraryCommands()) batches.add(args, 0);
  };

  await copyLibraries();
  for (const database of (await source.sizes()).keys())
    for await (const keys of source.keys(database)) {
      await copy(database, keys);
      reporter.keys += keys.length;
      await copyChanges();
    }
  let [compared, copiedUpTo] = ['', performance.now()];
  const position = { textAfter: (done: number) => `following:${done}` };
  await batches.finish(position);
  copier.behindMs = () => performance.now() - copiedUpTo;
  for (; ; await sleep(ROUND_MS, null, { signal })) {
    const [startedAt, { cutover }] = [performance.now(), copier];
    if (changed.size > 0) {
      await copyChanges();
      await batches.finish(position);
    }
    copiedUpTo = startedAt;
    if (cutover === '' || cutover === compared) continue;
    reporter.note('comparing all keys for the cutover');
    for await (const { database, keys } of differences(source, cluster, true)) await copy(database, keys);
    await copyLibraries();
    await batches.finish(position);
    await copier.commit([], CONFIRMED_CUTOVER, (compared = cutover));
  }
}

class ChangedKeys {
  size = 0;
  #keys = new Map<number, Set<string>>();

  add(database: number, key: string): void {
    const keys = this.#keys.get(database) ?? new Set();
    this.#keys.set(database, keys);
    this.size -= keys.size - keys.add(key).size;
  }

  take(): ReadonlyMap<number, ReadonlySet<string>> {
    const keys = this.#keys;
    this.#keys = new Map();
    this.size = 0;
    return keys;
  }
}

async function subscribe(
  { redis, copier, reporter, signal }: FollowSession,
  changed: ChangedKeys,
): Promise<void> {
  for (const { node } of redis.primaries) {
    const [, classes] = itemsOf((await node.ask([['CONFIG', 'GET', 'notify-keyspace-events']]))[0]);
    if (typeof classes !== 'string') reporter.warn(`the settings of Redis can't be read; ${NEEDS_EVENTS}`);
    else if (!classes.includes('E') || !classes.includes('A'))
      throw new CommandError(`--scan needs keyspace notifications; ${NEEDS_EVENTS}`);
    const subscriber = await RedisNode.open(node.address, loginOf(redis.target));
    const { connection } = subscriber;
    const pings = setInterval(() => {
      for (const each of [node, subscriber]) void each.ask([['PING']]).catch(() => {});
    }, PING_MS);
    signal.addEventListener('abort', () => connection.close());
    connection.onClose = (reason) => {
      clearInterval(pings);
      copier.fail(new Interrupted(`the subscription to changes was lost (${reason})`));
    };
    if (signal.aborted) connection.close();
    // Unlike in RESP2, a message can't be mistaken for the reply to PING.
    await subscriber.call('HELLO', '3');
    connection.onPush = (push) => {
      const [, , channel, key] = itemsOf(plainOf(push));
      if (typeof channel !== 'string' || typeof key !== 'string' || channel.endsWith(':keymiss')) return;
      changed.add(Number.parseInt(channel.slice(channel.indexOf('@') + 1), 10), key);
      if (changed.size > CHANGED_MAX)
        copier.fail(new Interrupted(`over ${CHANGED_MAX} changed keys were waiting`));
    };
    await subscriber.call('PSUBSCRIBE', '__keyevent@*__:*');
  }
}
