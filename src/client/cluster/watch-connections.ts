/**
 * The connections of a client's watchers. Each watcher starts on a connection of its own. A node sends
 * `progress` on each connection every second, so idle watchers of one address then move to a shared one: see
 * `common/shared-watch.ts`.
 *
 * A watcher leaves its connection only when the new one has delivered an event for it, and only if it has
 * received no change in the meantime. So a move loses and repeats nothing, and a failed move has no effect.
 * A watcher that its node has ended, or whose consumer is slow, continues on a connection of its own.
 */
import { SHAREABLE_HEADER, SHARED_WATCHERS_MAX, type SharedWatcher } from '../../common/shared-watch.ts';
import { realClock } from '../../time/real-clock.ts';
import { onAbort } from '../signals.ts';
import type { StreamRequest } from './http.ts';
import type { ServerEvent } from './server-events.ts';

/** The unread data of a watcher at which it stops receiving. */
const QUEUE_LENGTH_MAX = 64 * 1024;
/**
 * On a shared connection, it continues until all watchers have this much, which replaces the buffers of its
 * socket. Leaving sooner would need changes that the node may no longer have.
 */
const SHARED_QUEUES_LENGTH_MAX = 8 * 1024 * 1024;
/** The limit for all prefixes of a shared connection, well below the body limits of proxies. */
const PREFIXES_LENGTH_MAX = 64 * 1024;
/**
 * Watchers move this long after a `progress` event, which they all get at about the same time. The node has
 * to search the changes since that event for each of them.
 */
const MOVE_DELAY_MS = 20;
/** After a node or a proxy has rejected a shared connection, no other is opened for this long. */
const PAUSE_MS = 10_000;

/** Yields the events of one response from the address. */
export type OpenStream = (request: StreamRequest, signal: AbortSignal) => AsyncIterable<ServerEvent>;

export interface WatcherRequest extends SharedWatcher {
  /** Returns the path for a connection of its own. */
  readonly pathAfter: (id: string) => string;
}

class Connection {
  readonly watchers = new Set<Watcher>();
  readonly end = new AbortController();
  /** Whether the node still sends events for watchers that have left. */
  hasLostWatchers = false;

  get isFull(): boolean {
    let length = 0;
    for (const { queuedLength } of this.watchers) length += queuedLength;
    return length >= SHARED_QUEUES_LENGTH_MAX;
  }

  remove(watcher: Watcher): void {
    this.watchers.delete(watcher);
    this.hasLostWatchers = true;
    this.closeIfUnused();
  }

  closeIfUnused(): void {
    if (this.watchers.size === 0) this.end.abort();
  }

  fail(error: unknown): void {
    for (const watcher of this.watchers) watcher.fail(error);
  }
}

/** The events that have arrived for one watcher. */
class Watcher {
  readonly request: WatcherRequest;
  /** The id of the last event. */
  after: string;
  /** The number of events that were more than a position. */
  changes = 0;
  /** Null once the watcher has ended. */
  connection: Connection | null = null;
  queuedLength = 0;
  #queue: ServerEvent[] = [];
  #failure: { readonly error: unknown } | null = null;
  #onEvent: (() => void) | null = null;
  #onRoom: (() => void) | null = null;

  constructor(request: WatcherRequest) {
    this.request = request;
    this.after = request.after;
  }

  get isFull(): boolean {
    return this.queuedLength >= QUEUE_LENGTH_MAX;
  }

  moveTo(connection: Connection | null): void {
    this.connection?.remove(this);
    this.connection = connection;
    connection?.watchers.add(this);
    this.#onRoom?.();
  }

  push(event: ServerEvent): void {
    this.after = event.id;
    if (event.name !== 'progress' && event.name !== 'ready') this.changes++;
    if (event.name === 'progress' && this.#queue.at(-1)?.name === 'progress') this.#queue.pop();
    else this.queuedLength += event.data.length + event.id.length;
    this.#queue.push(event);
    this.#onEvent?.();
  }

  /** Resolves when the consumer has taken the events, or the watcher has left its connection. */
  room(): Promise<void> {
    return new Promise((resolve) => (this.#onRoom = resolve));
  }

  /** The consumer gets the error after the events that have arrived. */
  fail(error: unknown): void {
    this.#failure ??= { error };
    this.moveTo(null);
    this.#onEvent?.();
  }

  async take(): Promise<readonly ServerEvent[]> {
    while (this.#queue.length === 0) {
      if (this.#failure !== null) throw this.#failure.error;
      await new Promise<void>((resolve) => (this.#onEvent = resolve));
    }
    const events = this.#queue;
    this.#queue = [];
    this.queuedLength = 0;
    this.#onEvent = null;
    this.#onRoom?.();
    this.#onRoom = null;
    return events;
  }
}

/** The watchers of one database at one address. */
export class WatchConnections {
  readonly #open: OpenStream;
  readonly #sharedPath: string;
  /** The connections whose watchers may move next. */
  readonly #candidates = new Set<Connection>();
  #isMoving = false;
  #pausedUntil = 0;

  constructor(open: OpenStream, sharedPath: string) {
    this.#open = open;
    this.#sharedPath = sharedPath;
  }

  /** Yields the events of a watcher, until its connection fails or the signal aborts. Both throw. */
  async *events(request: WatcherRequest, signal: AbortSignal): AsyncGenerator<readonly ServerEvent[], never> {
    const watcher = new Watcher(request);
    void this.#receiveAlone(watcher);
    const unlisten = onAbort(signal, () => watcher.fail(signal.reason));
    try {
      for (;;) yield await watcher.take();
    } finally {
      unlisten();
      watcher.moveTo(null);
    }
  }

  /** Never rejects. */
  async #receiveAlone(watcher: Watcher): Promise<void> {
    const connection = new Connection();
    watcher.moveTo(connection);
    let isShareable = false;
    let previous = '';
    const request: StreamRequest = {
      method: 'GET',
      path: watcher.request.pathAfter(watcher.after),
      onHeaders: (headers) => (isShareable = headers.has(SHAREABLE_HEADER)),
    };
    try {
      for await (const event of this.#open(request, connection.end.signal)) {
        if (watcher.connection !== connection) return;
        watcher.push(event);
        if (isShareable && event.name === 'progress' && previous === 'progress') this.#offer(connection);
        previous = event.name;
        if (watcher.isFull) await watcher.room();
      }
      throw closedByNode();
    } catch (error) {
      connection.fail(error);
    }
  }

  /** Calls `onSettled` when each watcher has either moved or stayed, or on a failure. Never rejects. */
  async #receiveShared(watchers: readonly Watcher[], onSettled: (hasFailed: boolean) => void): Promise<void> {
    const connection = new Connection();
    /** The watchers without an event so far, with the number of their changes at the start. */
    const moving = new Map(watchers.map((watcher) => [watcher, watcher.changes]));
    const entries = watchers.map(({ request: { prefix, exact, previous }, after }): SharedWatcher => {
      return { prefix, exact, previous, after };
    });
    const request: StreamRequest = {
      method: 'POST',
      path: this.#sharedPath,
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ watchers: entries }),
      isBackground: true,
    };
    const deliver = (watcher: Watcher, event: ServerEvent): void => {
      const isEnd = event.name === 'end';
      if (moving.has(watcher)) {
        if (isEnd || watcher.connection === null || watcher.changes !== moving.get(watcher))
          connection.hasLostWatchers = true;
        else watcher.moveTo(connection);
        moving.delete(watcher);
        if (moving.size === 0) {
          connection.closeIfUnused();
          onSettled(false);
        }
      }
      if (watcher.connection !== connection) return;
      if (isEnd || (watcher.isFull && connection.isFull)) void this.#receiveAlone(watcher);
      else watcher.push(event);
    };
    try {
      let addressed: readonly number[] = [];
      for await (const event of this.#open(request, connection.end.signal)) {
        if (connection.end.signal.aborted) return;
        if (event.name === 'for') addressed = JSON.parse(event.data) as number[];
        else {
          const copy = copyOf(event);
          for (const index of addressed) deliver(watchers[index] as Watcher, copy);
        }
        if (event.name === 'progress') this.#offer(connection);
      }
      throw closedByNode();
    } catch (error) {
      if (moving.size === watchers.length) this.#pausedUntil = realClock.now() + PAUSE_MS;
      connection.fail(error);
    } finally {
      onSettled(true);
    }
  }

  #offer(connection: Connection): void {
    if (!connection.hasLostWatchers && 2 * connection.watchers.size > SHARED_WATCHERS_MAX) return;
    this.#candidates.add(connection);
    if (this.#isMoving) return;
    this.#isMoving = true;
    realClock.after(MOVE_DELAY_MS, () => void this.#moveCandidates());
  }

  /** Opens one connection at a time, because the node counts its watchers twice until they have moved. */
  async #moveCandidates(): Promise<void> {
    while (this.#candidates.size > 0) {
      const sources = this.#takeCandidates();
      const watchers = sources.flatMap((source) => [...source.watchers]);
      const isWorthwhile = sources.length > 1 || sources[0]?.hasLostWatchers === true;
      if (!isWorthwhile || realClock.now() < this.#pausedUntil) continue;
      const hasFailed = await new Promise<boolean>((resolve) => void this.#receiveShared(watchers, resolve));
      if (hasFailed) continue;
      // Those that have stayed are busy, and would keep their old connection open for ever.
      for (const source of sources)
        if (source.hasLostWatchers) for (const watcher of source.watchers) void this.#receiveAlone(watcher);
    }
    this.#isMoving = false;
  }

  /** Removes as many candidates as fit into one connection. */
  #takeCandidates(): Connection[] {
    const taken: Connection[] = [];
    let [count, length] = [0, 0];
    for (const candidate of this.#candidates) {
      count += candidate.watchers.size;
      for (const { request } of candidate.watchers) length += JSON.stringify(request.prefix).length;
      if (taken.length > 0 && (count > SHARED_WATCHERS_MAX || length > PREFIXES_LENGTH_MAX)) break;
      this.#candidates.delete(candidate);
      if (candidate.watchers.size > 0) taken.push(candidate);
    }
    return taken;
  }
}

/** The strings of an event keep their whole chunk in memory, with the events of all other watchers. */
function copyOf({ name, id, data }: ServerEvent): ServerEvent {
  return { name, id: Buffer.from(id).toString(), data: Buffer.from(data).toString() };
}

function closedByNode(): Error {
  return new Error('the node closed the stream');
}
