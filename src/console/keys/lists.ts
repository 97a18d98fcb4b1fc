/**
 * Changes to an element of a list. It has no name: its index changes when others are pushed or popped, and
 * another element may have the same value.
 */
import { command, readOnly } from '../base/api.ts';
import { uniqueText } from '../base/once.ts';
import type { FormValues } from '../parts/dialog.tsx';
import { PART_BYTES } from './fields.tsx';
import type { Call, Place, Resolution } from './store.ts';

/** No command removes an element by index, so this overwrites it with a unique marker and removes that. */
export function removalAt(key: string, index: string): Call[] {
  const mark = `removed:${uniqueText()}`;
  return [
    ['LSET', key, index, mark],
    ['LREM', key, '1', mark],
  ];
}

/**
 * Returns the rows that must be unchanged for the one `at` to be the element that the user saw: itself, and
 * if its value is repeated, the rest of its run and the elements on either side.
 */
export function witnessesOf<Row extends readonly string[]>(rows: readonly Row[], at: number): Row[] {
  const isEqual = (row: Row | undefined): boolean => row !== undefined && row[1] === rows[at]?.[1];
  if (rows.filter(isEqual).length === 1) return rows.slice(at, at + 1);
  let [from, to] = [at, at];
  while (isEqual(rows[from])) from -= 1;
  while (isEqual(rows[to])) to += 1;
  return [...rows.slice(at, to + 1), ...rows.slice(Math.max(0, from), at)];
}

/**
 * Resolves a conflict if the element has only moved, as in a queue: it is then changed by its value, wherever
 * it is by that time. `replacement` is `null` for a removal.
 */
export async function followMoved(
  { database, key }: Place,
  value: string,
  replacement: ((values: FormValues) => string) | null,
): Promise<Resolution | null> {
  if (value.length > PART_BYTES) return null;
  const indexes = await readOnly(command<number[]>(['LPOS', key, value, 'COUNT', '2'], database));
  if (indexes.length !== 1) return null;
  const removal = ['LREM', key, '1', value];
  return {
    message: `Another client has changed the list, and this value is now at index ${indexes[0]}; nothing was written.`,
    current: null,
    anyway: {
      calls: (values) =>
        replacement === null ? [removal] : [['LINSERT', key, 'BEFORE', value, replacement(values)], removal],
      ifNothing: 'This value is no longer in the list; nothing was written.',
    },
  };
}
