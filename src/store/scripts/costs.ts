/**
 * The cost of the commands that a script calls, in steps of about one nanosecond each (two at worst). Steps
 * limit how long a script can block all nodes. They depend only on the state and the arguments, so every node
 * counts the same number.
 *
 * A call costs a constant, plus the size of its arguments, its reply and the data that it adds. Up to log
 * format 8, it also costs the `scriptSteps` of its row and `Context.extraSteps`. Those prices must never
 * change. From format 9 on, it costs what it charges to `Meter.work` instead: see {@link workSteps}.
 */
import { type DataCommand, keysOf } from '../command.ts';
import type { Context } from '../context.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import type { Keyspace } from '../keyspace/keyspace.ts';
import { bytesOf, isString } from '../types/value.ts';
import { meter } from '../base/meter.ts';

const READ_STEPS = 1000;
const WRITE_STEPS = 3000;
/** The ratio between the defaults of `script-step-limit` in log formats 9 and 8. */
const RISE_MAX = 4;
/** Cost of visiting one key in a keyspace scan, or one element of a collection. */
const ELEMENT_STEPS = 100;
/** Cost of creating an empty keyspace. */
const CLEAR_STEPS = 400_000;
/** Cost of visiting each bucket of the key table once. */
const BUCKETS_STEPS: number = 16 * BUCKET_COUNT;
/** Cost of reading all registers of a HyperLogLog. */
const REGISTERS_STEPS = 150_000;

type ScriptSteps = NonNullable<DataCommand['scriptSteps']>;

/** The constant cost of a call. */
export function stepsOf({ write }: DataCommand): number {
  return write ? WRITE_STEPS : READ_STEPS;
}

/**
 * Returns the part of a command's `work` that its script pays for. A call costs at most {@link RISE_MAX}
 * times as much as in log format 8, so every script that stayed within that format's default limit stays
 * within today's. The request's limit covers the rest.
 *
 * `common`: the steps that all formats charge. `older`: those that only the older formats charge.
 */
export function workSteps(work: number, common: number, older: number): number {
  return Math.min(work, Math.floor(RISE_MAX * (common + older) - common));
}

// --- `scriptSteps` functions, for log formats up to 8 ------------------------------------------------------

export const allKeys: ScriptSteps = (_command, _args, { size }) => BUCKETS_STEPS + ELEMENT_STEPS * size;

/** Cost of visiting as many keys as the command's COUNT option specifies. */
export const someKeys: ScriptSteps = (_command, args, { size }) =>
  BUCKETS_STEPS + Math.min(countOption(args), size) * ELEMENT_STEPS;

export const oneBucket: ScriptSteps = (_command, _args, { size }) =>
  BUCKETS_STEPS + (ELEMENT_STEPS * size) / BUCKET_COUNT;

/**
 * Cost of reading the whole values of the keys: one step per byte for collections, and per eight bytes for
 * strings, which are faster.
 */
export const allUnderKeys: ScriptSteps = (command, args, keyspace) =>
  keysOf(command, args).reduce((sum, key) => {
    const value = keyspace.peek(key)?.value;
    if (value === undefined) return sum;
    return sum + (isString(value) ? value.length / 8 : value.bytes);
  }, 0);

/** Cost of visiting as many elements as the command's COUNT option specifies. */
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
 * Charges, in every log format, for elements that a command read, stored or removed individually, whether or
 * not they appear in the reply. Deleting a whole range is free, because its elements were charged for when
 * they were added.
 */
export function payForElements(context: Context, count: number): void {
  payForSteps(context, ELEMENT_STEPS * count);
}

/** Charges the same steps in every log format. */
export function payForSteps(context: Pick<Context, 'extraSteps'>, steps: number): void {
  context.extraSteps += steps;
  meter.work(steps);
}

/** Charges for replacing `count` keyspaces. Before log format 9, `newKeyspace` covers the first. */
export function payForKeyspaces(context: Context, count: number): void {
  context.extraSteps += CLEAR_STEPS * (count - 1);
  meter.work(CLEAR_STEPS * count);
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
