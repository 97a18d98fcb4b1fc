/**
 * The cost of a command that a script calls, in steps of about a nanosecond each (two at worst). Steps limit
 * how long a script can block all nodes, so they follow the work. They depend only on the state and the
 * arguments, so every node counts the same number.
 *
 * Most commands look only at the elements that they return and at a few nodes of a tree. Their cost is a
 * constant, plus the size of their arguments, their reply and the data that they add to the keyspace. Other
 * commands may search much without finding anything. Their rows state this cost (`scriptSteps`), or they
 * report the elements that they looked at, with {@link payForElements}.
 */
import { type DataCommand, keysOf } from '../command.ts';
import type { Context } from '../context.ts';
import { SHARD_COUNT } from '../keyspace/entry-table.ts';
import type { Keyspace } from '../keyspace/keyspace.ts';
import { bytesOf, isString } from '../types/value.ts';

const READ_STEPS = 1000;
const WRITE_STEPS = 3000;
/** Cost of looking at one key among all keys, or at one element of a collection. */
const ELEMENT_STEPS = 100;
/** Cost of making an empty keyspace. */
const CLEAR_STEPS = 400_000;
/** Cost of looking at each shard once. */
const SHARDS_STEPS: number = 16 * SHARD_COUNT;
/** Cost of reading all registers of a HyperLogLog. */
const REGISTERS_STEPS = 150_000;

type ScriptSteps = NonNullable<DataCommand['scriptSteps']>;

/** The cost of a command. Call this before the command runs, because its keys may change. */
export function stepsOf(command: DataCommand, args: readonly string[], keyspace: Keyspace): number {
  return (command.write ? WRITE_STEPS : READ_STEPS) + (command.scriptSteps?.(command, args, keyspace) ?? 0);
}

// --- For rows: work beyond the usual -----------------------------------------------------------------------

export const allKeys: ScriptSteps = (_command, _args, { size }) => SHARDS_STEPS + ELEMENT_STEPS * size;

/** Cost of looking at as many keys as COUNT says. */
export const someKeys: ScriptSteps = (_command, args, { size }) =>
  SHARDS_STEPS + Math.min(countOption(args), size) * ELEMENT_STEPS;

export const oneShard: ScriptSteps = (_command, _args, { size }) =>
  SHARDS_STEPS + (ELEMENT_STEPS * size) / SHARD_COUNT;

/** Cost of reading all values of the keys: the bytes of collections, an eighth for strings (faster). */
export const allUnderKeys: ScriptSteps = (command, args, keyspace) =>
  keysOf(command, args).reduce((sum, key) => {
    const value = keyspace.peek(key)?.value;
    if (value === undefined) return sum;
    return sum + (isString(value) ? value.length / 8 : value.bytes);
  }, 0);

/** Cost of looking at as many elements as COUNT says. */
export const someElements: ScriptSteps = (command, args, keyspace) =>
  Math.min(countOption(args) * ELEMENT_STEPS, allUnderKeys(command, args, keyspace));

/** Cost of comparing each byte of the first key's value with each byte of the second one's. */
export const allPairs: ScriptSteps = (command, args, keyspace) => {
  const [first = 0, second = 0] = keysOf(command, args).map((key) => bytesAt(key, keyspace));
  return first * second;
};

export const allRegisters: ScriptSteps = (_command, args) => REGISTERS_STEPS * (args.length - 1);

export const newKeyspace: ScriptSteps = () => CLEAR_STEPS;

/**
 * Charges a script for elements that a command read, stored or removed one by one, whether or not the reply
 * has them. Cutting off a range is free, because its elements were paid for when they were added.
 */
export function payForElements(context: Context, count: number): void {
  context.extraSteps += ELEMENT_STEPS * count;
}

export function payForKeyspaces(context: Context, count: number): void {
  context.extraSteps += CLEAR_STEPS * count;
}

function bytesAt(key: string, keyspace: Keyspace): number {
  const entry = keyspace.peek(key);
  return entry === undefined ? 0 : bytesOf(key, entry.value);
}

/** The number after COUNT. 0 without that option. */
function countOption(args: readonly string[]): number {
  const at = args.findIndex((arg, index) => index > 1 && arg.toLowerCase() === 'count');
  const count = at === -1 ? 0 : Number(args[at + 1] ?? 0);
  return Number.isFinite(count) ? Math.max(0, count) : 0;
}
