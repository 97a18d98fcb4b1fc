/**
 * Estimates the time of a command before it runs, in steps of about one nanosecond. Nodes use estimates only
 * to schedule requests, so they are not part of a log format and may differ between nodes.
 *
 * A command gets {@link wholeValues} unless its row shows that its time depends only on the size of its
 * arguments, or names a closer estimate: see `commands/rows.ts`. Arguments may be malformed.
 */
import type { Call, DataCommand, Estimate } from './command.ts';
import { forEachKey } from './key-specs.ts';
import type { Entry } from './keyspace/entry.ts';
import { isPacked } from './keyspace/key-table.ts';
import type { Keyspace } from './keyspace/keyspace.ts';
import { isString } from './types/value.ts';

/** Steps to visit one element and to write it to the reply. */
export const ELEMENT_STEPS = 300;
/** Steps per byte of a collection's counted size. A string takes one. */
const COLLECTION_BYTE_STEPS = 4;
/** How many times longer it takes to sort, index or encode elements than to visit them. */
const REBUILD_FACTOR = 5;
/** Steps to turn a byte of an argument into a value. */
const PARSED_BYTE_STEPS = 100;
/** Matching a pattern of this length takes as long as visiting the element. */
const PATTERN_BYTES_PER_VISIT = 16;
/** Steps of a script that has not run on this node yet, and the least steps of any script. */
const UNKNOWN_SCRIPT_STEPS = 10_000_000;
const SCRIPT_STEPS_MIN = 10_000;
/**
 * A few fast runs prove little, so the calls that count as one unknown script grow in stages of this factor.
 * An estimate that fell with every run would be too low by the time its slice is measured.
 */
const CALLS_GROWTH = 16;
const FAST_ARGUMENTS_MAX = 256;
/** Steps to find or add the element that an argument names. */
const ARGUMENT_STEPS = 1000;

/** Whether the call's time can grow with the stored data or a number in its arguments, or it has many. */
export function mayBeSlow({ command, args }: Call): boolean {
  return command.estimate !== undefined || hasManyElements(command, args);
}

function hasManyElements(command: DataCommand, args: readonly string[]): boolean {
  return args.length > FAST_ARGUMENTS_MAX && command.keys.first > 0;
}

/** Returns the steps that the command may take on the current data; 0 unless it {@link mayBeSlow}. */
export function estimatedSteps(command: DataCommand, args: readonly string[], keyspace: Keyspace): number {
  if (command.estimate !== undefined) return command.estimate(command, args, keyspace);
  return hasManyElements(command, args) ? ARGUMENT_STEPS * args.length : 0;
}

// --- Estimates for the rows of the command table -----------------------------------------------------------

const total = { keyspace: null as Keyspace | null, steps: 0 };

function addValue(sum: typeof total, args: readonly string[], position: number): void {
  const entry = sum.keyspace?.peek(args[position] ?? '');
  if (entry !== undefined) sum.steps += valueSteps(entry);
}

/** Does not copy a value out of its cell, which may cost as much as the command. */
function valueSteps(entry: Entry): number {
  if (isPacked(entry)) return (entry.isText ? 1 : COLLECTION_BYTE_STEPS) * entry.bytes;
  const { value } = entry;
  return isString(value) ? value.length : COLLECTION_BYTE_STEPS * value.bytes;
}

/** The command visits the whole values of its keys. */
export const wholeValues: Estimate = (command, args, keyspace) => {
  total.keyspace = keyspace;
  total.steps = 0;
  forEachKey(command, args, addValue, total);
  total.keyspace = null;
  return total.steps;
};

/** The command is fast, but the estimates of later commands don't see the value under its new key yet. */
export const movedValue: Estimate = wholeValues;

/** The command sorts, indexes or encodes the whole values of its keys. */
export const rebuiltValues: Estimate = (command, args, keyspace) =>
  REBUILD_FACTOR * wholeValues(command, args, keyspace);

/** The command visits every key, or another table that grows with their number. */
export const wholeKeyspace: Estimate = (_command, _args, { size }) => REBUILD_FACTOR * ELEMENT_STEPS * size;

/** The command parses its arguments into a value, and may visit the old one. */
export const parsedArguments: Estimate = (command, args, keyspace) => {
  let steps = wholeValues(command, args, keyspace);
  for (const { length } of args) steps += PARSED_BYTE_STEPS * length;
  return steps;
};

export function times(factor: number, estimate: Estimate): Estimate {
  return (command, args, keyspace) => factor * estimate(command, args, keyspace);
}

/** Each argument takes far longer than reading it does. */
export function perArgument(steps: number): Estimate {
  return (_command, { length }) => steps * length;
}

/**
 * The command may match a pattern, which is at most its longest argument from `from` on, against each
 * element.
 */
export function withPattern(from: number, estimate: Estimate): Estimate {
  return (command, args, keyspace) => {
    let longest = 0;
    for (let at = from; at < args.length; at++) longest = Math.max(longest, args[at]?.length ?? 0);
    return (1 + longest / PATTERN_BYTES_PER_VISIT) * estimate(command, args, keyspace);
  };
}

/** The command scans as many elements of a collection as its COUNT option says. */
export const scannedElements: Estimate = withPattern(
  3,
  limitedBy('count', 1, () => 0),
);

function numberAt(args: readonly string[], position: number): number {
  const number = Number(args[position]);
  return Number.isFinite(number) ? number : 0;
}

/** Returns the steps for `count` elements of the first key. */
function elementSteps(args: readonly string[], keyspace: Keyspace, count: number, repeats = false): number {
  const entry = keyspace.peek(args[1] ?? '');
  if (entry === undefined) return 0;
  if (isPacked(entry) ? entry.isText : isString(entry.value)) return Math.min(count, valueSteps(entry));
  return Math.min(ELEMENT_STEPS * count, repeats ? Infinity : valueSteps(entry));
}

/** The argument after the key is the number of elements. If it is negative, elements may repeat. */
export const countedElements: Estimate = (_command, args, keyspace) => {
  if (args.length < 3) return 0;
  const count = numberAt(args, 2);
  return REBUILD_FACTOR * elementSteps(args, keyspace, Math.abs(count), count < 0);
};

/** The arguments after the key are the first and the last index. Negative ones count from the end. */
export const indexRange: Estimate = (_command, args, keyspace) => {
  const first = numberAt(args, 2);
  const last = numberAt(args, 3);
  return elementSteps(args, keyspace, first < 0 === last < 0 ? Math.max(0, last - first + 1) : Infinity);
};

/**
 * The number of elements is `distance` arguments after the word `option`. Without the option, or with a
 * negative number, `otherwise` applies.
 */
export function limitedBy(option: string, distance = 1, otherwise: Estimate = wholeValues): Estimate {
  return (command, args, keyspace) => {
    let at = args.length - 1 - distance;
    while (at > 0 && (args[at]?.length !== option.length || args[at]?.toLowerCase() !== option)) at--;
    const count = at > 0 ? numberAt(args, at + distance) : 0;
    if (count <= 0) return otherwise(command, args, keyspace);
    return Math.min(REBUILD_FACTOR * ELEMENT_STEPS * count, rebuiltValues(command, args, keyspace));
  };
}

/** The command creates or extends a value to the argument at `position`, times `steps`. */
export function growsTo(position: number, steps: number): Estimate {
  return (_command, args) => steps * Math.max(0, numberAt(args, position));
}

// --- Scripts -----------------------------------------------------------------------------------------------

/** Returns the steps to visit the whole values of the keys. */
export function keyStepsOf(keys: readonly string[], keyspace: Keyspace): number {
  let steps = 0;
  for (const key of keys) {
    const entry = keyspace.peek(key);
    if (entry !== undefined) steps += valueSteps(entry);
  }
  return steps;
}

/**
 * A script can loop without any key, so only its earlier runs tell how long it takes. If its keys are larger
 * than they were then, it may take longer in proportion.
 */
export function earlierRuns(position: number): Estimate {
  return (command, args, keyspace) => {
    const runs = keyspace.scriptHistory.runsOf(args[position] ?? '');
    if (runs === undefined) return UNKNOWN_SCRIPT_STEPS;
    const keySteps = wholeValues(command, args, keyspace);
    const scaled = Math.min(UNKNOWN_SCRIPT_STEPS, keySteps, (runs.steps * keySteps) / (runs.keySteps + 1));
    let calls = CALLS_GROWTH;
    while (calls < runs.count) calls *= CALLS_GROWTH;
    const least = Math.max(SCRIPT_STEPS_MIN, UNKNOWN_SCRIPT_STEPS / calls);
    return Math.ceil(Math.max(least, runs.steps, scaled));
  };
}
