/**
 * CLIENT LIST. A node that hides its cluster adds the named clients of its shard's other nodes: see
 * `routing/remote-clients.ts`.
 */
import { parseInteger } from '../../store/base/integer.ts';
import { rejectWith } from '../../store/errors.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { RemoteClient } from '../routing/remote-clients.ts';
import { clientsOf, factsOf, filterOf, flagsOf, isFilter, matching } from './client-filters.ts';
import { redirectOf } from './client-tracking.ts';
import type { ClientConnection, PortContext } from './context.ts';

/** Limits the lines that a node sends to another. That is enough for about 10,000 clients. */
export const SHARED_LINES_BYTES_MAX: number = 4 * 1024 * 1024;
/** A longer line is not sent, so that a few huge names can't displace all others. */
export const SHARED_LINE_BYTES_MAX: number = 4 * 1024;

/** See `LocalCommand.prefetch`. */
export function prefetchClients(port: PortContext, args: readonly string[]): Promise<number> | null {
  const areAllLocal = hasOnlyIds(args) && args.slice(3).every((id) => port.connections.has(Number(id)));
  return port.settings.clusterEnabled || areAllLocal ? null : (port.remoteClients?.refresh() ?? null);
}

export function listClients(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const remote = connection.port.remoteClients?.all ?? [];
  let lines: string[];
  if (hasOnlyIds(args)) lines = linesInOrderOf(args.slice(3), connection.port, remote);
  else {
    const remoteLines = remote.filter(filterOf(connection, args, false)).map(({ line }) => line);
    lines = matching(connection, args, false).map(lineOf).concat(remoteLines);
  }
  const text = lines.join('');
  reply.verbatim('txt', text);
  connection.countAllocated(text.length);
}

function hasOnlyIds(args: readonly string[]): boolean {
  return args[2]?.toLowerCase() === 'id' && args.length > 3 && !args.slice(4).some(isFilter);
}

/** With only an ID filter, clients are listed in the order of the given ids, as in Redis. */
function linesInOrderOf(
  ids: readonly string[],
  { connections }: PortContext,
  remote: readonly RemoteClient[],
): string[] {
  let remoteLines: Map<number, string> | undefined;
  return ids.map((text) => {
    const id = Number(parseInteger(text) ?? rejectWith('ERR Invalid client ID'));
    const local = connections.get(id);
    if (local !== undefined) return local.lingers ? '' : lineOf(local);
    return (remoteLines ??= new Map(remote.map((each) => [each.id, each.line]))).get(id) ?? '';
  });
}

/** Returns the clients that this node reports to others, oldest first. */
export function namedClientsOf(port: Pick<PortContext, 'connections'>): RemoteClient[] {
  const clients: RemoteClient[] = [];
  let bytes = 0;
  for (const connection of clientsOf(port)) {
    const line = connection.name === '' ? null : lineOf(connection);
    if (line === null || line.length > SHARED_LINE_BYTES_MAX) continue;
    if ((bytes += line.length) > SHARED_LINES_BYTES_MAX) break;
    clients.push(Object.assign(factsOf(connection), { line }));
  }
  return clients;
}

function lineOf(connection: ClientConnection): string {
  return `${describeSession(connection)}\n`;
}

/**
 * Describes a connection in one line, with all of Redis's fields in its order: some tools count them. Fields
 * that mean nothing here are 0 or -1: there are no preallocated buffers, and no descriptors to report.
 */
export function describeSession(connection: ClientConnection): string {
  const now = connection.port.monotonic();
  const { inputBytes, outputBytes, queuedBytes, subscribed } = connection;
  const age = Math.floor((now - connection.connectedAt) / 1000);
  const idle = Math.floor((now - connection.activeAt) / 1000);
  return (
    `id=${connection.id} addr=${connection.remoteAddress} laddr=${connection.localAddress} fd=-1 ` +
    `name=${connection.name} age=${age} idle=${idle} flags=${flagsOf(connection)} db=${connection.database} ` +
    `sub=${subscribed.channels.size} psub=${subscribed.patterns.size} ssub=${subscribed.shards.size} ` +
    `multi=${connection.queuedCommands} watch=${connection.watchedKeys} qbuf=${inputBytes} qbuf-free=0 ` +
    `argv-mem=0 multi-mem=${queuedBytes} rbs=0 rbp=0 obl=0 oll=${outputBytes === 0 ? 0 : 1} ` +
    `omem=${outputBytes} tot-mem=${inputBytes + queuedBytes + outputBytes} ` +
    `events=${outputBytes === 0 ? 'r' : 'rw'} cmd=${connection.lastCommand} user=${connection.userName} ` +
    `redir=${redirectOf(connection)} resp=${connection.protocol} lib-name=${connection.libraryName} ` +
    `lib-ver=${connection.libraryVersion} io-thread=0 tot-net-in=${connection.receivedBytes} ` +
    `tot-net-out=${connection.replyBytes} tot-cmds=${connection.commandCount}`
  );
}
