/** The connections of this node's client port, for the Clients page. */
import { clientsOf, flagsOf } from '../commands/client-filters.ts';
import type { ClientConnection, PortContext } from '../commands/context.ts';
import {
  CLIENT_ORDERS,
  type ClientOrder,
  type ClientReport,
  type ClientView,
  type Disconnection,
} from './views.ts';

const CLIENTS_MAX = 100;
const TEXT_BYTES_MAX = 200;

/** Returns the first clients in this order whose address, name, user, library or last command has `text`. */
export function clientReport(port: PortContext, order: ClientOrder, text: string): ClientReport {
  const now = port.monotonic();
  const wanted = text.toLowerCase();
  const matching = Array.from(port.connections.values(), (each) => viewOf(each, now)).filter(
    ({ address, name, user, library, command }) =>
      wanted === '' || `${address} ${name} ${user} ${library} ${command}`.toLowerCase().includes(wanted),
  );
  return {
    total: port.connections.size,
    matched: matching.length,
    clients: matching.sort(CLIENT_ORDERS[order]).slice(0, CLIENTS_MAX),
  };
}

/** Does what `CLIENT KILL ID` does. */
export function disconnect(port: PortContext, id: number): Disconnection {
  const client = clientsOf(port).find((each) => each.id === id);
  if (client !== undefined) {
    port.endSubscriptions(client);
    client.destroy();
  }
  return { wasConnected: client !== undefined };
}

function viewOf(connection: ClientConnection, now: number): ClientView {
  const { libraryName, libraryVersion, inputBytes, queuedBytes, outputBytes } = connection;
  return {
    id: connection.id,
    address: connection.remoteAddress,
    name: cut(connection.name),
    user: cut(connection.userName),
    library: `${cut(libraryName)} ${cut(libraryVersion)}`.trim(),
    database: connection.database,
    command: connection.lastCommand,
    flags: flagsOf(connection),
    ageMs: Math.round(now - connection.connectedAt),
    idleMs: Math.round(now - connection.activeAt),
    bytes: inputBytes + queuedBytes + outputBytes,
    commands: connection.commandCount,
    networkBytes: connection.receivedBytes + connection.replyBytes,
  };
}

function cut(text: string): string {
  return text.slice(0, TEXT_BYTES_MAX);
}
