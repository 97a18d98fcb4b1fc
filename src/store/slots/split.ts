/**
 * How a call with keys in several slots is divided into pieces of one slot. The server's
 * `transactions/split.ts` runs the pieces.
 */
import { keySlot } from './slot.ts';

export interface Split {
  readonly layout: Layout;
  /** Every piece repeats some arguments, such as options or a JSON path. */
  readonly repeats?: true;
  /**
   * How the pieces yield the command's reply. With the first four, every piece runs whatever the others find.
   * - `inKeyOrder`: an array with one element for each key.
   * - `sum`: the sum of their integers.
   * - `ok`: OK.
   * - `streams`: the streams that have entries.
   * - `ifAllOne`, `ifAllOk`: the pieces are applied only if all reply 1, or OK.
   * - `popFirst`: only the first key that has elements is changed.
   * - `moveElement`, `moveMember`: a removal from a list or set, and an addition to another.
   */
  readonly strategy:
    | 'inKeyOrder'
    | 'sum'
    | 'ok'
    | 'streams'
    | 'ifAllOne'
    | 'ifAllOk'
    | 'popFirst'
    | 'moveElement'
    | 'moveMember';
}

/** A key with the arguments that belong to it, such as its value. */
export type Item = readonly [key: string, ...rest: string[]];

/** The arguments of a command that treats all its keys alike. */
export interface Items {
  readonly items: readonly Item[];
  readonly repeated: readonly string[];
  /** Returns the arguments that follow the command's name in a call for only these items. */
  readonly argsOf: (items: readonly Item[]) => readonly string[];
}

/** Returns null if the arguments are malformed, so that the command fails whatever its keys hold. */
export type Layout = (args: readonly string[]) => Items | null;

function itemsOf(args: readonly string[], width: number): Item[] {
  return Array.from({ length: args.length / width }, (_, at) => [
    args[at * width] ?? '',
    ...args.slice(at * width + 1, (at + 1) * width),
  ]);
}

/** Items of `width` arguments, followed by `trailing` others. */
export function listed(width: number, trailing = 0): Layout {
  return (args) => {
    const end = args.length - trailing;
    if ((end - 1) % width !== 0) return null;
    const repeated = args.slice(end);
    const items = itemsOf(args.slice(1, end), width);
    return { items, repeated, argsOf: (some) => [...some.flat(), ...repeated] };
  };
}

/** A count, that many items of `width` arguments, and at least `trailing` others. */
export function counted(width: number, trailing: number): Layout {
  return (args) => {
    const end = 2 + width * Number(args[1]);
    if (end + trailing > args.length) return null;
    const repeated = args.slice(end);
    const items = itemsOf(args.slice(2, end), width);
    return { items, repeated, argsOf: (some) => [String(some.length), ...some.flat(), ...repeated] };
  };
}

/** For the commands that move an element, which are not divided by their keys. */
export const NO_ITEMS: Items = { items: [], repeated: [], argsOf: () => [] };

/** Returns the positions of the items, grouped by slot or one by one. */
export function positionsOf({ items }: Items, byKey: boolean): number[][] {
  if (byKey) return items.map((_, at) => [at]);
  return [...Map.groupBy(items.keys(), (at) => keySlot(items[at]?.[0] ?? '')).values()];
}

/** Whether the pieces may also be sent as separate requests by a caller that needs only their effect. */
export function isSeparable(split: Split | undefined): split is Split {
  return split?.strategy === 'sum' || split?.strategy === 'ok';
}
