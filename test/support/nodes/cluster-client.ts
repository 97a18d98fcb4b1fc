/**
 * A client that finds the node that accepts its requests, and classifies the outcome of each: replied,
 * definitely not executed, or unknown. Checking a history depends on this distinction, and most client
 * libraries hide it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Call } from '../linearizability/history.ts';
import {
  type Address,
  type Args,
  ReplyError,
  ReplyTimeoutError,
  RespClient,
  type WireReply,
} from '../resp-client.ts';

export type Result =
  | { readonly kind: 'replied'; readonly replies: readonly WireReply[] }
  /** The request was sent, and no reply shows its outcome. */
  | { readonly kind: 'unknown' }
  /** The request was not executed and never will be. */
  | { readonly kind: 'refused' };

/** Errors that guarantee that the request was not and will not be applied, so it is safe to retry. */
export const RETRYABLE_ERRORS: ReadonlySet<string> = new Set([
  'BUSY',
  'CLUSTERDOWN',
  'LOADING',
  'MASTERDOWN',
  'MOVED',
  'OOM',
  'READONLY',
  'TRYAGAIN',
  'UNBLOCKED',
]);
/** Time between two attempts while no node accepts requests, in ms. */
const RETRY_MS = 20;

export interface ClusterClientOptions {
  /** Returns the addresses of nodes. Called whenever the client looks for a node. */
  readonly addresses: () => readonly Address[];

  /** Timeout for a reply, in ms. */
  readonly timeoutMs: number;
  /** Sends READONLY on every connection, so that any node can serve the client's reads. */
  readonly readonly?: boolean;
  /** Keeps the connection to a node that redirected a request open, as clients of a sharded cluster do. */
  readonly keepsConnections?: boolean | undefined;
}

export class ClusterClient {
  readonly #options: ClusterClientOptions;
  #connection: RespClient | null = null;
  /** Connections kept open after a redirection, by port. */
  readonly #kept = new Map<number, RespClient>();
  #next: Address | null = null;
  /**
   * Whether the last connection closed without a reply. A port forwarder accepts connections for a node that
   * is down, and then closes them. A write sent on such a connection would needlessly count as having an
   * unknown outcome, so the next connection starts with a PING.
   */
  #hungUp = false;

  constructor(options: ClusterClientOptions) {
    this.#options = options;
  }

  /**
   * The connection that delivered the last reply, for requests that must use the same one; `null` if it is
   * closed.
   */
  get connection(): RespClient | null {
    return this.#connection?.closed === false ? this.#connection : null;
  }

  /**
   * Executes calls as one atomic step on the node that accepts them. Gives up when `stopped` returns true.
   */
  async execute(calls: readonly Call[], stopped: () => boolean): Promise<Result> {
    while (!stopped()) {
      const connection = await this.#connected();
      if (connection === null) continue;
      const result = await this.executeOn(connection, calls);
      if (result.kind !== 'refused') return result;
    }
    return { kind: 'refused' };
  }

  /**
   * Executes calls atomically on this connection. After a `refused` result, the next connection goes to the
   * redirection target or to a random node. A single `null` reply to several calls means that watched keys
   * have changed and the transaction was not executed.
   */
  async executeOn(connection: RespClient, calls: readonly Call[]): Promise<Result> {
    const requests = calls.length === 1 ? calls : [['MULTI'], ...calls, ['EXEC']];
    const replies = await this.send(connection, requests);
    if (replies === null) return { kind: 'unknown' };
    const last = replies.at(-1) ?? null;
    if (!(last instanceof ReplyError)) {
      return {
        kind: 'replied',
        replies: calls.length === 1 || !Array.isArray(last) ? replies.slice(-1) : last,
      };
    }
    if (last.code === 'UNKNOWN') return { kind: 'unknown' };
    if (this.#options.keepsConnections === true && replies.some(isRedirection)) {
      this.#kept.set(connection.port, connection);
      this.#connection = null;
    }
    await this.refused(replies.find((reply) => reply instanceof ReplyError) ?? last);
    return { kind: 'refused' };
  }

  /**
   * Sends requests unchanged. Returns `null` if the connection was lost, which leaves their outcome unknown.
   */
  async send(connection: RespClient, requests: readonly Args[]): Promise<readonly WireReply[] | null> {
    try {
      return await connection.send(requests, this.#options.timeoutMs);
    } catch (error) {
      this.#hungUp = !(error instanceof ReplyTimeoutError);
      // Half of the time, retry the unresponsive node, so that its backlog holds requests sent while it was
      // unavailable.
      this.#next = Math.random() < 0.5 ? { port: connection.port } : null;
      this.#connection = null;
      return null;
    }
  }

  /**
   * Switches to the node that the error names, or to a random one. Throws if the error does not guarantee
   * that the request was not executed.
   */
  async refused(error: ReplyError): Promise<void> {
    if (!RETRYABLE_ERRORS.has(error.code)) throw new Error(`unexpected reply: ${error.text}`);
    this.#connection?.close();
    this.#connection = null;
    const [, port] = /^MOVED \d+ .*:(\d+)/.exec(error.text) ?? [];
    if (port === undefined) await sleep(RETRY_MS);
    else this.#next = { port: Number(port) };
  }

  close(): void {
    for (const connection of this.#kept.values()) connection.close();
    this.#connection?.close();
  }

  async #connected(): Promise<RespClient | null> {
    if (this.#connection?.closed === false) return this.#connection;
    const addresses = this.#options.addresses();
    const address = this.#next ?? addresses[Math.floor(Math.random() * addresses.length)];
    this.#next = null;
    if (address === undefined) throw new Error('the client was given no addresses');
    this.#connection = this.#kept.get(address.port) ?? null;
    this.#kept.delete(address.port);
    if (this.#connection?.closed === false) return this.#connection;
    try {
      this.#connection = await RespClient.connect(address);
      if (this.#hungUp) await this.#connection.send([['PING']], this.#options.timeoutMs);
      this.#hungUp = false;
      if (this.#options.readonly === true)
        await this.#connection.send([['READONLY']], this.#options.timeoutMs);
      return this.#connection;
    } catch {
      this.#connection?.close();
      this.#connection = null;
      await sleep(RETRY_MS);
      return null;
    }
  }
}

function isRedirection(reply: WireReply): boolean {
  return reply instanceof ReplyError && reply.code === 'MOVED';
}
