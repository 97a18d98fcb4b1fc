/** The dialogs that add, edit and remove an element of a collection. */
import { escaped, shown } from '../base/bytes.ts';
import type { FormValues } from '../parts/dialog.tsx';
import { Escaped } from '../parts/widgets.tsx';
import { BytesField, bytesIn } from './fields.tsx';
import { followMoved, looksUnique, witnessesOf } from './lists.ts';
import { type Change, type Resolution, type SeenPart, wholeKey } from './store.ts';
import { type CollectionType, type KeyFacts, type OfferedChange, type Row, typeName } from './types.ts';

export const CELL_BYTES = 200;
export const LABEL_BYTES = 40;

/** The element in the row `at` of a page. */
export interface SeenElement {
  readonly facts: KeyFacts;
  readonly type: CollectionType;
  readonly rows: readonly Row[];
  readonly at: number;
  /** The text of the search that has found the rows; empty without one. */
  readonly sought: string;
}

export function addition(
  { key, type: name }: KeyFacts,
  { add, columns, fields }: CollectionType,
): OfferedChange {
  return {
    title: `Add to the ${typeName(name).toLowerCase()}`,
    body: fields.map((field) => <BytesField name={field} />),
    verb: 'Add',
    calls: (values) => [
      add(
        key,
        fields.map((field) => bytesIn(values, field)),
      ),
    ],
    done: 'The element is added.',
    ifNothing: `This ${columns[0]?.toLowerCase()} exists already.`,
  };
}

export function editing(element: SeenElement, { write }: NonNullable<CollectionType['cell']>): OfferedChange {
  const { facts, type, rows, at } = element;
  const [name = '', value = ''] = rows[at] ?? [];
  const [, column = ''] = type.columns;
  const replacement = (values: FormValues): string => bytesIn(values, column);
  return {
    title: `Edit ${shown(name, LABEL_BYTES)}`,
    body: <BytesField name={column} bytes={value} />,
    verb: 'Save',
    ...comparing(element, (values) => [write(facts.key, name, replacement(values))], replacement),
    done: 'The element is saved.',
  };
}

export function removal(element: SeenElement): OfferedChange {
  const { facts, type, rows, at } = element;
  const [name = '', ...rest] = rows[at] ?? [];
  return {
    title: 'Remove this element?',
    body: [[name], rest].map(
      (cells) =>
        cells.length > 0 && (
          <p class="data">
            <Escaped text={cellText(cells, CELL_BYTES)} />
          </p>
        ),
    ),
    verb: 'Remove',
    danger: true,
    ...comparing(element, () => type.remove(facts.key, name), null),
    done: 'The element is removed.',
  };
}

/**
 * Makes the calls depend on the element's value, if it can have another. `replacement`: see `followMoved`.
 */
function comparing(
  { facts, type: { cell }, rows, at, sought }: SeenElement,
  calls: Change['calls'],
  replacement: ((values: FormValues) => string) | null,
): Change {
  if (cell === undefined) return { calls };
  const partOf = ([name = '', value = '']: Row): SeenPart => cell.seen(facts, name, value);
  const row = rows[at] ?? [];
  if (facts.type !== 'list') return { calls, parts: [partOf(row)] };
  const parts = witnessesOf(rows, at, facts.length, sought)?.map(partOf) ?? [partOf(row), wholeKey(facts)];
  const [index, value = ''] = row;
  const atIndex = (current: string | null): Resolution =>
    current === null
      ? { message: `The list no longer has an index ${index}; nothing was written.`, current, anyway: null }
      : {
          message: `Another client has changed the list; nothing was written. If you insist, the change applies to whichever element is at index ${index} by then.`,
          current,
          anyway: { calls },
        };
  // An equal value elsewhere is no evidence that this element has moved there.
  const moved = (): Promise<Resolution | null> | null =>
    looksUnique(rows, at) ? followMoved(facts, value, replacement) : null;
  return { calls, parts, resolve: async (current) => (await moved()) ?? atIndex(current) };
}

/** Shows the first `max` bytes of one value, or of the fields and values of an entry, one pair per line. */
export function cellText(cells: Row, max: number): string {
  let [text, left] = ['', max];
  for (const [at, cell] of cells.entries()) {
    const isField = at % 2 === 0 && cells.length > 1;
    const part = shown(cell, left);
    text += isField ? `${at === 0 ? '' : '\n'}${part.replaceAll(/:(?= )/g, escaped)}: ` : part;
    left -= cell.length;
    if (left < 0) break;
  }
  return text;
}
