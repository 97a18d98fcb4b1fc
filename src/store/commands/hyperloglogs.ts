/** HyperLogLog commands; see `hyperloglog.ts`. */
import type { DataCommand, Run } from '../command.ts';
import type { Context } from '../context.ts';
import { WRONG_TYPE, rejectWith } from '../errors.ts';
import { type KeyReference, keyReference, keysAt } from '../key-specs.ts';
import {
  cachedCardinality,
  cardinality,
  chargeForReading,
  denseRegister,
  EMPTY_SKETCH,
  isDense,
  isSketch,
  type Mark,
  markOf,
  marksBetween,
  mergeInto,
  newRegisters,
  raiseDense,
  raiseDenseTo,
  type Registers,
  REGISTERS_STEPS,
  SparseSketch,
} from '../types/hyperloglog.ts';
import { editString, putString } from './in-place.ts';
import type { Entry } from '../keyspace/entry.ts';
import { allRegisters } from '../scripts/costs.ts';
import { isString, plainOf, type PlainString, type StringValue, textOf, type Value } from '../types/value.ts';
import { ALL_KEYS } from './positions.ts';
import { commandsOf } from './rows.ts';
import { meter } from '../base/meter.ts';
import { perArgument, times } from '../estimate.ts';
import { FORMAT_OF } from '../entry-format.ts';

const NO_SKETCH = 'WRONGTYPE Key is not a valid HyperLogLog string value.';
const DIRECT_ARGUMENTS_MAX = 10_000;
const CORRUPT = 'INVALIDOBJ Corrupted HLL object detected';

/** Returns the sketch in a key's value; an empty one for a missing key. Rejects any other value. */
function sketchOf(value: Value = EMPTY_SKETCH): PlainString {
  const sketch = isString(value) ? plainOf(value) : rejectWith(WRONG_TYPE);
  return isSketch(sketch) ? sketch : rejectWith(NO_SKETCH);
}

const runPfAdd: Run = (context, args, reply) => {
  const key = args[1] ?? '';
  const entry = context.keyspace.getForWrite(key, context.now);
  if (entry !== undefined) sketchOf(entry.value);
  const result = raise(context, key, entry, args.slice(2).map(markOf), entry === undefined);
  if (result === 'corrupt') rejectWith(CORRUPT);
  if (result === 'raised') context.notify('$', 'pfadd', key);
  reply.integer(result === 'raised' ? 1 : 0);
};

/**
 * Increases the registers of the sketch under the key to the given values. A missing key counts as an empty
 * sketch. `always`: write the sketch even if no register changes.
 */
function raise(
  context: Context,
  key: string,
  entry: Entry | undefined,
  marks: readonly Mark[],
  always: boolean,
): 'raised' | 'same' | 'corrupt' {
  const value = plainOf((entry?.value ?? EMPTY_SKETCH) as StringValue);
  if (isDense(value)) {
    if (!always && marks.every((mark) => denseRegister(value, mark >> 6) >= (mark & 63))) return 'same';
    editString(context, key, entry, 0, (bytes) => raiseDense(bytes, marks));
    return 'raised';
  }
  const sketch = new SparseSketch(textOf(value));
  let raised = always;
  for (let at = 0; at < marks.length; at++) {
    const result = sketch.raise(marks[at] ?? 0);
    if (result === 'corrupt') return 'corrupt';
    if (result === 'full') {
      const dense = sketch.toDense();
      if (dense === null) return 'corrupt';
      raiseDense(dense, marks.slice(at));
      putString(context, key, entry, dense);
      return 'raised';
    }
    if (result === 'raised') raised = true;
  }
  if (!raised) return 'same';
  sketch.makeStale();
  putString(context, key, entry, sketch.toString());
  return 'raised';
}

/** Raises `registers` to those of the sketches under the keys. Returns whether any sketch is dense. */
function mergeKeys(context: Context, keys: readonly string[], registers: Registers): boolean {
  let dense = false;
  for (const key of keys) {
    const value = context.keyspace.get(key, context.now)?.value;
    if (value === undefined) continue;
    const sketch = sketchOf(value);
    if (!mergeInto(registers, sketch)) rejectWith(CORRUPT);
    dense ||= isDense(sketch);
  }
  return dense;
}

/** Reused, because allocating them takes as long as merging a sketch. */
const [UNION, EXISTING] = [newRegisters(), newRegisters()];

const runPfCount: Run = (context, args, reply) => {
  const key = args[1] ?? '';
  if (args.length > 2) {
    mergeKeys(context, args.slice(1), UNION.fill(0));
    return reply.integer(cardinality(UNION));
  }
  const sketch = sketchOf(context.keyspace.get(key, context.now)?.value);
  reply.integer(
    cachedCardinality(sketch) ?? context.sketches.cardinalityOf(key, sketch) ?? rejectWith(CORRUPT),
  );
};

/**
 * Without a source, the arguments do not match the key specifications, but the destination is still created.
 */
function keysOfMerge(args: readonly string[]): KeyReference[] {
  return args.slice(1).map((_, at) => keyReference(at + 1, at === 0 ? 'RW access insert' : 'RO access'));
}

const runPfMerge: Run = (context, args, reply) => {
  const [, key = ''] = args;
  mergeKeys(context, [key], EXISTING.fill(0));
  UNION.set(EXISTING);
  const hasDense = mergeKeys(context, args.slice(2), UNION);
  const entry = context.keyspace.getForWrite(key, context.now);
  const value = plainOf((entry?.value ?? EMPTY_SKETCH) as StringValue);
  meter.work(3 * REGISTERS_STEPS);
  chargeForReading(value);
  if (isDense(value)) editString(context, key, entry, 0, (bytes) => raiseDenseTo(bytes, EXISTING, UNION));
  else if (hasDense) {
    const dense = new SparseSketch(textOf(value)).toDense() ?? rejectWith(CORRUPT);
    raiseDenseTo(dense, EXISTING, UNION);
    putString(context, key, entry, dense);
  } else raise(context, key, entry, marksBetween(EXISTING, UNION), true);
  // Redis reports a merge as an addition of elements.
  context.notify('$', 'pfadd', key);
  reply.ok();
};

// --- The table ---------------------------------------------------------------------------------------------

export const hyperLogLogCommands: readonly DataCommand[] = commandsOf('hyperloglog', [
  {
    name: 'pfadd',
    elementWidth: () => 1,
    direct: 'bounded',
    estimate: perArgument(5000),
    // Each element may take a pass over a sparse sketch.
    isUnbounded: ({ length }) => length > DIRECT_ARGUMENTS_MAX,
    arity: -2,
    flags: ['write', 'denyoom', 'fast'],
    keyUse: 'RW insert',
    usage: '<key> [<element> ...]',
    summary: 'Adds elements to a HyperLogLog; creates a missing one',
    since: '2.8.9',
    complexity: 'O(1) per element',
    run: runPfAdd,
  },
  {
    name: 'pfcount',
    arity: -2,
    flags: ['readonly'],
    keys: ALL_KEYS,
    keySpecs: [
      {
        ...keysAt(1, 'RW access', 0),
        notes: 'RW because it may change the internal representation of the key, and propagate to replicas',
      },
    ],
    scriptSteps: allRegisters,
    usage: '<key> [<key> ...]',
    summary: 'Estimates the number of distinct elements added to HyperLogLogs',
    differs: 'Never writes, not even the cached count.',
    since: '2.8.9',
    complexity: 'O(1) for one unchanged key, otherwise O(N) where N is the number of keys',
    run: runPfCount,
  },
  {
    name: 'pfmerge',
    estimate: times(10, allRegisters),
    arity: -2,
    flags: ['write', 'denyoom'],
    keys: ALL_KEYS,
    keySpecs: [keysAt(1, 'RW access insert'), keysAt(2, 'RO access', 0)],
    findKeys: keysOfMerge,
    legacy: { before: FORMAT_OF.redis8, findKeys: (args) => (args.length > 2 ? keysOfMerge(args) : []) },
    scriptSteps: allRegisters,
    usage: '<destkey> [<sourcekey> ...]',
    summary: 'Merges HyperLogLogs into the one at the destination key; creates a missing one',
    since: '2.8.9',
    complexity: 'O(N) where N is the number of keys',
    run: runPfMerge,
  },
]);
