/** The connections to the client ports of all nodes. */
import type { VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import {
  CLIENT_FILTER_BYTES_MAX,
  CLIENT_ORDERS,
  type ClientOrder,
  type ClientView,
  type Session,
} from '../../server/console/views.ts';
import { view } from '../base/api.ts';
import { shown } from '../base/bytes.ts';
import { compact, count, counted, duration, size } from '../base/format.ts';
import { may } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Empty, Gaps, Pending, Search, Select, Table } from '../parts/widgets.tsx';

const ROWS_MAX = 100;
const ORDERS: Readonly<Record<ClientOrder, string>> = {
  Newest: 'Newest first',
  Oldest: 'Oldest first',
  Idlest: 'Longest idle first',
  Largest: 'Largest buffers first',
  Commands: 'Most commands first',
  Network: 'Most network bytes first',
};
/** The flags of CLIENT LIST that are worth a badge. */
const STATES: Readonly<Record<string, string>> = {
  b: 'blocked',
  x: 'in MULTI',
  P: 'subscribed',
  O: 'monitor',
  t: 'tracking',
  r: 'read-only',
  c: 'closing',
};

export function ClientsPage({ session }: { session: Session }): VNode {
  const [order, setOrder] = useState<ClientOrder>('Newest');
  const [text, setText] = useState('');
  const loaded = useLoad(
    () => view('clients', { order, text: text.slice(0, CLIENT_FILTER_BYTES_MAX) }),
    [order, text],
    'live',
  );
  const { items = [] } = loaded.data ?? {};
  const matched = items.reduce((sum, report) => sum + report.matched, 0);
  const clients = items
    .flatMap(({ node, clients: ofNode }) => ofNode.map((client) => ({ ...client, node })))
    .sort(CLIENT_ORDERS[order])
    .slice(0, ROWS_MAX);
  return (
    <>
      <div class="row">
        <Search
          name="Filter"
          placeholder="Address, name, user…"
          maxLength={CLIENT_FILTER_BYTES_MAX}
          value={text}
          search={setText}
        />
        <Select
          name="Order"
          options={ORDERS}
          value={order}
          choose={(chosen) => setOrder(chosen as ClientOrder)}
        />
      </div>
      <Pending of={loaded} />
      <Gaps of={loaded} />
      {loaded.data && (
        <div class="card stack">
          <p class="muted">
            {counted(matched, text === '' ? 'client' : 'matching client')}:{' '}
            {items.map((report) => `${count(report.matched)} on ${nodeNameOf(report.node)}`).join(', ')}.
            {matched > clients.length && ` The first ${clients.length} are shown.`}
          </p>
          {clients.length === 0 ? (
            <Empty of={loaded}>
              {text === '' ? 'No client is connected over the Redis protocol.' : 'No client matches.'}
            </Empty>
          ) : (
            <Table
              name="Clients"
              class="labelled clients"
              columns={[
                'Client',
                'Node',
                'User',
                'Database',
                'Connected',
                'Idle',
                'Buffers',
                'Commands',
                'Network',
                'Last command',
                'Actions',
              ]}
            >
              {clients.map((client) => (
                <Client
                  key={`${client.node} ${client.id}`}
                  client={client}
                  mayDisconnect={may(session, 'client|kill')}
                  changed={loaded.reload}
                />
              ))}
            </Table>
          )}
        </div>
      )}
    </>
  );
}

function Client({
  client,
  mayDisconnect,
  changed,
}: {
  client: ClientView & { node: string };
  mayDisconnect: boolean;
  changed: () => void;
}): VNode {
  const confirm = useContext(Confirm);
  const { id, address, name, library, node, user, database, ageMs, idleMs, bytes, command, flags } = client;
  const disconnect = (): void =>
    confirm({
      title: `Disconnect client ${id} from ${nodeNameOf(node)}?`,
      body: (
        <p>
          This closes the connection of{' '}
          <span class="data">{name === '' ? address : `${shown(name)} at ${address}`}</span>, user{' '}
          <span class="data">{shown(user)}</span>. Most clients reconnect automatically.
        </p>
      ),
      verb: 'Disconnect',
      danger: true,
      async act() {
        const { wasConnected } = await view('disconnect', { node, id }).finally(changed);
        return wasConnected ? 'The client is disconnected.' : 'The client had disconnected already.';
      },
    });
  return (
    <tr>
      <td>
        <p class="data">
          <strong>{name === '' ? address : shown(name)}</strong>
        </p>
        <small>{[`id ${id}`, name && address, shown(library)].filter(Boolean).join(' · ')}</small>
      </td>
      <td data-label="Node">{nodeNameOf(node)}</td>
      <td data-label="User">{shown(user)}</td>
      <td data-label="Database">{database}</td>
      <td data-label="Connected">{duration(ageMs)}</td>
      <td data-label="Idle">{duration(idleMs)}</td>
      <td data-label="Buffers">{size(bytes)}</td>
      <td data-label="Commands">{compact(client.commands)}</td>
      <td data-label="Network">{size(client.networkBytes)}</td>
      <td data-label="Last command">
        <code>{command === 'NULL' ? '–' : command.replace('|', ' ').toUpperCase()}</code>
        {Object.entries(STATES).map(
          ([flag, state]) =>
            flags.includes(flag) && (
              <>
                {' '}
                <span class="badge">{state}</span>
              </>
            ),
        )}
      </td>
      <td>
        {mayDisconnect && (
          <button class="link danger" aria-label={`Disconnect ${id}`} onClick={disconnect}>
            Disconnect
          </button>
        )}
      </td>
    </tr>
  );
}
