/**
 * SORT and SORT_RO: sort the elements of a list, set or sorted set, by their own values or by the values of
 * other keys.
 *
 * A pattern maps each element to another key. For the element 7, `weight_*` refers to the string at
 * `weight_7`, and `user_*->age` to the field `age` of the hash at `user_7`. A pattern without an asterisk
 * refers to no key: with BY it disables sorting, and with GET it returns null. The exception is `GET #`,
 * which returns the element itself.
 */
import { cString } from '../base/c-string.ts';
import { compare } from '../base/compare.ts';
import { type DataCommand, type Estimate, type Run } from '../command.ts';
import { type Context, removeKey } from '../context.ts';
import { parseDouble } from '../base/double.ts';
import { SYNTAX_ERROR, WRONG_TYPE, rejectWith } from '../errors.ts';
import { keyReference, keysAt, unknownKeys } from '../key-specs.ts';
import type { ReplyWriter } from '../reply.ts';
import { allUnderKeys } from '../scripts/costs.ts';
import { Hash } from '../types/hash.ts';
import { List } from '../types/list.ts';
import { MemberSet } from '../types/set.ts';
import { SortedSet } from '../types/sorted-set.ts';
import { isString, PACKED_STRING_BYTES_MAX, MAX_STRING_BYTES, textOf } from '../types/value.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import { ELEMENT_OVERHEAD_BYTES } from '../types/collection.ts';
import { followsRedis8, FORMAT_OF } from '../entry-format.ts';
import { rebuiltValues } from '../estimate.ts';
import { APPEND_STEPS, keySteps, sortSteps, sortWithProgress, VISIT_STEPS } from '../base/steps.ts';

// --- Options -----------------------------------------------------------------------------------------------

type Pattern =
  | { readonly kind: 'element' }
  | { readonly kind: 'nothing' }
  /**
   * A pattern that refers to another key. If `field` is null it reads that key's string, otherwise a field of
   * its hash.
   */
  | {
      readonly kind: 'key';
      readonly before: string;
      readonly after: string;
      readonly field: string | null;
    };

function parsePattern(text: string): Pattern {
  if (text === '#') return { kind: 'element' };
  const asterisk = text.indexOf('*');
  if (asterisk === -1) return { kind: 'nothing' };
  const before = text.slice(0, asterisk);
  const arrow = text.indexOf('->', asterisk + 1);
  // A trailing `->` without a field name is part of the key name.
  if (arrow === -1 || arrow + 2 === text.length)
    return { kind: 'key', before, after: text.slice(asterisk + 1), field: null };
  return { kind: 'key', before, after: text.slice(asterisk + 1, arrow), field: text.slice(arrow + 2) };
}

interface Options {
  descending: boolean;
  /** Compare bytes instead of numbers. */
  alpha: boolean;
  /** The elements keep their present order. */
  unsorted: boolean;
  /** The BY pattern. Null to sort by the elements themselves. */
  by: Pattern | null;
  /** The GET patterns. Empty to return the elements themselves. */
  gets: Pattern[];
  skipped: number;
  /** The count of LIMIT. Negative for all elements. */
  count: number;
  /** The destination key of STORE. Null if the result is returned in the reply. */
  target: string | null;
}

/** Parses the options that follow the key. */
function parseOptions(args: readonly string[], mayStore: boolean): Options {
  const options: Options = {
    descending: false,
    alpha: false,
    unsorted: false,
    by: null,
    gets: [],
    skipped: 0,
    count: -1,
    target: null,
  };
  const reader = new OptionReader(args, 2);
  while (reader.left > 0) {
    const word = reader.word();
    if (word === 'asc') options.descending = false;
    else if (word === 'desc') options.descending = true;
    else if (word === 'alpha') options.alpha = true;
    else if (word === 'limit' && reader.left > 1) {
      options.skipped = Math.max(0, reader.clamped());
      options.count = reader.clamped();
    } else if (word === 'by') {
      options.by = parsePattern(reader.value());
      // A BY pattern that refers to no key disables sorting, even if another BY follows.
      options.unsorted ||= options.by.kind !== 'key';
    } else if (word === 'get') options.gets.push(parsePattern(reader.value()));
    else if (word === 'store' && mayStore) options.target = reader.value();
    else rejectWith(SYNTAX_ERROR);
  }
  return options;
}

// --- Order -------------------------------------------------------------------------------------------------

/**
 * Returns the value that a pattern refers to for an element; undefined if it is missing or of another type.
 */
function lookUp({ keyspace, now }: Context, pattern: Pattern, element: string): string | undefined {
  meter.work(APPEND_STEPS);
  switch (pattern.kind) {
    case 'element':
      return element;
    case 'nothing':
      return undefined;
    case 'key': {
      const { before, after } = pattern;
      // The key name would exceed the maximum string length, so the key cannot exist.
      if (before.length + element.length + after.length > MAX_STRING_BYTES) return undefined;
      const key = before + element + after;
      meter.work(2 * keySteps(key));
      const value = keyspace.get(key, now)?.value;
      if (value === undefined) return undefined;
      let text: string | undefined;
      if (pattern.field !== null) text = value instanceof Hash ? value.get(pattern.field, now) : undefined;
      else if (isString(value)) text = textOf(value);
      // A value that is packed is copied into a new string when it is read.
      if (text !== undefined) meter.charge(OBJECT_BYTES + Math.min(text.length, PACKED_STRING_BYTES_MAX));
      return text;
    }
  }
}

/** Parses the whole text as C's `strtod` does. Leading whitespace and an empty string are valid. */
function parseWeight(text: string): number | undefined {
  meter.work(text.length);
  const exact = parseDouble(text);
  if (exact !== undefined) return exact;
  const whole = cString(text);
  return whole === '' ? 0 : parseDouble(whole.replace(/^[ \t\n\v\f\r]+/, ''));
}

interface Weighed<W> {
  readonly element: string;
  readonly weight: W;
}

const WEIGHT_STEPS = 150;

function sortItems<W>(items: Weighed<W>[], order: (a: Weighed<W>, b: Weighed<W>) => number): Weighed<W>[] {
  let bytes = 0;
  for (const { element, weight } of items) bytes += (typeof weight === 'string' ? weight : element).length;
  meter.work(sortSteps(items.length, bytes));
  return sortWithProgress(items, order);
}

/**
 * Returns the first `count` elements in the stable sort order of their weights. If `count` is small, most
 * elements are only compared with the last of the best ones found so far, and their weights are garbage
 * before a collection would have to move them.
 */
function firstOf<W>(
  elements: readonly string[],
  count: number,
  weigh: (element: string) => W,
  order: (a: Weighed<W>, b: Weighed<W>) => number,
): string[] {
  let first: Weighed<W>[] = [];
  let last: Weighed<W> | undefined;
  for (const element of elements) {
    const item = { element, weight: weigh(element) };
    meter.work(WEIGHT_STEPS + element.length);
    if (last !== undefined && order(item, last) >= 0) continue;
    first.push(item);
    if (first.length < 2 * count) continue;
    first = sortItems(first, order).slice(0, count);
    last = first.at(-1);
  }
  return sortItems(first, order)
    .slice(0, count)
    .map(({ element }) => element);
}

/** Sorts by numeric weight, and breaks ties by the bytes of the elements. */
function sortByNumber(
  context: Context,
  elements: readonly string[],
  options: Options,
  count: number,
): string[] {
  const { by, descending } = options;
  const weigh = (element: string): number => {
    const text = by === null ? element : lookUp(context, by, element);
    const weight = text === undefined ? 0 : parseWeight(text);
    return weight ?? rejectWith("ERR One or more scores can't be converted into double");
  };
  const sign = descending ? -1 : 1;
  const order = (a: Weighed<number>, b: Weighed<number>): number =>
    sign * (compare(a.weight, b.weight) || compare(a.element, b.element));
  return firstOf(elements, count, weigh, order);
}

/** Sorts by bytes. Elements without a value come first, and equal ones keep their order. */
function sortByBytes(
  context: Context,
  elements: readonly string[],
  options: Options,
  count: number,
): string[] {
  const { by, descending, target } = options;
  const weigh = (element: string): string | undefined => {
    const text = by === null ? element : lookUp(context, by, element);
    // As in Redis, bytes after a zero byte are compared only if the result is stored.
    return text === undefined || target !== null ? text : cString(text);
  };
  const sign = descending ? -1 : 1;
  const order = (a: Weighed<string | undefined>, b: Weighed<string | undefined>): number => {
    if (a.weight === undefined || b.weight === undefined)
      return sign * (Number(a.weight !== undefined) - Number(b.weight !== undefined));
    return sign * compare(a.weight, b.weight);
  };
  return firstOf(elements, count, weigh, order);
}

// --- The commands ------------------------------------------------------------------------------------------

type Source = List | MemberSet | SortedSet;

/** Returns the range `[start, end)` that LIMIT selects from `size` elements. */
function wanted({ skipped, count }: Options, size: number): readonly [number, number] {
  const start = Math.min(skipped, size);
  return [start, count < 0 ? size : Math.min(size, start + count)];
}

/** Returns the elements `[start, end)` in their stored order, or in reverse. */
function inStoredOrder(source: Source, backwards: boolean, start: number, end: number): string[] {
  // The members of an integer set must be converted to strings, which takes additional memory and time.
  meter.charge((source instanceof MemberSet ? 2 : 1) * SLOT_BYTES * (end - start));
  meter.requireLength(end - start);
  meter.work((VISIT_STEPS + (source instanceof MemberSet ? APPEND_STEPS : 0)) * (end - start));
  const elements: string[] = [];
  // A set has no order to reverse.
  const [from, to] =
    backwards && !(source instanceof MemberSet) ? [source.size - end, source.size - start] : [start, end];
  if (source instanceof List) source.visit(from, to, (element) => void elements.push(element));
  else if (source instanceof SortedSet) source.visit({ from, to }, ({ name }) => void elements.push(name));
  else
    source.visit((name) => {
      if (elements.length === to - from) return false;
      elements.push(name);
      return true;
    }, from);
  return backwards && !(source instanceof MemberSet) ? elements.reverse() : elements;
}

/** Returns the selected elements in order. */
function sorted(context: Context, source: Source, options: Options): string[] {
  const [start, end] = wanted(options, source.size);
  // A result that is stored or returned to a script must not depend on the internal order of a set.
  const isKept = options.target !== null || (context.isInScript === true && followsRedis8(context));
  const byName = options.unsorted && isKept && source instanceof MemberSet;
  if (options.unsorted && !byName) return inStoredOrder(source, options.descending, start, end);
  const elements = inStoredOrder(source, false, 0, source.size);
  meter.charge((OBJECT_BYTES + SLOT_BYTES) * elements.length + 2 * SLOT_BYTES * end);
  const all = byName
    ? sortByBytes(context, elements, { ...options, by: null }, end)
    : options.alpha
      ? sortByBytes(context, elements, options, end)
      : sortByNumber(context, elements, options, end);
  return all.slice(start, end);
}

function runSort(mayStore: boolean): Run {
  return (context, args, reply) => {
    const options = parseOptions(args, mayStore);
    const source = context.keyspace.get(args[1] ?? '', context.now)?.value ?? new List();
    if (!(source instanceof List || source instanceof MemberSet || source instanceof SortedSet))
      rejectWith(WRONG_TYPE);
    const elements = sorted(context, source, options);
    const { gets, target } = options;
    meter.charge(SLOT_BYTES * elements.length * gets.length);
    meter.requireLength(elements.length * gets.length);
    // Fail early if the result cannot fit in memory.
    if (target !== null && gets.length > 1)
      meter.requireData(ELEMENT_OVERHEAD_BYTES * elements.length * gets.length);
    const results: (string | undefined)[] =
      gets.length === 0
        ? elements
        : elements.flatMap((element) => gets.map((pattern) => lookUp(context, pattern, element)));
    if (target === null) {
      reply.array(results.length);
      for (const result of results) reply.bulk(result ?? null);
    } else store(context, target, results, reply);
  };
}

function store(
  context: Context,
  target: string,
  results: readonly (string | undefined)[],
  reply: ReplyWriter,
): void {
  const { keyspace, now } = context;
  if (results.length > 0) {
    const list = new List();
    for (const result of results) list.push('tail', result ?? '');
    keyspace.set(target, list, 0);
    context.databases.copiedBytes += list.bytes;
    context.notify('l', 'sortstore', target);
  } else if (keyspace.getForWrite(target, now) !== undefined) removeKey(context, target);
  reply.integer(results.length);
}

/**
 * Returns a function that finds the source key and the destination of the last STORE, which is the one that
 * is used. `options`: the number of arguments of each option that takes any.
 */
function keysOfSort(options: Readonly<Record<string, number>>): NonNullable<DataCommand['findKeys']> {
  const counts = new Map(Object.entries(options));
  return (args) => {
    const keys = [keyReference(1, 'RO access')];
    for (let position = 2; position < args.length; position++) {
      const word = (args[position] ?? '').toLowerCase();
      if (word === 'store' && position + 1 < args.length) keys[1] = keyReference(position + 1, 'OW update');
      position += counts.get(word) ?? 0;
    }
    return keys;
  };
}

/** Each BY or GET takes two arguments, and may look up a key for every element. */
const sortEstimate: Estimate = (command, args, keyspace) =>
  (args.length / 2) * rebuiltValues(command, args, keyspace);

const SORTED = [
  keysAt(1, 'RO access'),
  unknownKeys(
    'pattern',
    'RO access',
    "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content of the key we sort",
  ),
];

const shared = {
  readsPatterns: true,
  arity: -2,
  complexity: 'O(N+M*log(M)) where N is the number of elements to sort and M that of those returned',
} as const;

export const sortCommands: readonly DataCommand[] = commandsOf('generic', [
  {
    ...shared,
    name: 'sort',
    feeds: 'any',
    flags: ['write', 'denyoom', 'movablekeys'],
    keySpecs: [
      ...SORTED,
      unknownKeys(
        'destination',
        'OW update',
        "For the optional STORE keyword. It is marked 'unknown' because the keyword can appear anywhere in the argument array",
      ),
    ],
    findKeys: keysOfSort({ limit: 2, get: 1, by: 1, store: 1 }),
    // As in Redis 7.0, a destination that is named like an option hides a later STORE.
    legacy: { before: FORMAT_OF.replyOnlyCalls, findKeys: keysOfSort({ limit: 2, get: 1, by: 1 }) },
    scriptSteps: allUnderKeys,
    estimate: sortEstimate,
    categories: ['write', 'set', 'sortedset', 'list', 'slow', 'dangerous'],
    usage:
      '<key> [BY <pattern>] [LIMIT <offset> <count>] [GET <pattern> ...] [ASC|DESC] [ALPHA] [STORE <destination>]',
    summary: 'Sorts the elements of a list, set or sorted set; returns or stores the result',
    since: '1.0.0',
    run: runSort(true),
    runWithoutStore: runSort(false),
  },
  {
    ...shared,
    name: 'sort_ro',
    flags: ['readonly', 'movablekeys'],
    keySpecs: SORTED,
    findKeys: () => [keyReference(1, 'RO access')],
    scriptSteps: allUnderKeys,
    estimate: sortEstimate,
    categories: ['read', 'set', 'sortedset', 'list', 'slow', 'dangerous'],
    usage: '<key> [BY <pattern>] [LIMIT <offset> <count>] [GET <pattern> ...] [ASC|DESC] [ALPHA]',
    summary: 'Sorts the elements of a list, set or sorted set; never stores the result',
    since: '7.0.0',
    run: runSort(false),
  },
]);
