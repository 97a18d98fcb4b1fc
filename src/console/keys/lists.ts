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

type Rows = readonly (readonly string[])[];

/** Whether no other row has the value of the one `at`. */
export function looksUnique(rows: Rows, at: number): boolean {
  return rows.filter(([, value]) => value === rows[at]?.[1]).length === 1;
}

/**
 * Returns the rows that must be unchanged for the one `at` to be the element that the user saw: itself, and
 * if its value is repeated, the rest of its run and the elements on either side. `null` if the run may go on
 * beyond the rows, as at the edge of a page. `sought`: the text of the search that has found them, if any.
 */
export function witnessesOf(rows: Rows, at: number, length: number, sought: string): Rows | null {
  const row = rows[at] ?? [];
  const [index, value] = row;
  const isUnique = looksUnique(rows, at);
  // A search for a value covers the whole list.
  if (isUnique && sought !== '' && sought === value) return [row];
  const values = new Map(rows.map((each) => [Number(each[0]), each[1]]));
  let [from, to] = [Number(index), Number(index)];
  while (values.get(from) === value) from -= 1;
  while (values.get(to) === value) to += 1;
  if ((from >= 0 && !values.has(from)) || (to < length && !values.has(to))) return null;
  if (isUnique) return [row];
  return [row, ...rows.filter((each) => each !== row && Number(each[0]) >= from && Number(each[0]) <= to)];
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
