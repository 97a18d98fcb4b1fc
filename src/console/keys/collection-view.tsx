/** The elements of a hash, list, set, sorted set or stream, page by page. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { escaped, shown } from '../base/bytes.ts';
import { size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Choice, Pending, Search, Table, usePages } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import { type CollectionType, type KeyFacts, type Offer, type Row, typeName } from './types.ts';

/** Maximum number of elements per page. A page has fewer if they are large on average. */
const PAGE_ELEMENTS_MAX = 50;
const PAGE_BYTES = 4 * 2 ** 20;
const CELL_BYTES = 200;
const LABEL_BYTES = 40;
const SOUGHT_CHARS_MAX = 65_536;

interface Props {
  readonly facts: KeyFacts;
  readonly type: CollectionType;
  readonly offer: Offer;
}

export function CollectionView(props: Props): VNode {
  const { facts, type, offer } = props;
  const { columns, fields, orders = [] } = type;
  const [order, setOrder] = useState(orders[0] ?? '');
  const [sought, setSought] = useState('');
  const add = (): void =>
    offer(facts, {
      title: `Add to the ${typeName(facts.type).toLowerCase()}`,
      body: fields.map((name) => <BytesField name={name} />),
      verb: 'Add',
      calls: (values) => [
        type.add(
          facts.key,
          fields.map((name) => bytesIn(values, name)),
        ),
      ],
      done: 'The element is added.',
      ifZero: `This ${columns[0]?.toLowerCase()} exists already.`,
    });
  return (
    <>
      <div class="row">
        {orders.length > 0 && <Choice name="Order" among={orders} value={order} choose={setOrder} />}
        <Search
          name="Find an element"
          placeholder={`Exact ${type.foundBy}`}
          maxLength={SOUGHT_CHARS_MAX}
          value={sought}
          search={setSought}
        />
        <button class="primary" onClick={add}>
          Add element
        </button>
      </div>
      <Elements key={`${order} ${sought}`} {...props} reversed={order === orders[1]} sought={sought} />
    </>
  );
}

function Elements({
  facts,
  type,
  offer,
  reversed,
  sought,
}: Props & { reversed: boolean; sought: string }): VNode {
  const { key, length, bytes } = facts;
  const { columns, write, remark } = type;
  const [, column = ''] = columns;
  const [cursor, pager] = usePages('0');
  const count = Math.min(PAGE_ELEMENTS_MAX, 1 + Math.floor((PAGE_BYTES * length) / (bytes ?? 1)));
  const loaded = useLoad(async () => {
    if (sought === '') return { seen: facts, ...(await type.page(key, cursor, count, reversed)) };
    return { seen: facts, rows: await type.find(key, sought, count), next: null };
  }, [facts, cursor]);
  const { seen = facts, rows = [], next = null } = loaded.data ?? {};
  const edit = (name: string, value: string, call: NonNullable<typeof write>): void =>
    offer(seen, {
      title: `Edit ${shown(name, LABEL_BYTES)}`,
      body: <BytesField name={column} bytes={value} />,
      verb: 'Save',
      calls: (values) => [call(key, name, bytesIn(values, column))],
      done: 'The element is saved.',
    });
  const remove = (name: string, rest: Row): void =>
    offer(seen, {
      title: 'Remove this element?',
      body: [[name], rest].map(
        (cells) => cells.length > 0 && <p class="data">{cellText(cells, CELL_BYTES)}</p>,
      ),
      verb: 'Remove',
      danger: true,
      calls: () => type.remove(key, name),
      done: 'The element is removed.',
    });
  return (
    <>
      <Pending of={loaded} />
      <div class="scroll" key={cursor}>
        <Table name="Elements" class={`elements of-${facts.type}`} columns={[...columns, 'Actions']}>
          {rows.map(([name = '', ...rest]) => {
            const [value = ''] = rest;
            const label = shown(name, LABEL_BYTES);
            return (
              <tr key={name}>
                <Cell cells={[name]} remark={remark?.(name)} />
                {rest.length > 0 && (
                  <Cell
                    cells={rest}
                    remark={write && value.length > PART_BYTES ? 'Too long to be edited here. ' : ''}
                  />
                )}
                <td>
                  {write && value.length <= PART_BYTES && (
                    <button
                      class="link"
                      aria-label={`Edit ${label}`}
                      onClick={() => edit(name, value, write)}
                    >
                      Edit
                    </button>
                  )}
                  <button
                    class="link danger"
                    aria-label={`Remove ${label}`}
                    onClick={() => remove(name, rest)}
                  >
                    Remove
                  </button>
                </td>
              </tr>
            );
          })}
        </Table>
      </div>
      {sought !== '' && loaded.data?.rows.length === 0 && (
        <p class="empty">No element has this {type.foundBy}.</p>
      )}
      {sought !== '' && rows.length > count && <p class="muted">Only the first matches are shown.</p>}
      {pager(next)}
    </>
  );
}

/** Shows the first `max` bytes of one value, or of the fields and values of an entry, one pair per line. */
function cellText(cells: Row, max: number): string {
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

function Cell({ cells, remark }: { cells: Row; remark: string | undefined }): VNode {
  const [long, setLong] = useState(false);
  const bytes = cells.reduce((sum, cell) => sum + cell.length, 0);
  return (
    <td>
      <p class="data">{cellText(cells, long ? PART_BYTES : CELL_BYTES)}</p>
      {remark && <small>{remark}</small>}
      {bytes > CELL_BYTES && (
        <button class="link" aria-expanded={long} onClick={() => setLong(!long)}>
          {long ? 'Less' : `More of ${size(bytes)}`}
        </button>
      )}
    </td>
  );
}
