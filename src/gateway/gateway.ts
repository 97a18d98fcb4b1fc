/**
 * `kvorum gateway`: an address for Redis clients that does not fail with a node. It has no data, no secret
 * and no command table. `server/links/link.ts` explains the protocol.
 *
 * | question | file |
 * |---|---|
 * | which node gets the clients? | `cluster.ts`, with a `node-link.ts` for each member |
 * | what is kept of a client, and when does it get its replies? | `client.ts` |
 * | what happens when the buffers fill? | `memory.ts` |
 * | readiness and metrics | `probes.ts` |
 */
import type { Socket } from 'node:net';
import type { Logger } from 'pino';
import { bufferPool } from '../server/buffer-pool.ts';
import type { Address } from '../resp-client/address.ts';
import type { Frame } from '../server/links/protocol.ts';
import { Client, type ClientOwner, type CloseReason, type Slot } from './client.ts';
import { Cluster, type ClusterListener } from './cluster.ts';
import { Memory } from './memory.ts';
import type { NodeLink } from './node-link.ts';

const CHECK_MS = 250;
/**
 * The next client of a slot fences the writes of the last, which may have closed without waiting for them.
 */
const SLOT_REST_MS = 2000;
const STOP_MS_MAX = 10_000;
const KEEPALIVE_MS = 60_000;

const WARNINGS: Readonly<Record<CloseReason, string>> = {
  no_leader:
    'closed clients that have waited too long for a leader; kvorum status shows the state of the cluster',
  not_resumable:
    'closed clients that another node could not continue; its log has the reason, unless they use MONITOR or a session',
  memory:
    'closed the clients with the largest buffers, because those of all clients are full; see --max-buffers',
  new_cluster: 'closed the clients of the previous cluster',
};

export interface GatewayOptions {
  readonly nodes: readonly Address[];
  /** How long a client waits for a leader. */
  readonly waitMs: number;
  readonly bufferBytesMax: number;
  readonly clientsMax: number;
  readonly logger: Logger;
}

interface Counts {
  connections: number;
  rejected: number;
  interruptions: number;
  readonly closed: Map<CloseReason, number>;
}

export class Gateway implements ClientOwner, ClusterListener {
  readonly cluster: Cluster;
  readonly memory: Memory;
  /** Includes the closed clients that still read their last replies. */
  readonly clients: Set<Client> = new Set();
  readonly counts: Counts = {
    connections: 0,
    rejected: 0,
    interruptions: 0,
    closed: new Map<CloseReason, number>(),
  };
  isStopping = false;
  readonly #options: GatewayOptions;
  readonly #byAttempt = new Map<number, Client>();
  readonly #detached = new Set<Client>();
  /** When each became free, the earliest first. */
  readonly #freeSlots = new Map<Slot, number>();
  /** What is not logged yet. */
  readonly #closed = new Map<CloseReason, number>();
  readonly #timer: NodeJS.Timeout;
  #slots = 0;
  #attempts = 0;
  #onEmpty: (() => void) | null = null;

  constructor(options: GatewayOptions) {
    this.#options = options;
    this.memory = new Memory(options.bufferBytesMax, this.clients);
    this.cluster = new Cluster(options.nodes, this, options.logger);
    this.#timer = setInterval(() => this.#check(), CHECK_MS);
  }

  get hasWaiting(): boolean {
    return this.#detached.size > 0;
  }

  /** Takes a socket that allows half-open connections. */
  accept(socket: Socket): void {
    const { clientsMax } = this.#options;
    this.counts.connections++;
    if (this.isStopping) return void socket.destroy();
    if (this.clients.size >= clientsMax) {
      this.counts.rejected++;
      const error = `-ERR max number of clients reached: the gateway has ${clientsMax}; raise its --max-clients\r\n`;
      return void socket.on('error', () => {}).end(error, () => socket.destroy());
    }
    const client = new Client(this, socket.setNoDelay().setKeepAlive(true, KEEPALIVE_MS), this.#takeSlot());
    this.clients.add(client);
    socket.on('close', () => {
      this.clients.delete(client);
      if (this.clients.size === 0) this.#onEmpty?.();
    });
    const link = this.cluster.current;
    if (link === null) this.#detached.add(client);
    else this.#attach(client, link);
  }

  /** Closes each client when the requests that a node has begun have their replies. */
  async stop(): Promise<void> {
    this.isStopping = true;
    for (const client of this.clients) client.stop();
    if (this.clients.size > 0) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout((this.#onEmpty = resolve), STOP_MS_MAX);
      await promise.finally(() => clearTimeout(timer));
    }
    clearInterval(this.#timer);
    this.cluster.close();
    for (const { socket } of this.clients) socket.destroy();
  }

  // --- For the cluster -------------------------------------------------------------------------------------

  onLinkLost(): void {
    for (const client of this.#byAttempt.values()) client.detach();
  }

  onReady(link: NodeLink): void {
    this.#closeOverdue();
    for (const client of this.#detached) this.#attach(client, link);
  }

  onBusy(isBusy: boolean): void {
    this.memory.setLinkBusy(isBusy);
  }

  onReplaced(): void {
    for (const client of this.clients) client.close('new_cluster');
  }

  onFrame(link: NodeLink, frame: Frame): void {
    this.#byAttempt.get(frame.attempt)?.onFrame(link, frame);
  }

  // --- For clients -----------------------------------------------------------------------------------------

  onDetached(client: Client, attempt: number): void {
    this.counts.interruptions++;
    this.#byAttempt.delete(attempt);
    this.#detached.add(client);
    this.cluster.search();
  }

  onEnded(client: Client, reason: CloseReason | null): void {
    this.#byAttempt.delete(client.attempt);
    this.#detached.delete(client);
    this.#freeSlots.set(client.slot, performance.now());
    if (reason === null) return;
    for (const counts of [this.counts.closed, this.#closed])
      counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }

  #attach(client: Client, link: NodeLink): void {
    if (link.report === null) return;
    this.#detached.delete(client);
    this.#byAttempt.set(++this.#attempts, client);
    client.attach(link, link.report, this.#attempts);
  }

  #takeSlot(): Slot {
    const [slot, freedAt] = this.#freeSlots.entries().next().value ?? [];
    if (slot === undefined || performance.now() - (freedAt ?? 0) < SLOT_REST_MS)
      return { number: this.#slots++, position: 0 };
    this.#freeSlots.delete(slot);
    return slot;
  }

  #closeOverdue(): void {
    const { waitMs } = this.#options;
    const overdueSince = performance.now() - waitMs;
    for (const client of this.#detached)
      if (client.isWaiting && client.interruptedAt < overdueSince)
        client.close(
          'no_leader',
          `UNKNOWN outcome: the gateway has found no leader for ${waitMs / 1000} s (--wait), and closes this connection`,
        );
  }

  #check(): void {
    bufferPool.trim();
    this.#closeOverdue();
    if (this.cluster.current !== null) this.memory.evictStalled();
    for (const [reason, clients] of this.#closed) this.#options.logger.warn({ clients }, WARNINGS[reason]);
    this.#closed.clear();
  }
}
