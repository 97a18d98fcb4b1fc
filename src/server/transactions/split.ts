/**
 * Runs a call whose keys are in several slots as pieces of one slot, as the `split` of its row declares.
 *
 * An *unconditional* split runs all its pieces, whatever they find, so it can be part of a transaction. A
 * *conditional* split decides from their replies whether to commit them, or to try other pieces.
 */
import type { Call } from '../../store/command.ts';
import { parseEnd } from '../../store/commands/list-pops.ts';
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
import { positionsOf, type Item, type Items, type Split } from '../../store/slots/split.ts';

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

/** `positions`: for each piece, the positions of its items among those of the command. */
type Combine = (replies: readonly Uint8Array[], positions: readonly (readonly number[])[]) => Uint8Array;

/** `byKey`: one piece for each key, instead of each slot. */
type Strategy =
  | { readonly combine: Combine; readonly byKey?: true }
  | { readonly steps: (call: PlacedCall, items: Items) => Steps };

// --- Pieces ------------------------------------------------------------------------------------------------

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

const STRATEGIES: Readonly<Record<Split['strategy'], Strategy>> = {
  inKeyOrder: { combine: inKeyOrder },
  sum: { combine: summed },
  ok: { combine: () => OK },
  streams: { combine: streamsWithEntries, byKey: true },
  ifAllOne: { steps: allOrNothing(ONE) },
  ifAllOk: { steps: allOrNothing(OK) },
  popFirst: { steps: popFirst },
  moveElement: { steps: moveElement },
  moveMember: { steps: moveMember },
};

/** Returns how a command with keys in several slots is split, or null if it can't be. */
export function kindOfSplit({ command }: Call): 'unconditional' | 'conditional' | null {
  if (command.split === undefined) return null;
  return 'combine' in STRATEGIES[command.split.strategy] ? 'unconditional' : 'conditional';
}

/** Whether the pieces of the call would repeat more than {@link REPEATED_BYTES_MAX} each. */
export function repeatsTooMuch({ command, args }: Call): boolean {
  const rule = command.split;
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
  const rule = call.command.split;
  const items = rule?.layout(call.args) ?? null;
  if (rule === undefined || items === null) return whole(inOneSlot(call));
  const strategy = STRATEGIES[rule.strategy];
  if ('steps' in strategy) return () => strategy.steps(call, items);
  const positions = positionsOf(items, strategy.byKey === true);
  return {
    pieces: piecesOf(call, items, positions),
    combine: (replies) => replies.find(isError) ?? strategy.combine(replies, positions),
  };
}
