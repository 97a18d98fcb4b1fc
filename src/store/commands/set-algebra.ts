/** Commands that combine sets. */
import type { DataCommand, Run } from '../command.ts';
import { type Context, readAs, removeKey } from '../context.ts';
import { SYNTAX_ERROR, rejectWith } from '../errors.ts';
import { clampInteger, parseInteger } from '../base/integer.ts';
import { keysAt, keysCountedAt } from '../key-specs.ts';
import { replyStrings } from '../reply.ts';
import { allUnderKeys } from '../scripts/costs.ts';
import type { Named } from '../types/member-table.ts';
import { MemberSet } from '../types/set.ts';
import { differenceOf, intersect, unionOf } from '../types/set-algebra.ts';
import { ALL_KEYS, NO_KEYS } from './positions.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf, type DataRow } from './rows.ts';
import { LargeMap } from '../base/large-map.ts';
import { MAP_ENTRY_BYTES, meter, SLOT_BYTES } from '../base/meter.ts';
import { rebuiltValues } from '../estimate.ts';
import { searchSteps } from '../base/steps.ts';
import { heldValues } from './elements.ts';

type Sets = readonly (MemberSet | undefined)[];

/**
 * Returns the sets under the keys. Rejects a value of another type, even if the earlier keys already
 * determine the result.
 */
function setsAt(context: Context, keys: readonly string[]): Sets {
  return heldValues(context, keys, (key) => readAs(context, key, MemberSet));
}

function isPresent(set: MemberSet | undefined): set is MemberSet {
  return set !== undefined;
}

/** Calls `visit` for each member that is in all sets, until `visit` returns false. A missing set is empty. */
function intersectAll(sets: Sets, visit: (member: Named) => boolean | void): void {
  if (sets.every(isPresent)) intersect(sets, visit);
}

function intersectionOf(sets: Sets): MemberSet {
  const intersection = new MemberSet();
  intersectAll(sets, (member) => void intersection.addShared(member));
  return intersection;
}

function difference([first, ...others]: Sets): MemberSet {
  return first === undefined ? new MemberSet() : differenceOf(first, others.filter(isPresent));
}

function union(sets: Sets): MemberSet {
  return unionOf(sets.filter(isPresent));
}

/** Replies with the names that `combine` passes to its second argument. */
function runCombine(combine: (sets: Sets, visit: (name: string) => void) => void): Run {
  return (context, args, reply) => {
    const sets = setsAt(context, args.slice(1));
    const names: string[] = [];
    combine(sets, (name) => {
      meter.charge(SLOT_BYTES);
      meter.requireLength(names.push(name));
    });
    replyStrings(reply, names, 'set');
  };
}

const runSinter = runCombine((sets, visit) => intersectAll(sets, ({ name }) => visit(name)));
const runSdiff = runCombine((sets, visit) => difference(sets).visit(visit));

/**
 * SUNION. Collects the members in a hash map rather than a `MemberSet`, which takes a third of the time. The
 * order of a `MemberSet` is not needed here.
 */
const runSunion = runCombine((sets, visit) => {
  const names = new LargeMap<string, true>();
  const add = (name: string): void => {
    const { size } = names;
    meter.work(searchSteps(size, name));
    names.set(name, true);
    if (names.size > size) meter.charge(MAP_ENTRY_BYTES);
  };
  for (const set of sets) set?.visit(add);
  names.forEach((_true, name) => visit(name));
});

/** Stores the result under the first key. Removes that key if the result is empty. */
function runStore(event: string, combine: (sets: Sets) => MemberSet): Run {
  return (context, args, reply) => {
    const sets = setsAt(context, args.slice(2));
    const result = combine(sets);
    const key = args[1] ?? '';
    const { keyspace } = context;
    const existed = keyspace.getForWrite(key, context.now) !== undefined;
    if (result.size > 0) {
      keyspace.set(key, result, 0);
      context.databases.copiedBytes += result.bytes;
      context.notify('s', event, key);
    } else if (existed) removeKey(context, key);
    reply.integer(result.size);
  };
}

/** Parses the LIMIT of SINTERCARD and ZINTERCARD: the maximum count, or 0 for no limit. */
export function parseLimit(reader: OptionReader): number {
  const limit = reader.integer("ERR LIMIT can't be negative");
  return limit < 0 ? rejectWith("ERR LIMIT can't be negative") : clampInteger(limit);
}

const runSintercard: Run = (context, args, reply) => {
  const count = parseInteger(args[1] ?? '');
  if (count === undefined || count < 1) rejectWith('ERR numkeys should be greater than 0');
  if (count > args.length - 2) rejectWith("ERR Number of keys can't be greater than number of args");
  const end = 2 + Number(count);
  let limit = 0;
  const reader = new OptionReader(args, end);
  while (reader.left > 0) {
    if (reader.word() !== 'limit') rejectWith(SYNTAX_ERROR);
    limit = parseLimit(reader);
  }
  const sets = setsAt(context, args.slice(2, end));
  let found = 0;
  intersectAll(sets, () => ++found !== limit);
  reply.integer(found);
};

// --- The table ---------------------------------------------------------------------------------------------

const combined: Omit<DataRow, 'name' | 'summary' | 'complexity' | 'run'> = {
  arity: -2,
  flags: ['readonly'],
  keys: ALL_KEYS,
  scriptSteps: allUnderKeys,
  estimate: rebuiltValues,
  since: '1.0.0',
};

const stored: Omit<DataRow, 'name' | 'summary' | 'complexity' | 'run'> = {
  ...combined,
  arity: -3,
  flags: ['write', 'denyoom'],
  keySpecs: [keysAt(1, 'OW update'), keysAt(2, 'RO access', 0)],
};

export const setAlgebraCommands: readonly DataCommand[] = commandsOf('set', [
  {
    ...combined,
    name: 'sinter',
    usage: '<key> [<key> ...]',
    summary: 'Returns the members that all given sets have in common',
    complexity: 'O(N * M) where N is the number of members of the smallest set, M that of sets',
    run: runSinter,
  },
  {
    ...combined,
    name: 'sintercard',
    arity: -3,
    flags: ['readonly', 'movablekeys'],
    keys: NO_KEYS,
    keySpecs: [keysCountedAt(1, 'RO access')],
    since: '7.0.0',
    usage: '<numkeys> <key> [<key> ...] [LIMIT <limit>]',
    summary: 'Returns how many members the given sets have in common',
    complexity: 'O(N * M) where N is the number of members of the smallest set, M that of sets',
    run: runSintercard,
  },
  {
    ...stored,
    name: 'sinterstore',
    usage: '<destination> <key> [<key> ...]',
    summary: 'Stores the members that all given sets have in common',
    complexity: 'O(N * M) where N is the number of members of the smallest set, M that of sets',
    run: runStore('sinterstore', intersectionOf),
  },
  {
    ...combined,
    name: 'sunion',
    usage: '<key> [<key> ...]',
    summary: 'Returns the members of all given sets, without duplicates',
    complexity: 'O(N) where N is the number of members of all sets',
    run: runSunion,
  },
  {
    ...stored,
    name: 'sunionstore',
    usage: '<destination> <key> [<key> ...]',
    summary: 'Stores the members of all given sets, without duplicates',
    complexity: 'O(N) where N is the number of members of all sets but the largest',
    run: runStore('sunionstore', union),
  },
  {
    ...combined,
    name: 'sdiff',
    usage: '<key> [<key> ...]',
    summary: 'Returns the members of the first set that are in none of the others',
    complexity: 'O(N) where N is the number of members of all sets',
    run: runSdiff,
  },
  {
    ...stored,
    name: 'sdiffstore',
    usage: '<destination> <key> [<key> ...]',
    summary: 'Stores the members of the first set that are in none of the others',
    complexity: 'O(N) where N is the number of members of all sets',
    run: runStore('sdiffstore', difference),
  },
]);
