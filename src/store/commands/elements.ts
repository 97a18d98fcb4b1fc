/** Helpers shared by the collection types: reading many, scanning, and choosing random elements. */
import { clampInteger } from '../base/integer.ts';
import type { Run } from '../command.ts';
import { type Context, readAs } from '../context.ts';
import { rejectWith, SYNTAX_ERROR } from '../errors.ts';
import type { ReplyWriter } from '../reply.ts';
import type { Collection, CollectionClass } from '../types/collection.ts';
import { type Choices, chooseOne, REPEATS_MAX, writeChosen } from '../types/random-choice.ts';
import { integerArgument } from './option-reader.ts';
import { INVALID_CURSOR, NameFilter, parseCursor, parseScanOptions } from './scan-options.ts';
import { FORMAT_OF, hasNewOptions } from '../entry-format.ts';
import { meter, SLOT_BYTES } from '../base/meter.ts';
import { VISIT_STEPS } from '../base/steps.ts';
import { LargeMap } from '../base/large-map.ts';

const LONG_MAX = 2n ** 63n - 1n;

/** Reads the collections of many keys, and charges for holding them. A repeated key shares its copy. */
export function heldValues<C extends Collection>(
  { keyspace }: Context,
  keys: readonly string[],
  read: (key: string) => C | undefined,
): (C | undefined)[] {
  const held = new LargeMap<string, C>();
  return keys.map((key) => {
    const value = read(key);
    meter.charge(keyspace.readCopyBytes(value));
    if (value !== undefined && held.get(key) === undefined) held.set(key, value);
    return held.get(key);
  });
}

interface Scanner<C, E> {
  readonly scan: (
    collection: C,
    cursor: number,
    count: number,
    now: number,
    visit: (element: E) => void,
  ) => number;
  readonly nameOf: (element: E) => string;
  /** The option that requests only names, without values or scores. */
  readonly namesOnly?: string;
  /** The number of reply items that `write` writes for each element. */
  readonly width: 1 | 2;
  readonly write: (element: E, reply: ReplyWriter, context: Context) => void;
}

/** A packed sorted set has no index by hash, so each step of a scan hashes and orders all members. */
function payForOrdering({ format }: Context, { encoding, bytes, savedBytes }: Collection): void {
  if (format >= FORMAT_OF.packingByTotalSize && encoding === 'skiplist' && savedBytes !== 0)
    meter.work(bytes / 2);
}

/** Creates the handler of HSCAN, SSCAN or ZSCAN. */
export function scanOf<C extends Collection, E>(
  type: CollectionClass<C>,
  { scan, nameOf, namesOnly, width, write }: Scanner<C, E>,
): Run {
  return (context, args, reply) => {
    const cursor = parseCursor(context, args[2] ?? '') ?? rejectWith(INVALID_CURSOR);
    const collection = readAs(context, args[1] ?? '', type);
    const found: E[] = [];
    let next = 0;
    let bare = false;
    // Redis checks the options only if there is something to scan.
    if (collection !== undefined) {
      const bareOption = hasNewOptions(context) ? namesOnly : undefined;
      const options = parseScanOptions(context, args, 3, false, bareOption);
      const { pattern, count } = options;
      bare = options.namesOnly;
      payForOrdering(context, collection);
      const names = new NameFilter(context, pattern);
      next = scan(collection, cursor, count, context.now, (element) => {
        meter.work(VISIT_STEPS);
        if (!names.matches(nameOf(element))) return;
        meter.charge(SLOT_BYTES);
        meter.requireLength(found.push(element));
      });
      if (names.error !== null) rejectWith(names.error);
    }
    reply.array(2);
    reply.bulk(String(next));
    reply.array(bare ? found.length : width * found.length);
    for (const element of found) {
      if (bare) reply.bulk(nameOf(element));
      else write(element, reply, context);
    }
  };
}

interface Sampler<C, E> {
  readonly choicesOf: (collection: C, context: Context) => Choices<E>;
  readonly nameOf: (element: E) => string;
  /** The option that adds each element's value or score to the reply. */
  readonly more: { readonly option: string; readonly write: (element: E, reply: ReplyWriter) => void } | null;
}

/** Creates the handler of HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. */
export function randomOf<C extends Collection, E>(
  type: CollectionClass<C>,
  { choicesOf, nameOf, more }: Sampler<C, E>,
): Run {
  return (context, args, reply) => {
    const choice = args.length > 2 ? parseChoice(args, more?.option ?? null) : null;
    const collection = readAs(context, args[1] ?? '', type);
    const choices = collection && choicesOf(collection, context);
    if (choice === null) {
      const element = choices && chooseOne(choices, () => context.random());
      reply.bulk(element === undefined ? null : nameOf(element));
      return;
    }
    const { count, withMore } = choice;
    writeChosen(choices, count, context, reply, withMore, (element) => {
      if (withMore) reply.pair();
      reply.bulk(nameOf(element));
      if (withMore) more?.write(element, reply);
    });
  };
}

interface Choice {
  /** A negative count requests that many elements, chosen independently, so elements may repeat. */
  readonly count: number;
  readonly withMore: boolean;
}

/**
 * Parses the arguments that follow the key. `option`: the command's option that adds values or scores, if it
 * has one.
 */
function parseChoice(args: readonly string[], option: string | null): Choice {
  if (option === null && args.length > 3) rejectWith(SYNTAX_ERROR);
  const count = integerArgument(args[2]);
  requireNegatable(count);
  const withMore = args.length > 3;
  if (args.length > 4 || (withMore && args[3]?.toLowerCase() !== option)) rejectWith(SYNTAX_ERROR);
  const half = LONG_MAX / 2n;
  if ((withMore && (count < -half || count > half)) || count < -REPEATS_MAX)
    rejectWith('ERR value is out of range');
  return { count: clampInteger(count), withMore };
}

/** Rejects the lowest 64-bit integer as a count, as Redis does, because it has no absolute value. */
export function requireNegatable(count: number | bigint): void {
  if (count < -LONG_MAX)
    rejectWith(`ERR value is out of range, value must between -${LONG_MAX} and ${LONG_MAX}`);
}
