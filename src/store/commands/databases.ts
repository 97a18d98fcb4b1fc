/** Commands that take a database number as an argument. */
import { movedValue } from '../estimate.ts';
import { parseInteger } from '../base/integer.ts';
import { meter } from '../base/meter.ts';
import { keySteps } from '../base/steps.ts';
import type { Call, DataCommand, Estimate, Run } from '../command.ts';
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith, SAME_OBJECT } from '../errors.ts';
import type { Entry } from '../keyspace/entry.ts';
import type { Lock } from '../types/lock.ts';
import { OVERWRITES_LOCK } from './lock-protection.ts';
import { rejectLock } from './locks.ts';
import { integerArgument } from './option-reader.ts';
import { NO_KEYS } from './positions.ts';
import { commandsOf, internalCommand } from './rows.ts';
import { newKeyspace, payForKeyspaces } from '../scripts/costs.ts';
import { LIMIT_ERRORS, limitText } from '../limit-errors.ts';

const INT_MIN = -0x8000_0000;
const INT_MAX = 0x7fff_ffff;
/** The cost of keeping a lock in its database during a swap. Each of its claims takes as many steps again. */
const MOVED_LOCK_STEPS = 1500;
const MOVED_LOCK_BYTES = 96;
const NO_DATABASE = 'ERR DB index is out of range';

/** Parses a database number, and rejects it unless it is from 0 to `count - 1`. */
export function parseDatabase(text: string | undefined, count: number): number {
  const database = integerArgument(text);
  if (database < INT_MIN || database > INT_MAX)
    rejectWith(`ERR value is out of range, value must between ${INT_MIN} and ${INT_MAX}`);
  return database >= 0 && database < count ? Number(database) : rejectWith(NO_DATABASE);
}

const runMove: Run = ({ keyspace, databases, now }, [, key = '', database], reply) => {
  const target = databases.at(parseDatabase(database, databases.count));
  if (target === keyspace) rejectWith(SAME_OBJECT);
  const entry = keyspace.getForWrite(key, now);
  rejectLock(entry, 'MOVE');
  if (entry === undefined || target.getForWrite(key, now) !== undefined) return reply.integer(0);
  const { value, expiresAt, lease } = entry;
  keyspace.delete(key);
  target.set(key, value, expiresAt, lease);
  keyspace.notify('g', 'move_from', key);
  target.notify('g', 'move_to', key);
  reply.integer(1);
};

export const NO_SWAP_IN_SHARDS: string = limitText(LIMIT_ERRORS.swapInShards);

const runSwap: Run = (context, args, reply) => {
  const { databases, format } = context;
  const [first = 0, second = 0] = ['first', 'second'].map((which, at) => {
    const database = Number(parseInteger(args[at + 1] ?? ''));
    const isTooLong = format >= FORMAT_OF.databases && (database < INT_MIN || database > INT_MAX);
    return Number.isNaN(database) || isTooLong ? rejectWith(`ERR invalid ${which} DB index`) : database;
  });
  if (Math.min(first, second) < 0 || Math.max(first, second) >= databases.count) rejectWith(NO_DATABASE);
  if (context.shard.hasOthers) rejectWith(NO_SWAP_IN_SHARDS);
  if (first !== second || format < FORMAT_OF.layoutIndependentCharges) payForKeyspaces(context, 1);
  if (first === second || format < FORMAT_OF.protectedLocks) databases.swap(first, second);
  else swapWithoutLocks(context, first, second);
  reply.ok();
};

/**
 * Swaps two databases and leaves each lock under its database number, where its clients look for it. Rejects
 * the command if a key would arrive at the name of a lock.
 */
function swapWithoutLocks({ databases, now }: Context, first: number, second: number): void {
  const locks = [first, second].flatMap((database) => {
    const [own, other] = [databases.at(database), databases.at(database === first ? second : first)];
    meter.charge(MOVED_LOCK_BYTES * own.locks.size);
    return own.locks.names().map((key) => {
      const { value, createVersion } = own.peek(key) as Entry<Lock>;
      meter.work(MOVED_LOCK_STEPS * (1 + value.size) + 4 * keySteps(key));
      if ((other.find(key, now)?.type ?? 'lock') !== 'lock') rejectWith(OVERWRITES_LOCK);
      return { database, key, value, createVersion };
    });
  });
  // The audit trail would show a deletion as a forced release. Watchers see only the reset of the swap.
  for (const { database, key } of locks) databases.at(database).delete(key, 'evicted');
  databases.swap(first, second);
  // Waiters recognize their lock by its creation version.
  for (const { database, key, value, createVersion } of locks)
    databases.at(database).set(key, value, 0).createVersion = createVersion;
}

const swapEstimate: Estimate = (command, args, keyspace) =>
  newKeyspace(command, args, keyspace) +
  MOVED_LOCK_STEPS * (2 * keyspace.locks.size + keyspace.locks.waiting);

const shared = { arity: 3, flags: ['write', 'fast'], complexity: 'O(1)' } as const;

const rows: readonly DataCommand[] = [
  ...commandsOf('generic', [
    {
      ...shared,
      name: 'move',
      direct: 'short',
      databases: (at) => at === 2,
      estimate: movedValue,
      feeds: 'any',
      usage: '<key> <db>',
      summary: 'Moves a key to another database, unless the key already exists there',
      since: '1.0.0',
      run: runMove,
    },
  ]),
  ...commandsOf('server', [
    {
      ...shared,
      name: 'swapdb',
      direct: 'short',
      audit: 'flush',
      databases: (at) => at > 0,
      scope: 'databases',
      scriptSteps: newKeyspace,
      estimate: swapEstimate,
      keys: NO_KEYS,
      categories: ['keyspace', 'write', 'fast', 'dangerous'],
      usage: '<index1> <index2>',
      summary: 'Swaps the keys of two databases; locks stay where they are',
      complexity: 'O(N) where N is the number of holders and waiters of their locks',
      since: '4.0.0',
      run: runSwap,
    },
  ]),
];

export const databaseCommands: readonly DataCommand[] = rows.map((command) => ({
  ...command,
  clusterVersion: FORMAT_OF.databases,
}));

/**
 * Variants of this file's commands, by name, for entries before log format 6. Such entries have only one
 * database, so the commands change nothing and are not writes.
 */
export const withOneDatabase: ReadonlyMap<string, DataCommand> = new Map(
  rows.map((command) => [command.name, { ...command, write: false }]),
);

/**
 * Internal command that replaces a SELECT in a transaction, once the client's node has accepted the SELECT.
 * It cannot fail, so the database of every call is known when permissions are checked, before the transaction
 * runs. Clients cannot send it.
 */
export const selectedCommand: DataCommand = internalCommand({
  name: 'kvorum.selected',
  arity: 2,
  write: false,
  clusterVersion: FORMAT_OF.databases,
  // MONITOR omits commands with the `admin` flag.
  flags: ['admin'],
  run: (_context, _args, reply) => reply.ok(),
});

/** Returns the database that is selected in a transaction after this call. */
export function databaseAfter({ command, args }: Call, before: number): number {
  return command === selectedCommand ? Number(args[1]) : before;
}
