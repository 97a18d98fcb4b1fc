/**
 * The server side of the console. The page (`src/console`) uses the public API for keys, commands and
 * members. This folder adds the page's files, and routes for what the API does not provide. Each node keeps
 * its own history, timeline and slow log; the node that serves a page fetches those of the other nodes.
 *
 * The pages Overview, Shards, Timeline, Hot keys, Traffic, Clients and Slow log work without a leader. A
 * node's memory is shown as the resident memory of its process without mapped files, against its `--memory`.
 */
import type { FastifyInstance } from 'fastify';
import { privateBytes } from '../../memory/process-memory.ts';
import type { Transport } from '../../transport/transport.ts';
import { systemClock } from '../clock.ts';
import type { MembershipOptions } from '../cluster/membership.ts';
import type { UserRouteOptions } from '../http/admission.ts';
import { HttpError, invalidRequest } from '../http/errors.ts';
import type { Turns } from '../http/turns.ts';
import type { DiskMeter } from '../metrics/disk-use.ts';
import type { NodeActivity } from '../shards/admin/status-types.ts';
import { VERSION } from '../version.ts';
import { clientReport, disconnect } from './clients.ts';
import { addFiles } from './files.ts';
import { History, SAMPLE_MS } from './history.ts';
import { MemberReports } from './members.ts';
import { addNewcomerRoute } from './newcomer.ts';
import { addViewRoutes, type Running } from './routes.ts';
import { Timeline } from './timeline.ts';
import { TrafficSampler } from './traffic.ts';
import {
  CLIENT_ORDERS,
  type ClientOrder,
  type NodeReport,
  type Reports,
  SLOW_ORDERS,
  SLOW_ROWS_MAX,
} from './views.ts';

/** Name of the RPC between nodes. Its body is the topic, and its arguments after spaces. */
const CONSOLE_RPC = 'console';
const TOPIC_BYTES_MAX = 256;

export interface ConsoleOptions extends UserRouteOptions {
  readonly transport: Transport;
  readonly membership: MembershipOptions;
  readonly hasSecret: boolean;
  readonly turns: Turns;
  readonly disk: DiskMeter;
}

export class WebConsole {
  readonly timeline: Timeline = new Timeline();
  #running: (Running & { readonly history: History }) | null = null;
  #members: MemberReports | null = null;
  #stopSampling: (() => void) | null = null;

  addRoutes(app: FastifyInstance, options: ConsoleOptions): void {
    const { transport, membership, hasSecret, disk } = options;
    transport.serve(app, CONSOLE_RPC, TOPIC_BYTES_MAX, async (topic) =>
      Buffer.from(JSON.stringify(await this.#report(String(topic), disk))),
    );
    const members = new MemberReports(async (id, topic, signal): Promise<unknown> => {
      if (id === this.#running?.driver.id) return this.#report(topic, disk);
      return JSON.parse(String(await transport.ask(id, CONSOLE_RPC, Buffer.from(topic), signal)));
    });
    this.#members = members;
    addFiles(app);
    addViewRoutes(app, { ...options, guard: membership.guard, members, running: () => this.#running });
    addNewcomerRoute(app, membership, hasSecret);
    // For `Basic`, a browser would show its own dialog over the page's form, and cache the password
    // permanently.
    app.addHook('onSend', ({ headers }, reply, _payload, next) => {
      if (reply.statusCode === 401 && 'x-kvorum-console' in headers)
        reply.header('www-authenticate', 'Bearer');
      next();
    });
    app.addHook('onClose', async () => this.#stopSampling?.());
  }

  get activity(): NodeActivity {
    const last = this.#running?.history.last;
    return last === undefined
      ? {}
      : { rates: { reads: last.reads, writes: last.writes, rejected: last.refused } };
  }

  /** Call after {@link addRoutes}, when the client port exists. */
  attach(running: Omit<Running, 'traffic'>): void {
    const history = new History(running.driver.activity, this.timeline, systemClock);
    const traffic = new TrafficSampler(running.port, this.#members as MemberReports);
    this.#running = { ...running, history, traffic };
    this.#stopSampling = systemClock.every(SAMPLE_MS, () => history.sample());
  }

  async #report(topic: string, disk: DiskMeter): Promise<Reports[keyof Reports]> {
    const running = this.#running;
    if (running === null) throw new HttpError(503, 'starting', 'this node is starting');
    if (topic === 'traffic') return [await running.traffic.ofNode()];
    if (topic === 'timeline') return this.timeline.events;
    if (topic === 'slowlog') return slowEntriesOf(running);
    const [, order = '', text = ''] = /^clients (\w+) (.*)$/s.exec(topic) ?? [];
    if (Object.hasOwn(CLIENT_ORDERS, order)) return [clientReport(running.port, order as ClientOrder, text)];
    if (topic.startsWith('disconnect ')) return [disconnect(running.port, Number(topic.split(' ')[1]))];
    if (topic !== 'state')
      throw invalidRequest(
        `unknown topic ${topic}; expected state, timeline, slowlog, traffic, clients or disconnect`,
      );
    await disk.refresh();
    return stateOf(running, running.history, disk);
  }
}

/** Returns the first entries in each order, and one more, from which the page learns that its list is cut. */
function slowEntriesOf({ driver }: Running): Reports['slowlog'] {
  const entries = driver.activity.slowLog.entries.filter(({ isForwarded }) => !isForwarded);
  const first = new Set(
    Object.values(SLOW_ORDERS).flatMap((order) => entries.toSorted(order).slice(0, SLOW_ROWS_MAX + 1)),
  );
  return entries.filter((entry) => first.has(entry));
}

function stateOf(
  { driver, port, memoryBytes }: Running,
  { samples }: History,
  { last }: DiskMeter,
): NodeReport {
  const status = driver.status();
  return {
    ...status,
    version: VERSION,
    uptimeSeconds: Math.floor(process.uptime()),
    members: status.members.map(({ id, match }) => ({
      id,
      match,
      ...(match !== null && { oldestMs: driver.view.entryAgeMs(match) }),
    })),
    usage: {
      clients: port.connections.size,
      dataBytes: driver.store.bytes,
      dataBytesMax: driver.memoryLimit,
      heapBytes: privateBytes(),
      heapBytesMax: memoryBytes,
      diskFreeBytes: last?.freeBytes ?? null,
      diskBytes: last?.sizeBytes ?? null,
      samples,
    },
  };
}
