/**
 * Network fault injection for nodes that run as processes on one machine. Every node has a TCP proxy, whose
 * address the other nodes use as its URL, so all their requests pass through it.
 *
 * A fault affects a connection as a firewall does: the connection stays open, but no bytes pass in one
 * direction or in both. When the fault ends the bytes are delivered, as if TCP had retransmitted dropped
 * packets. The identity header of the first request shows which node opened a connection. A request without
 * that header is anonymous, and only the faults of its receiver hold it back. To read the header, the
 * proxy of a node with TLS decrypts the traffic, and uses that node's certificate on both sides.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import * as tls from 'node:tls';
import { nodeIdOf } from '../nodes/cluster.ts';
import type { Direction, Machine } from './machines.ts';

const SENDER = /\r\nx-kvorum-node: *([^\r]+)\r\n/i;
/** The request for the stream over which a node receives log entries. */
const ENTRY_STREAM = /^GET \S+\/stream\/bulk\b/;
/** A request with longer headers is treated as anonymous. */
const HEAD_BYTES_MAX = 64 * 1024;

/** One direction of a connection. */
interface Flow {
  readonly from: string | null;
  readonly to: string | null;
  readonly source: Socket;
  readonly sink: Socket;
  readonly carriesEntries?: boolean;
}

/** Waits in steps of 1 ms, so that a delay stretches like the rest of the test when the machine is busy. */
function afterTicks(ticks: number, action: () => void): void {
  if (ticks <= 0) action();
  else setTimeout(afterTicks, 1, ticks - 1, action);
}

export class Links {
  readonly #proxies: Server[] = [];
  readonly #flows = new Set<Flow>();
  readonly #disconnected = new Set<string>();
  readonly #inboundBlocked = new Set<string>();
  readonly #outboundBlocked = new Set<string>();
  /** For each node, the senders whose traffic to it is blocked. */
  readonly #blockedSenders = new Map<string | null, Set<string | null>>();
  readonly #entriesBlocked = new Set<string | null>();
  readonly #entryDelaysMs = new Map<string | null, number>();

  /** Starts the proxy for a node's HTTP port. Returns the proxy's URL. */
  async proxy(
    { id, httpPort }: Pick<Machine, 'id' | 'httpPort'>,
    certificate?: tls.SecureContextOptions,
  ): Promise<string> {
    const options = { allowHalfOpen: true, noDelay: true, ...certificate };
    const target = { ...options, host: '127.0.0.1', port: httpPort };
    const dial = () => (certificate === undefined ? connect(target) : tls.connect(target).setNoDelay());
    const accept = (caller: Socket) => this.#accept(id, dial, caller);
    const proxy =
      certificate === undefined ? createServer(options, accept) : tls.createServer(options, accept);
    proxy.listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    this.#proxies.push(proxy);
    return `${certificate === undefined ? 'http' : 'https'}://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  }

  /** Holds back all traffic between this node and the others from now on. */
  hold(id: string, direction: Direction): void {
    if (direction !== 'out') this.#inboundBlocked.add(id);
    if (direction !== 'in') this.#outboundBlocked.add(id);
    this.#updateAllFlows();
  }

  /** Holds back what one sender sends to this node from now on. A `null` sender means anonymous requests. */
  cut(id: string, sender: string | null): void {
    this.#blockedSenders.set(id, new Set(this.#blockedSenders.get(id)).add(sender));
    this.#updateAllFlows();
  }

  /**
   * Delays the log entries for this node, but not heartbeats or the replies to forwarded requests. The delay
   * is permanent, because shortening it would reorder bytes.
   */
  delayEntries(id: string, delayMs: number): void {
    this.#entryDelaysMs.set(id, delayMs);
  }

  /** Holds back the log entries for this node from now on, but nothing else. */
  holdEntries(id: string): void {
    this.#entriesBlocked.add(id);
    this.#updateAllFlows();
  }

  /** Closes the node's connections and rejects new ones. */
  sever(id: string): void {
    this.#disconnected.add(id);
    for (const { from, to, source, sink } of this.#flows) {
      if (from !== id && to !== id) continue;
      source.destroy();
      sink.destroy();
    }
  }

  /** Clears all faults of this node. */
  heal(id: string): void {
    for (const fault of [
      this.#disconnected,
      this.#inboundBlocked,
      this.#outboundBlocked,
      this.#blockedSenders,
      this.#entriesBlocked,
    ])
      fault.delete(id);
    this.#updateAllFlows();
  }

  async close(): Promise<void> {
    for (const { source } of this.#flows) source.destroy();
    for (const proxy of this.#proxies) proxy.close();
    await Promise.all(this.#proxies.filter((proxy) => proxy.listening).map((proxy) => once(proxy, 'close')));
  }

  #accept(to: string, dial: () => Socket, caller: Socket): void {
    if (this.#disconnected.has(to)) {
      caller.destroy();
      return;
    }
    caller.on('error', () => caller.destroy());
    let head = '';
    const onData = (chunk: Buffer): void => {
      head += chunk.toString('latin1');
      if (!head.includes('\r\n\r\n') && head.length < HEAD_BYTES_MAX) return;
      caller.off('data', onData);
      caller.pause();
      const sender = SENDER.exec(head)?.[1]?.trim();
      const from = sender === undefined ? null : nodeIdOf(sender);
      if (from !== null && this.#disconnected.has(from)) caller.destroy();
      else this.#join(from, to, caller, dial(), head);
    };
    caller.on('data', onData);
  }

  #join(from: string | null, to: string, caller: Socket, called: Socket, head: string): void {
    called.pause();
    const there: Flow = { from, to, source: caller, sink: called };
    const back: Flow = {
      from: to,
      to: from,
      source: called,
      sink: caller,
      carriesEntries: ENTRY_STREAM.test(head),
    };
    // Bytes read to find the sender's name are held back like the rest.
    caller.unshift(Buffer.from(head, 'latin1'));
    for (const flow of [there, back]) this.#pump(flow);
  }

  #pump(flow: Flow): void {
    const { source, sink } = flow;
    this.#flows.add(flow);
    const pass = (chunk: Buffer): void => {
      if (!sink.write(chunk)) source.pause();
    };
    source.on('data', (chunk: Buffer) => {
      const delayMs = flow.carriesEntries === true ? this.#entryDelaysMs.get(flow.to) : undefined;
      if (delayMs === undefined) pass(chunk);
      else afterTicks(delayMs, () => pass(chunk));
    });
    sink.on('drain', () => this.#updateFlow(flow));
    source.on('end', () => sink.end());
    source.on('error', () => source.destroy());
    source.on('close', () => {
      this.#flows.delete(flow);
      sink.destroy();
    });
    this.#updateFlow(flow);
  }

  #updateAllFlows(): void {
    for (const flow of this.#flows) this.#updateFlow(flow);
  }

  #updateFlow({ from, to, source, sink, carriesEntries }: Flow): void {
    const held =
      (from !== null && this.#outboundBlocked.has(from)) || (to !== null && this.#inboundBlocked.has(to));
    // Responses to anonymous requests are held back whenever those requests are.
    const isCut = this.#blockedSenders.get(to ?? from)?.has(to === null ? null : from) === true;
    if (held || isCut || (carriesEntries === true && this.#entriesBlocked.has(to))) source.pause();
    else if (!sink.writableNeedDrain) source.resume();
  }
}
