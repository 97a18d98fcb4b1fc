/** The clients, commands and keys with the most requests, in the whole cluster. */
import type { ComponentChildren, VNode } from 'preact';
import type { Traffic, TrafficClient } from '../../server/reports/traffic.ts';
import { view } from '../base/api.ts';
import { shown } from '../base/bytes.ts';
import { rate, size } from '../base/format.ts';
import { linkTo } from '../base/route.ts';
import { useLoad } from '../base/use-load.ts';
import { KeyName } from '../keys/key-name.tsx';
import { Cut, Empty, Gaps, Pending, ShareCell, Table } from '../parts/widgets.tsx';

const ROWS_MAX = 20;

export function TrafficPage(): VNode {
  return (
    <Sampled name="traffic">
      {({ clients, commands, total, replies }, empty) => (
        <>
          <Rates of="Client" rows={clients} total={total} empty={empty}>
            {(client) => <Client {...client} />}
          </Rates>
          {replies.length > 0 && <Replies rows={replies} />}
          <Rates of="Command" rows={commands} total={total} empty={empty}>
            {(command) => <code>{command}</code>}
          </Rates>
        </>
      )}
    </Sampled>
  );
}

export function HotKeysPage(): VNode {
  return (
    <Sampled name="hotkeys">
      {({ keys, total }, empty) => (
        <Rates of="Key" rows={keys} total={total} empty={empty}>
          {({ key, database }) => (
            <>
              <a class="data" href={linkTo('keys', { db: `${database}`, key })}>
                <KeyName name={key} />
              </a>{' '}
              {database !== 0 && <span class="badge">database {database}</span>}
            </>
          )}
        </Rates>
      )}
    </Sampled>
  );
}

function Client({ name, host, user, protocol }: TrafficClient): VNode {
  return (
    <>
      <p class="data">
        <strong>{shown(name || host)}</strong>
      </p>
      <small class="data">
        {[name && host, `user ${shown(user)}`, protocol].filter(Boolean).join(' · ')}
      </small>
    </>
  );
}

function Replies({ rows }: { rows: NonNullable<Traffic['replies']> }): VNode {
  return (
    <section class="card">
      <h2>Largest downloads</h2>
      <Table name="Largest downloads" class="labelled ranking" columns={['Client', 'Sent']}>
        {rows.slice(0, ROWS_MAX).map(({ id, item, bytes }) => (
          <tr key={id}>
            <td>
              <Client {...item} />
            </td>
            <td data-label="Sent">{size(bytes)}/s</td>
          </tr>
        ))}
      </Table>
      <Cut first={ROWS_MAX} total={rows.length} />
    </section>
  );
}

function Sampled({
  name,
  children,
}: {
  name: 'traffic' | 'hotkeys';
  children: (traffic: Traffic, empty: VNode) => VNode;
}): VNode {
  const loaded = useLoad(() => view(name), [name], 'live');
  const { data } = loaded;
  return (
    <>
      <Pending of={loaded} />
      <Gaps of={loaded} />
      {data && <p class="muted">Commands on all nodes, sampled for one second: {rate(data.total)}.</p>}
      {data && children(data, <Empty of={loaded}>Nothing in this sample.</Empty>)}
    </>
  );
}

function Rates<Item>(props: {
  of: string;
  rows: readonly { id: string; item: Item; count: number; bytes: number }[];
  total: number;
  empty: VNode;
  children: (item: Item) => ComponentChildren;
}): VNode {
  const title = `By ${props.of.toLowerCase()}`;
  return (
    <section class="card">
      <h2>{title}</h2>
      {props.rows.length === 0 ? (
        props.empty
      ) : (
        <Table name={title} class="labelled ranking" columns={[props.of, 'Commands', 'Received', 'Share']}>
          {props.rows.slice(0, ROWS_MAX).map(({ id, item, count, bytes }) => (
            <tr key={id}>
              <td>{props.children(item)}</td>
              <td data-label="Commands">{rate(count)}</td>
              <td data-label="Received">{size(bytes)}/s</td>
              <ShareCell part={count} total={props.total} />
            </tr>
          ))}
        </Table>
      )}
      <Cut first={ROWS_MAX} total={props.rows.length} />
    </section>
  );
}
