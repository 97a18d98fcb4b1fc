/** The end of a channel that receives requests. */
import type { Socket } from 'node:net';
import { Channel, type ChannelHandler, type ChannelMessage, FRAME } from './channel.ts';

/**
 * A channel is closed when it has been silent or retired for this many link heartbeats, 30 seconds. A client
 * that is only busy must not lose the responses to its writes.
 */
export const LINGER_BEATS_MAX = 60;
/** How long the client has to read the last responses of a channel that is being closed. */
const CLOSE_MS_MAX = 1000;

export interface RpcRoute {
  readonly bodyBytesMax: number;
  /** `isAbandoned`: whether the caller has aborted the RPC, or its connection is closed. */
  readonly respond: (body: Buffer, isAbandoned: () => boolean) => Promise<Uint8Array>;
}

export interface ChannelServerOptions {
  readonly routes: ReadonlyMap<string, RpcRoute>;
  /** Whether the client may still send requests. */
  readonly isAdmitted: () => boolean;
  readonly onError: (route: string, error: unknown) => void;
}

export class ChannelServer implements ChannelHandler {
  readonly #channel: Channel;
  readonly #options: ChannelServerOptions;
  readonly #running = new Set<number>();
  readonly #closed = Promise.withResolvers<void>();
  #retiredBeats = 0;
  #isClosing = false;

  constructor(socket: Socket, options: ChannelServerOptions) {
    this.#options = options;
    this.#channel = new Channel(socket, this);
  }

  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  /** Call once per link heartbeat interval. */
  beat(): void {
    const channel = this.#channel;
    channel.beat();
    if (channel.hasOldCredentials && this.#retiredBeats++ === 0) channel.send(FRAME.retire);
    if (Math.max(channel.silentBeats, this.#retiredBeats) > LINGER_BEATS_MAX) void this.close();
  }

  /** Delivers the responses that are ready, and tells the client which other requests have started. */
  async close(): Promise<void> {
    if (this.#isClosing) return this.closed;
    this.#isClosing = true;
    // Handlers that have just finished still have promises to resolve.
    await new Promise(setImmediate);
    for (const id of this.#running) this.#channel.send(FRAME.failed, id, 'the node closed the connection');
    this.#running.clear();
    // The client closes the socket. Doing so here, with unread input, would reset the connection.
    this.#channel.end();
    const timer = setTimeout(() => this.#channel.close(), CLOSE_MS_MAX);
    await this.closed;
    clearTimeout(timer);
  }

  accepts(kind: number, id: number, name: string, bytes: number): boolean {
    if (kind !== FRAME.request) return kind === FRAME.cancel;
    const bytesMax = this.#options.routes.get(name)?.bodyBytesMax;
    if (bytesMax !== undefined && bytes <= bytesMax) return true;
    const reason =
      bytesMax === undefined
        ? `the RPC ${name} is unknown; run the same release on all nodes`
        : `the RPC ${name} has ${bytes} bytes, and the limit is ${bytesMax}`;
    this.#channel.send(FRAME.rejected, id, reason);
    return false;
  }

  onMessage({ kind, id, label, body }: ChannelMessage): void {
    if (kind === FRAME.cancel) {
      this.#running.delete(id);
      this.#channel.discard(id);
    } else if (this.#isClosing || !this.#options.isAdmitted())
      this.#channel.send(
        FRAME.rejected,
        id,
        'the node is shutting down, or the caller is no longer a member',
      );
    else void this.#run(id, label, body);
  }

  onClose(): void {
    this.#running.clear();
    this.#closed.resolve();
  }

  async #run(id: number, name: string, body: Buffer): Promise<void> {
    const { respond } = this.#options.routes.get(name) as RpcRoute;
    let isAnswered = false;
    this.#running.add(id);
    try {
      const response = await respond(
        body,
        () => !this.#channel.isOpen || !(isAnswered || this.#running.has(id)),
      );
      isAnswered = this.#running.delete(id);
      if (isAnswered) this.#channel.send(FRAME.response, id, '', response);
    } catch (error) {
      this.#options.onError(name, error);
      if (this.#running.delete(id))
        this.#channel.send(FRAME.failed, id, 'the RPC failed; see the log of the peer');
    }
  }
}
