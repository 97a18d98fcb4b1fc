/**
 * The commands whose keys may be in several slots, and how each is split into pieces of one slot.
 *
 * An *unconditional* split runs all its pieces, whatever they find, so it can be part of a transaction. A
 * *conditional* split decides from their replies whether to commit them, or to try other pieces.
 */
import type { Call } from '../../store/command.ts';
import { versionsCommand } from '../../store/commands/conditions.ts';
import { parseEnd } from '../../store/commands/list-pops.ts';
import { streamsOf } from '../../store/commands/one-key.ts';
import { permitCommand } from '../../store/commands/pure.ts';
import { keyReferences } from '../../store/key-specs.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { callOf } from '../../store/table.ts';
import type { Piece, Plan } from './plan.ts';
import {
  arrayOf,
  elementsOf,
  encode,
  isError,
  isSame,
  NULL_ARRAY,
  OK,
  ONE,
  scalarOf,
  ZERO,
} from './split-replies.ts';

/** Limit for the arguments that every piece repeats, such as options or a JSON path. */
export const REPEATED_BYTES_MAX = 1024;

export type Steps = ReturnType<Plan['steps']>;

/** A call with the database in which it runs. */
export type PlacedCall = Omit<Piece, 'slot'>;

export interface Division {
  readonly pieces: readonly Piece[];
  /** Returns the command's reply, given one reply for each piece. */
  combine(replies: readonly Uint8Array[]): Uint8Array;
}

/** A key with the arguments that belong to it, such as its value. */
type Item = readonly [key: string, ...rest: string[]];

/** The arguments of a command that treats all its keys alike. */
interface Items {
  readonly items: readonly Item[];
  readonly repeated: readonly string[];
  /** Returns the arguments that follow the command's name in a call for only these items. */
  readonly argsOf: (items: readonly Item[]) => readonly string[];
}

/** Returns null if the arguments are malformed, so that the command fails whatever its keys hold. */
type Layout = (args: readonly string[]) => Items | null;

/** `positions`: for each piece, the positions of its items among those of the command. */
type Combine = (replies: readonly Uint8Array[], positions: readonly (readonly number[])[]) => Uint8Array;

/** `repeats`: every piece repeats some arguments. `byKey`: one piece for each key, instead of each slot. */
type Split = { readonly layout: Layout; readonly repeats?: true } & (
  | { readonly combine: Combine; readonly byKey?: true }
  | { readonly steps: (call: PlacedCall, items: Items) => Steps }
);

// --- Layouts -----------------------------------------------------------------------------------------------

function itemsOf(args: readonly string[], width: number): Item[] {
  return Array.from({ length: args.length / width }, (_, at) => [
    args[at * width] ?? '',
    ...args.slice(at * width + 1, (at + 1) * width),
  ]);
}

/** Items of `width` arguments, followed by `trailing` others. */
function listed(width: number, trailing = 0): Layout {
  return (args) => {
    const end = args.length - trailing;
    if ((end - 1) % width !== 0) return null;
    const repeated = args.slice(end);
    const items = itemsOf(args.slice(1, end), width);
    return { items, repeated, argsOf: (some) => [...some.flat(), ...repeated] };
  };
}

/** A count, that many items of `width` arguments, and at least `trailing` others. */
function counted(width: number, trailing: number): Layout {
  return (args) => {
    const end = 2 + width * Number(args[1]);
    if (end + trailing > args.length) return null;
    const repeated = args.slice(end);
    const items = itemsOf(args.slice(2, end), width);
    return { items, repeated, argsOf: (some) => [String(some.length), ...some.flat(), ...repeated] };
  };
}

/** Options, STREAMS, all keys, and all IDs. */
const streams: Layout = (args) => {
  const { first } = streamsOf(args);
  const count = (args.length - first) / 2;
  if (!Number.isInteger(count)) return null;
  const repeated = args.slice(1, first);
  return {
    items: args.slice(first, first + count).map((key, at) => [key, args[first + count + at] ?? '']),
    repeated,
    argsOf: (some) => [...repeated, ...some.map(([key]) => key), ...some.map(([, id = '']) => id)],
  };
};

/** For the commands that move an element, which are not divided by their keys. */
const NO_ITEMS: Items = { items: [], repeated: [], argsOf: () => [] };

const withEnds: Layout = (args) =>
  args.slice(3).every((end) => parseEnd(end) !== undefined) ? NO_ITEMS : null;

// --- Pieces ------------------------------------------------------------------------------------------------

/** Returns the positions of the items, grouped by slot or one by one. */
function positionsOf({ items }: Items, byKey: boolean): number[][] {
  if (byKey) return items.map((_, at) => [at]);
  return [...Map.groupBy(items.keys(), (at) => keySlot(items[at]?.[0] ?? '')).values()];
}

function piecesOf(
  { command, args, database }: PlacedCall,
  { items, argsOf }: Items,
  groups: number[][],
): Piece[] {
  return groups.map((positions) => {
    const some = positions.map((at) => items[at] as Item);
    return { command, args: [args[0] ?? '', ...argsOf(some)], database, slot: keySlot(some[0]?.[0] ?? '') };
  });
}

/** Returns a malformed call with all its keys replaced by the first, which gets the same error. */
function inOneSlot(call: PlacedCall): Piece {
  const positions = new Set(keyReferences(call.command, call.args).map(({ position }) => position));
  const key = call.args.find((_, at) => positions.has(at)) ?? '';
  return { ...call, args: call.args.map((arg, at) => (positions.has(at) ? key : arg)), slot: keySlot(key) };
}

/** Returns the pieces that run `call`, whose first argument is its key, if the user may run `original`. */
export function permittedAs(original: PlacedCall, { command, args }: Call): Piece[] {
  const place = { database: original.database, slot: keySlot(args[1] ?? '') };
  return [
    { ...place, command: permitCommand, args: [permitCommand.name, ...original.args] },
    { ...place, command, args },
  ];
}

// --- Unconditional splits ----------------------------------------------------------------------------------

const inKeyOrder: Combine = (replies, positions) => {
  const elements = replies.flatMap(elementsOf);
  const ordered = [...elements];
  positions.flat().forEach((position, at) => (ordered[position] = elements[at] as Uint8Array));
  return arrayOf(ordered);
};

const summed: Combine = (replies) =>
  encode((reply) => reply.integer(replies.reduce((sum, each) => sum + Number(scalarOf(each)), 0)));

const streamsWithEntries: Combine = (replies) => {
  const found = replies.flatMap(elementsOf);
  return found.length === 0 ? NULL_ARRAY : encode((reply) => reply.names(found.length), found);
};

// --- Conditional splits ------------------------------------------------------------------------------------

/** Commits if every slot replies `success`. Otherwise the reply is the first other one. */
function allOrNothing(success: Uint8Array): (call: PlacedCall, items: Items) => Steps {
  return function* (call, items) {
    const replies = yield piecesOf(call, items, positionsOf(items, false));
    const failure = replies.find((reply) => !isSame(reply, success));
    return { reply: failure ?? success, applies: failure === undefined };
  };
}

/** Pops from every key, and then again from only the first that had elements. */
function* popFirst(call: PlacedCall, items: Items): Steps {
  const pieces = piecesOf(call, items, positionsOf(items, true));
  const replies = yield pieces;
  const [first = -1, second] = [...replies.keys()].filter((at) => !isSame(replies[at] ?? OK, NULL_ARRAY));
  const reply = replies[first] ?? NULL_ARRAY;
  if (first === -1 || isError(reply)) return { reply, applies: false };
  if (second === undefined) return { reply, applies: true };
  const [popped = reply] = yield pieces.slice(first, first + 1);
  return { reply: popped, applies: true };
}

function* moveElement(call: PlacedCall): Steps {
  const [, source = '', target = '', from = 'right', to = 'left'] = call.args;
  const pop = permittedAs(call, callOf([parseEnd(from) === 'head' ? 'lpop' : 'rpop', source]));
  const [, popped = OK] = yield pop;
  const element = scalarOf(popped);
  if (element === null) return { reply: popped, applies: false };
  const push = permittedAs(call, callOf([parseEnd(to) === 'head' ? 'lpush' : 'rpush', target, element]));
  const [, pushed = OK] = yield [...push, ...pop];
  return isError(pushed) ? { reply: pushed, applies: false } : { reply: popped, applies: true };
}

function* moveMember(call: PlacedCall): Steps {
  const [, source = '', target = '', member = ''] = call.args;
  const [, exists = ZERO, , removed = ZERO, , added = ZERO] = yield [
    ['exists', source],
    ['srem', source, member],
    ['sadd', target, member],
  ].flatMap((args) => permittedAs(call, callOf(args)));
  // The type of the target matters only if the source exists.
  const reply = isSame(exists, ZERO) ? ZERO : ([removed, added].find(isError) ?? removed);
  return { reply, applies: isSame(reply, ONE) };
}

// --- The table ---------------------------------------------------------------------------------------------

const SPLITS: ReadonlyMap<string, Split> = new Map<string, Split>([
  ['mget', { layout: listed(1), combine: inKeyOrder }],
  ['json.mget', { layout: listed(1, 1), repeats: true, combine: inKeyOrder }],
  [versionsCommand.name, { layout: listed(1), combine: inKeyOrder }],
  ['exists', { layout: listed(1), combine: summed }],
  ['touch', { layout: listed(1), combine: summed }],
  ['del', { layout: listed(1), combine: summed }],
  ['unlink', { layout: listed(1), combine: summed }],
  ['mset', { layout: listed(2), combine: () => OK }],
  ['xread', { layout: streams, repeats: true, combine: streamsWithEntries, byKey: true }],
  ['msetnx', { layout: listed(2), steps: allOrNothing(ONE) }],
  ['msetex', { layout: counted(2, 0), repeats: true, steps: allOrNothing(ONE) }],
  ['json.mset', { layout: listed(3), steps: allOrNothing(OK) }],
  ['lmpop', { layout: counted(1, 1), repeats: true, steps: popFirst }],
  ['zmpop', { layout: counted(1, 1), repeats: true, steps: popFirst }],
  ['lmove', { layout: withEnds, steps: moveElement }],
  ['rpoplpush', { layout: withEnds, steps: moveElement }],
  ['smove', { layout: () => NO_ITEMS, steps: moveMember }],
]);

/** Returns how a command with keys in several slots is split, or null if it can't be. */
export function kindOfSplit({ command }: Call): 'unconditional' | 'conditional' | null {
  const split = SPLITS.get(command.name);
  return split === undefined ? null : 'combine' in split ? 'unconditional' : 'conditional';
}

/** Whether the pieces of the call would repeat more than {@link REPEATED_BYTES_MAX} each. */
export function repeatsTooMuch({ command, args }: Call): boolean {
  const rule = SPLITS.get(command.name);
  if (rule?.repeats !== true) return false;
  const repeated = rule.layout(args)?.repeated ?? [];
  return repeated.reduce((sum, { length }) => sum + length + 1, 0) > REPEATED_BYTES_MAX;
}

/** The division of a call that is not split. */
export function whole(piece: Piece): Division {
  return { pieces: [piece], combine: ([reply = OK]) => reply };
}

/** Splits a call whose keys are in several slots. A conditional split is returned as its steps. */
export function split(call: PlacedCall): Division | (() => Steps) {
  const rule = SPLITS.get(call.command.name);
  const items = rule?.layout(call.args) ?? null;
  if (rule === undefined || items === null) return whole(inOneSlot(call));
  if ('steps' in rule) return () => rule.steps(call, items);
  const positions = positionsOf(items, rule.byKey === true);
  return {
    pieces: piecesOf(call, items, positions),
    combine: (replies) => replies.find(isError) ?? rule.combine(replies, positions),
  };
}
