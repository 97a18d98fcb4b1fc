/**
 * Where the keys of a command are and how the command uses each of them, in the form of Redis's key
 * specifications. COMMAND reports them to clients, and `acl/permissions.ts` checks a user's key permissions
 * by them.
 *
 * Most specifications follow from a command's row: the keys at its positions are read, and also changed if
 * the command writes. A row sets `keyUse` for any other use, and `keySpecs` where positions are not enough.
 */
import { clampInteger, parseInteger } from './base/integer.ts';

/**
 * RO, RW, OW and RM: the value is read, changed, overwritten or removed as a whole. `access`: content that a
 * client stored is returned. `insert`, `update` and `delete`: how that content may be changed.
 */
export type KeyFlag =
  | 'RO'
  | 'RW'
  | 'OW'
  | 'RM'
  | 'access'
  | 'update'
  | 'insert'
  | 'delete'
  /** The argument is not a key, but requests are routed as if it were one. */
  | 'not_key'
  /** The use of the key depends on other arguments; `findKeys` decides. */
  | 'variable_flags';

export interface KeySpec {
  readonly flags: readonly KeyFlag[];
  /**
   * Where the search for keys starts: at an argument index, or after a keyword at position `from` or later.
   */
  readonly begin: { readonly index: number } | { readonly keyword: string; readonly from: number } | null;
  /**
   * Which arguments are keys. `last`: distance from the first key to the last, or negative, counted from the
   * end. `share`: only the first 1/`share` of the remaining arguments are keys; 0: all. `first`: distance
   * from the number of keys to the first key.
   */
  readonly find:
    | { readonly last: number; readonly step: number; readonly share: number }
    | { readonly first: number; readonly step: number }
    | null;
  readonly notes?: string;
  /** Name of the argument in `usage`, where the specification can't locate it. */
  readonly argument?: string;
}

/** A key among the arguments of a request. */
export interface KeyReference {
  readonly position: number;
  readonly flags: readonly KeyFlag[];
}

/** Flag combinations as they are written in the command tables. */
export type KeyUse =
  | 'RO'
  | 'RO access'
  | 'RW access'
  | 'RW access delete'
  | 'RW access insert'
  | 'RW access update'
  | 'RW access update variable_flags'
  | 'RW delete'
  | 'RW delete variable_flags'
  | 'RW insert'
  | 'RW update'
  | 'RW update delete'
  | 'OW insert'
  | 'OW update'
  | 'RM delete'
  | 'not_key';

/** The part of a command's row that says which keys it uses. */
export interface KeyDeclaration {
  /**
   * Positions of the first key (0: no keys; the name is at 0) and of the last key (negative: counted from the
   * end), and the distance between keys.
   */
  readonly keys: { readonly first: number; readonly last: number; readonly step: number };
  /**
   * What the command uses besides the keys that it names.
   * - `allKeys`: the whole keyspace. A proxy runs it in all shards, which a transaction or script can't.
   * - `databases`: it exchanges whole databases, which is impossible with several shards.
   * - `cursor`: the slots that its cursor names. The cursor is where cluster clients expect a key.
   * - `unnamedKeys`: it may read any key of the shard that runs it.
   * - `everyShard`: state of which every shard has its own copy.
   */
  readonly scope?: 'allKeys' | 'databases' | 'cursor' | 'unnamedKeys' | 'everyShard';
  /** Where all keys are, and how each is used. */
  readonly keySpecs: readonly KeySpec[];
  /**
   * Finds the keys of a command whose `keySpecs` miss some keys or are sometimes wrong. The arguments may be
   * malformed.
   */
  readonly findKeys?: (args: readonly string[]) => readonly KeyReference[];
  /** May read keys whose names it builds from a pattern, as SORT does with BY and GET. */
  readonly readsPatterns?: true;
}

type Declaration = Pick<KeyDeclaration, 'keySpecs' | 'findKeys'>;

function flagsOf(use: KeyUse): KeyFlag[] {
  return use.split(' ') as KeyFlag[];
}

// --- Helpers for the command tables ------------------------------------------------------------------------

/** Keys from the argument at `first` to the one at `last` (negative: counted from the end). */
export function keysFrom(first: number, last: number, step: number, use: KeyUse): KeySpec {
  return {
    flags: flagsOf(use),
    begin: { index: first },
    find: { last: last < 0 ? last : last - first, step, share: 0 },
  };
}

/** `count` keys from the argument at `index` on; 0: all remaining arguments. */
export function keysAt(index: number, use: KeyUse, count = 1): KeySpec {
  return keysFrom(index, count === 0 ? -1 : index + count - 1, 1, use);
}

/** Keys that are preceded by their count (`numkeys`), which is the argument at `index`. */
export function keysCountedAt(index: number, use: KeyUse, step = 1): KeySpec {
  return { flags: flagsOf(use), begin: { index }, find: { first: 1, step } };
}

/** The key after a keyword or, with `half`, the first half of all arguments after it. */
export function keysAfter(keyword: string, from: number, use: KeyUse, half = false): KeySpec {
  return {
    flags: flagsOf(use),
    begin: { keyword, from },
    find: { last: half ? -1 : 0, step: 1, share: half ? 2 : 0 },
  };
}

/** Keys that no specification can locate. `argument` is their name in `usage`. */
export function unknownKeys(argument: string, use: KeyUse, notes: string): KeySpec {
  return { flags: flagsOf(use), begin: null, find: null, notes, argument };
}

/** Builds one result of a command's `findKeys` function. */
export function keyReference(position: number, use: KeyUse): KeyReference {
  return { position, flags: flagsOf(use) };
}

// --- Finding the keys of a request -------------------------------------------------------------------------

/** Whether any argument of the command is a key. */
export function hasKeys({ keySpecs }: Declaration): boolean {
  return keySpecs.some(({ flags }) => !flags.includes('not_key'));
}

/** Whether the command may read or change the keys of any slot. */
export function coversAllKeys({ scope }: KeyDeclaration): boolean {
  return scope === 'allKeys' || scope === 'databases';
}

/** Called for the key at `position`. `target` carries the caller's state, to avoid allocating a closure. */
type KeyVisitor<Target> = (
  target: Target,
  args: readonly string[],
  position: number,
  flags: readonly KeyFlag[],
) => void;

/**
 * Visits the keys among the arguments, including those flagged `not_key`. May visit fewer keys or none if the
 * arguments are malformed. This runs for every multi-key request to find its slot, so it builds no array
 * unless the command has `findKeys`.
 */
export function forEachKey<Target>(
  command: Declaration,
  args: readonly string[],
  visit: KeyVisitor<Target>,
  target: Target,
): void {
  const { keySpecs, findKeys } = command;
  if (findKeys !== undefined) {
    for (const { position, flags } of keyReferences(command, args)) visit(target, args, position, flags);
    return;
  }
  // If any specification does not match the arguments, no key is visited, not even those of earlier
  // specifications.
  for (let at = 1; at < keySpecs.length; at++) if (!locate(keySpecs[at], args)) return;
  for (let at = 0; at < keySpecs.length; at++) {
    const spec = keySpecs[at];
    if (spec === undefined || !locate(spec, args)) return;
    const { first, last, step } = located;
    for (let position = first; position <= last; position += step) visit(target, args, position, spec.flags);
  }
}

const addReference: KeyVisitor<KeyReference[]> = (references, _args, position, flags) =>
  void references.push({ position, flags });

/** Returns what `forEachKey` visits. */
export function keyReferences(command: Declaration, args: readonly string[]): readonly KeyReference[] {
  const { findKeys } = command;
  if (findKeys !== undefined) return args.length > 1 ? findKeys(args) : [];
  const references: KeyReference[] = [];
  forEachKey(command, args, addReference, references);
  return references;
}

/** The positions that `locate` found last. */
const located = { first: 0, last: 0, step: 1 };

/** Whether the arguments match the specification. If its keyword is absent, they match and contain no key. */
function locate(spec: KeySpec | undefined, args: readonly string[]): boolean {
  if (spec === undefined || spec.begin === null || spec.find === null) return false;
  const { begin, find } = spec;
  const start = 'index' in begin ? begin.index : positionAfterKeyword(begin, args);
  located.step = find.step;
  if (start === null) {
    located.first = 1;
    located.last = 0;
    return true;
  }
  if ('first' in find) {
    const count = clampInteger(parseInteger(args[start] ?? '') ?? 0);
    located.first = start + find.first;
    located.last = located.first + (count - 1) * find.step;
  } else {
    const { last, share } = find;
    const left = share === 0 ? args.length - start : Math.floor((args.length - start) / share);
    located.first = start;
    located.last = last < 0 ? start + left + last : start + last;
  }
  return located.first <= located.last && located.last < args.length;
}

function positionAfterKeyword(
  { keyword, from }: { readonly keyword: string; readonly from: number },
  args: readonly string[],
): number | null {
  for (let position = from; position < args.length; position++)
    if ((args[position] ?? '').toUpperCase() === keyword) return position + 1;
  return null;
}
