/** The elements of a hash, list, set, sorted set or stream, page by page. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { command } from '../base/api.ts';
import { shown } from '../base/bytes.ts';
import { size } from '../base/format.ts';
import { may, mayChange } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import { Choice, Countdown, Escaped, Pending, Search, Table, usePages } from '../parts/widgets.tsx';
import { addition, CELL_BYTES, cellText, editing, LABEL_BYTES, removal } from './element-changes.tsx';
import { PART_BYTES } from './fields.tsx';
import type { CollectionType, KeyFacts, Offer, Row } from './types.ts';

/** Maximum number of elements per page. A page has fewer if they are large on average. */
const PAGE_ELEMENTS_MAX = 50;
const PAGE_BYTES = 4 * 2 ** 20;
const SOUGHT_CHARS_MAX = 65_536;

interface Props {
  readonly facts: KeyFacts;
  readonly type: CollectionType;
  readonly offer: Offer;
}

export function CollectionView(props: Props): VNode {
  const { facts, type, offer } = props;
  const { orders = [] } = type;
  const [order, setOrder] = useState(orders[0] ?? '');
  const [sought, setSought] = useState('');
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
        {mayChange(facts, type.adds) && (
          <button class="primary" onClick={() => offer(facts, addition(facts, type))}>
            Add element
          </button>
        )}
      </div>
      <Elements key={`${order} ${sought}`} {...props} reversed={order === orders[1]} sought={sought} />
    </>
  );
}

/** Resolves to the time at which each field of a hash expires, by the browser's clock; `null` for never. */
async function expiryTimesOf(facts: KeyFacts, rows: readonly Row[]): Promise<(number | null)[]> {
  if (facts.type !== 'hash' || rows.length === 0 || !may(facts, 'hpttl')) return [];
  const fields = rows.map(([field = '']) => field);
  const ttls = await command<number[]>(['HPTTL', facts.key, 'FIELDS', `${fields.length}`, ...fields]);
  return ttls.map((ms) => (ms < 0 ? null : Date.now() + ms));
}

function Elements({
  facts,
  type,
  offer,
  reversed,
  sought,
}: Props & { reversed: boolean; sought: string }): VNode {
  const { key, length, bytes } = facts;
  const { columns, remark } = type;
  const [cursor, pager] = usePages('0');
  const count = Math.min(PAGE_ELEMENTS_MAX, 1 + Math.floor((PAGE_BYTES * length) / (bytes ?? 1)));
  const loaded = useLoad(async () => {
    const page =
      sought === ''
        ? await type.page(key, cursor, count, reversed)
        : { rows: await type.find(key, sought, count), next: null };
    return { seen: facts, ...page, expiryTimes: await expiryTimesOf(facts, page.rows) };
  }, [facts, cursor]);
  const { seen = facts, rows = [], next = null, expiryTimes = [] } = loaded.data ?? {};
  const cell = type.cell && mayChange(facts, type.cell.writes) ? type.cell : undefined;
  const mayRemove = mayChange(facts, ...type.removes);
  return (
    <>
      <Pending of={loaded} />
      <div class="scroll" key={cursor}>
        <Table name="Elements" class={`elements of-${facts.type}`} columns={[...columns, 'Actions']}>
          {rows.map(([name = '', ...rest], at) => {
            const isTooLong = (rest[0]?.length ?? 0) > PART_BYTES;
            const label = shown(name, LABEL_BYTES);
            const element = { facts: seen, type, rows, at, sought };
            const expiresAt = expiryTimes[at] ?? null;
            return (
              <tr key={name}>
                <Cell cells={[name]}>
                  {expiresAt === null ? (
                    remark?.(name)
                  ) : (
                    <>
                      expires <Countdown end={expiresAt} />
                    </>
                  )}
                </Cell>
                {rest.length > 0 && (
                  <Cell cells={rest}>{cell && isTooLong && 'Too long to be edited here. '}</Cell>
                )}
                <td>
                  {cell && !isTooLong && (
                    <button
                      class="link"
                      aria-label={`Edit ${label}`}
                      onClick={() => offer(seen, editing(element, cell))}
                    >
                      Edit
                    </button>
                  )}
                  {mayRemove && (
                    <button
                      class="link danger"
                      aria-label={`Remove ${label}`}
                      onClick={() => offer(seen, removal(element))}
                    >
                      Remove
                    </button>
                  )}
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
      {pager(next, loaded.isCurrent && rows.length === 0)}
    </>
  );
}

/** `children`: a remark below the text. */
function Cell({ cells, children }: { cells: Row; children: ComponentChildren }): VNode {
  const [long, setLong] = useState(false);
  const bytes = cells.reduce((sum, cell) => sum + cell.length, 0);
  return (
    <td>
      <p class="data">
        <Escaped text={cellText(cells, long ? PART_BYTES : CELL_BYTES)} />
      </p>
      {children && <small>{children}</small>}
      {bytes > CELL_BYTES && (
        <button class="link" aria-expanded={long} onClick={() => setLong(!long)}>
          {long ? 'Less' : `More of ${size(bytes)}`}
        </button>
      )}
    </td>
  );
}
