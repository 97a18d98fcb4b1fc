/** Commands for a single list. Pops and moves are in `list-pops.ts` and `list-moves.ts`. */
import type { DataCommand, Run } from '../command.ts';
import { changeAs, type Context, entryAs, readAs } from '../context.ts';
import { INDEX_OUT_OF_RANGE, NO_SUCH_KEY, rejectWith, SYNTAX_ERROR } from '../errors.ts';
import { clampInteger, type Integer } from '../base/integer.ts';
import { meter } from '../base/meter.ts';
import { V8_LIMITS } from '../base/v8-limits.ts';
import { replyIntegerOrNull } from '../reply.ts';
import { allUnderKeys } from '../scripts/costs.ts';
import { type End, List, type Search } from '../types/list.ts';
import { followsRedis8, FORMAT_OF } from '../entry-format.ts';
import { requireNegatable } from './elements.ts';
import { integerArgument, OptionReader } from './option-reader.ts';
import { commandsOf, type DataRow } from './rows.ts';
import { indexRange } from '../estimate.ts';

/** LPUSH and RPUSH. `onlyIfExists`: LPUSHX and RPUSHX. */
function runPush(end: End, onlyIfExists: boolean): Run {
  const event = end === 'head' ? 'lpush' : 'rpush';
  return (context, args, reply) => {
    const [, key = ''] = args;
    const entry = entryAs(context, key, List);
    if (entry === undefined && onlyIfExists) return reply.integer(0);
    const list = changeAs(context, key, List, entry);
    for (let at = 2; at < args.length; at++) list.push(end, args[at] ?? '');
    context.notify('l', event, key);
    reply.integer(list.size);
  };
}

const runLlen: Run = (context, args, reply) => {
  const list = readAs(context, args[1] ?? '', List);
  reply.integer(list?.size ?? 0);
};

/**
 * Converts inclusive indexes to the range `[start, end)`, or `[0, 0]` if it is empty. Negative indexes count
 * from the end.
 */
function rangeOf(size: number, first: Integer, last: Integer): readonly [number, number] {
  const start = Math.max(0, clampInteger(first) + (first < 0 ? size : 0));
  const end = Math.min(size, clampInteger(last) + (last < 0 ? size : 0) + 1);
  return start < end ? [start, end] : [0, 0];
}

const runLrange: Run = (context, args, reply) => {
  const [, key = '', first = '', last = ''] = args;
  const [from, to] = [integerArgument(first), integerArgument(last)];
  const list = readAs(context, key, List);
  const [start, end] = rangeOf(list?.size ?? 0, from, to);
  reply.array(end - start);
  list?.visit(start, end, (element) => reply.bulk(element));
};

const runLtrim: Run = (context, args, reply) => {
  const [, key = '', first = '', last = ''] = args;
  const [from, to] = [integerArgument(first), integerArgument(last)];
  const entry = entryAs(context, key, List);
  if (entry !== undefined) {
    // Counts as a modification even if no element is removed, as in Redis.
    context.keyspace.change(key, entry);
    const list = entry.value;
    const [start, end] = rangeOf(list.size, from, to);
    list.deleteRange(end, list.size);
    list.deleteRange(0, start);
    context.notify('l', 'ltrim', key);
  }
  reply.ok();
};

// --- By position -------------------------------------------------------------------------------------------

/** Returns the position for an index; a negative index counts from the end. May lie outside the list. */
function positionOf(list: List, index: Integer): number {
  return clampInteger(index) + (index < 0 ? list.size : 0);
}

const runLindex: Run = (context, args, reply) => {
  const [, key = '', position = ''] = args;
  const list = readAs(context, key, List);
  // As in Redis, which does not check the index if the key is missing.
  if (list === undefined) return reply.bulk(null);
  reply.bulk(list.at(positionOf(list, integerArgument(position))) ?? null);
};

const runLset: Run = (context, args, reply) => {
  const [, key = '', position = '', element = ''] = args;
  const entry = entryAs(context, key, List) ?? rejectWith(NO_SUCH_KEY);
  const index = integerArgument(position);
  const at = positionOf(entry.value, index);
  if (at < 0 || at >= entry.value.size) rejectWith(INDEX_OUT_OF_RANGE);
  context.keyspace.change(key, entry);
  entry.value.replaceAt(at, element);
  context.notify('l', 'lset', key);
  reply.ok();
};

// --- By value ----------------------------------------------------------------------------------------------

const NOT_FOUND = -1;

const runLinsert: Run = (context, args, reply) => {
  const [, key = '', where = '', pivot = '', element = ''] = args;
  const side = where.toLowerCase();
  if (side !== 'before' && side !== 'after') rejectWith(SYNTAX_ERROR);
  const entry = entryAs(context, key, List);
  if (entry === undefined) return reply.integer(0);
  const list = entry.value;
  const [at] = list.positionsOf(pivot, { from: 'head', skipped: 0, max: 1, depth: Infinity });
  if (at === undefined) return reply.integer(NOT_FOUND);
  context.keyspace.change(key, entry);
  list.insertAt(side === 'before' ? at : at + 1, element);
  context.notify('l', 'linsert', key);
  reply.integer(list.size);
};

/** Aborts a metered request that finds more positions than an array can hold. */
function positionsIn({ format }: Context, list: List | undefined, element: string, search: Search): number[] {
  if (list === undefined) return [];
  const { arrayLength } = V8_LIMITS;
  if (list.size <= arrayLength || format < FORMAT_OF.boundedMatches || meter.left === Infinity)
    return list.positionsOf(element, search);
  const found = list.positionsOf(element, { ...search, max: Math.min(search.max, arrayLength + 1) });
  meter.requireLength(found.length);
  return found;
}

const runLrem: Run = (context, args, reply) => {
  const [, key = '', amount = '', element = ''] = args;
  const count = integerArgument(amount);
  if (followsRedis8(context)) requireNegatable(count);
  const entry = entryAs(context, key, List);
  const from = count < 0 ? 'tail' : 'head';
  const max = Math.abs(clampInteger(count)) || Infinity;
  const found = positionsIn(context, entry?.value, element, { from, skipped: 0, max, depth: Infinity });
  if (entry !== undefined && found.length > 0) {
    context.keyspace.change(key, entry);
    entry.value.deleteAll(from === 'head' ? found : found.reverse());
    context.notify('l', 'lrem', key);
  }
  reply.integer(found.length);
};

interface PosOptions {
  /** Which match to start from, counting from 1. A negative rank searches from the tail. */
  rank: number;
  /** Null: reply with one position instead of an array. */
  count: number | null;
  depth: number;
}

const RANK_ZERO =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

/** Parses the options that follow the element in LPOS. */
function parsePosOptions(args: readonly string[]): PosOptions {
  const options: PosOptions = { rank: 1, count: null, depth: Infinity };
  const reader = new OptionReader(args, 3);
  while (reader.left > 0) {
    const word = reader.word();
    if (word === 'rank') {
      options.rank = reader.clamped();
      if (options.rank === 0) rejectWith(RANK_ZERO);
    } else if (word === 'count' || word === 'maxlen') {
      const negative = `ERR ${word.toUpperCase()} can't be negative`;
      const most = reader.clamped(negative);
      if (most < 0) rejectWith(negative);
      if (word === 'count') options.count = most;
      // 0 means no limit.
      else options.depth = most || Infinity;
    } else rejectWith(SYNTAX_ERROR);
  }
  return options;
}

const runLpos: Run = (context, args, reply) => {
  const [, key = '', element = ''] = args;
  const options = parsePosOptions(args);
  const list = readAs(context, key, List);
  const { rank, count, depth } = options;
  const from = rank < 0 ? 'tail' : 'head';
  const max = count === null ? 1 : count || Infinity;
  const found = positionsIn(context, list, element, { from, skipped: Math.abs(rank) - 1, max, depth });
  if (count === null) return replyIntegerOrNull(reply, found[0] ?? null);
  reply.array(found.length);
  for (const position of found) reply.integer(position);
};

// --- The table ---------------------------------------------------------------------------------------------

const push: DataRow = {
  name: 'lpush',
  direct: 'bounded',
  arity: -3,
  flags: ['write', 'denyoom', 'fast'],
  keyUse: 'RW insert',
  usage: '<key> <element> [<element> ...]',
  summary: 'Adds elements at the head of a list; creates a missing list',
  since: '1.0.0',
  complexity: 'O(1) per element',
  run: runPush('head', false),
};

export const listCommands: readonly DataCommand[] = commandsOf('list', [
  { ...push, feeds: 'first', elementWidth: () => 1 },
  {
    ...push,
    name: 'rpush',
    elementWidth: () => 1,
    direct: 'bounded',
    feeds: 'first',
    summary: 'Adds elements at the tail of a list; creates a missing list',
    run: runPush('tail', false),
  },
  {
    ...push,
    name: 'lpushx',
    direct: 'bounded',
    summary: 'Adds elements at the head of a list if the list exists',
    since: '2.2.0',
    run: runPush('head', true),
  },
  {
    ...push,
    name: 'rpushx',
    direct: 'bounded',
    summary: 'Adds elements at the tail of a list if the list exists',
    since: '2.2.0',
    run: runPush('tail', true),
  },
  {
    name: 'llen',
    arity: 2,
    flags: ['readonly', 'fast'],
    keyUse: 'RO',
    usage: '<key>',
    summary: 'Counts the elements of a list',
    since: '1.0.0',
    complexity: 'O(1)',
    run: runLlen,
  },
  {
    name: 'lrange',
    estimate: indexRange,
    arity: 4,
    flags: ['readonly'],
    usage: '<key> <start> <stop>',
    summary: 'Returns the elements of a list in a range of indexes',
    since: '1.0.0',
    complexity: 'O(log N + M) where M is the number of elements returned',
    run: runLrange,
  },
  {
    name: 'ltrim',
    direct: 'bounded',
    arity: 4,
    flags: ['write'],
    keyUse: 'RW delete',
    usage: '<key> <start> <stop>',
    summary: 'Removes all elements of a list outside a range of indexes',
    since: '1.0.0',
    complexity: 'O(N) where N is the number of elements removed',
    run: runLtrim,
  },
  {
    name: 'lindex',
    estimate: null,
    arity: 3,
    flags: ['readonly'],
    usage: '<key> <index>',
    summary: 'Returns the element at an index of a list',
    since: '1.0.0',
    complexity: 'O(log N)',
    run: runLindex,
  },
  {
    name: 'lset',
    direct: 'bounded',
    arity: 4,
    flags: ['write', 'denyoom'],
    keyUse: 'RW update',
    usage: '<key> <index> <element>',
    summary: 'Replaces the element at an index of a list',
    since: '1.0.0',
    complexity: 'O(log N)',
    run: runLset,
  },
  {
    name: 'linsert',
    direct: 'bounded',
    arity: 5,
    flags: ['write', 'denyoom'],
    keyUse: 'RW insert',
    scriptSteps: allUnderKeys,
    usage: '<key> BEFORE|AFTER <pivot> <element>',
    summary: 'Inserts an element before or after another element of a list',
    since: '2.2.0',
    complexity: 'O(N) where N is the number of elements up to the other one',
    run: runLinsert,
  },
  {
    name: 'lrem',
    direct: 'bounded',
    arity: 4,
    flags: ['write'],
    keyUse: 'RW delete',
    scriptSteps: allUnderKeys,
    usage: '<key> <count> <element>',
    summary: 'Removes elements equal to the given one from a list',
    since: '1.0.0',
    complexity: 'O(N)',
    run: runLrem,
  },
  {
    name: 'lpos',
    arity: -3,
    flags: ['readonly'],
    scriptSteps: allUnderKeys,
    usage: '<key> <element> [RANK <rank>] [COUNT <num-matches>] [MAXLEN <len>]',
    summary: 'Returns the indexes of elements equal to the given one',
    since: '6.0.6',
    complexity: 'O(N)',
    run: runLpos,
  },
]);
