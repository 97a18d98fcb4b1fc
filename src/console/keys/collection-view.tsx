/** The elements of a hash, list, set, sorted set or stream, page by page. */
import type { VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { shown } from '../base/bytes.ts';
import { size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Choice, Pending, Table, usePages } from '../parts/widgets.tsx';
import { BytesField, bytesIn, PART_BYTES } from './fields.tsx';
import { GONE, runIf, runIfStill } from './store.ts';
import { type CollectionType, type KeyFacts, type Row, typeName } from './types.ts';

/** Maximum number of elements per page. A page has fewer if they are large on average. */
const PAGE_ELEMENTS_MAX = 50;
const PAGE_BYTES = 4 * 2 ** 20;
const CELL_BYTES = 200;
const LABEL_BYTES = 40;

interface Props {
  readonly facts: KeyFacts;
  readonly type: CollectionType;
  readonly edited: () => void;
}

export function CollectionView(props: Props): VNode {
  const { facts, type, edited } = props;
  const { key } = facts;
  const { columns, fields, orders = [] } = type;
  const confirm = useContext(Confirm);
  const [order, setOrder] = useState(orders[0] ?? '');
  const add = (): void =>
    confirm({
      title: `Add to the ${typeName(facts.type).toLowerCase()}`,
      body: fields.map((name) => <BytesField name={name} />),
      verb: 'Add',
      async act(values) {
        const call = type.add(
          key,
          fields.map((name) => bytesIn(values, name)),
        );
        const { results } = await runIf(key, { exists: true }, [call], GONE);
        if (results[0] === 0) throw new Error(`This ${columns[0]?.toLowerCase()} exists already.`);
        edited();
        return 'The element is added.';
      },
    });
  return (
    <>
      <div class="row">
        {orders.length > 0 && <Choice name="Order" among={orders} value={order} choose={setOrder} />}
        <span class="grow" />
        <button class="primary" onClick={add}>
          Add element
        </button>
      </div>
      <Elements key={order} {...props} reversed={order === orders[1]} />
    </>
  );
}

function Elements({ facts, type, edited, reversed }: Props & { reversed: boolean }): VNode {
  const { key, length, bytes } = facts;
  const { columns, cell, remark } = type;
  const confirm = useContext(Confirm);
  const [cursor, pager] = usePages('0');
  const count = Math.min(PAGE_ELEMENTS_MAX, 1 + Math.floor((PAGE_BYTES * length) / (bytes ?? 1)));
  const loaded = useLoad(() => type.page(key, cursor, count, reversed), [facts, cursor]);
  const edit = ([name = '', value = '']: Row, { read, write }: NonNullable<typeof cell>): void => {
    const [, column = ''] = columns;
    confirm({
      title: `Edit ${shown(name, LABEL_BYTES)}`,
      body: <BytesField name={column} bytes={value} />,
      verb: 'Save',
      async act(values) {
        await runIfStill(key, [read, key, name], value, [write(key, name, bytesIn(values, column))]).finally(
          edited,
        );
        return 'The element is saved.';
      },
    });
  };
  const remove = (row: Row): void =>
    confirm({
      title: 'Remove this element?',
      body: row.map((text) => <p class="data">{shown(text)}</p>),
      verb: 'Remove',
      danger: true,
      async act() {
        const [name = '', value = ''] = row;
        const calls = type.remove(key, name);
        await (cell
          ? runIfStill(key, [cell.read, key, name], value, calls)
          : runIf(key, { exists: true }, calls, GONE)
        ).finally(edited);
        return 'The element is removed.';
      },
    });
  return (
    <>
      <Pending of={loaded} />
      <div class="scroll" key={cursor}>
        <Table name="Elements" class={`elements of-${facts.type}`} columns={[...columns, 'Actions']}>
          {loaded.data?.rows.map((row) => {
            const [name = '', value = ''] = row;
            const label = shown(name, LABEL_BYTES);
            return (
              <tr key={name}>
                {row.map((text, at) => (
                  <Cell bytes={text} remark={at === 0 ? remark?.(name) : undefined} />
                ))}
                <td>
                  {cell && value.length <= PART_BYTES && (
                    <button class="link" aria-label={`Edit ${label}`} onClick={() => edit(row, cell)}>
                      Edit
                    </button>
                  )}
                  <button class="link danger" aria-label={`Remove ${label}`} onClick={() => remove(row)}>
                    Remove
                  </button>
                </td>
              </tr>
            );
          })}
        </Table>
      </div>
      {pager(loaded.data?.next ?? null)}
    </>
  );
}

function Cell({ bytes, remark }: { bytes: string; remark: string | undefined }): VNode {
  const [long, setLong] = useState(false);
  return (
    <td>
      <p class="data">{shown(bytes, long ? PART_BYTES : CELL_BYTES)}</p>
      {remark && <small>{remark}</small>}
      {bytes.length > CELL_BYTES && (
        <button class="link" aria-expanded={long} onClick={() => setLong(!long)}>
          {long ? 'Less' : `More of ${size(bytes.length)}`}
        </button>
      )}
    </td>
  );
}
