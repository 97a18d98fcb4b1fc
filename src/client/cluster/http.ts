/** One HTTP request to one node. Uses `node:http`, which Bun and Deno have too. */
import * as http from 'node:http';
import * as https from 'node:https';
import { StoreError } from '../../files/errors.ts';
import { type ClusterOptions, credentialsOf } from '../connection.ts';
import { onAbort } from '../signals.ts';
import { systemClock } from '../system-clock.ts';

/** Idle connections are closed after this time, before a node or a proxy closes them. */
const IDLE_MS = 30_000;

export interface HttpRequest {
  readonly method: 'GET' | 'POST' | 'DELETE';
  /** With the query. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer | undefined;
  /** Whether the process may exit while the request is in flight. */
  readonly isBackground?: boolean;
}

export interface HttpResponse {
  readonly status: number;
  /** Whether this is the stored response to an earlier request with the same idempotency key. */
  readonly isReplayed: boolean;
  /** Undefined unless the body is JSON. */
  readonly json: unknown;
}

export class Endpoint {
  readonly host: string;
  readonly #options: http.RequestOptions;
  readonly #basePath: string;
  readonly #headers: Record<string, string>;
  readonly #agent: http.Agent;
  readonly #isTls: boolean;

  constructor(address: string, options: Omit<ClusterOptions, 'urls'>) {
    const url = new URL(address);
    this.host = url.host;
    this.#isTls = url.protocol === 'https:';
    this.#basePath = url.pathname.replace(/\/$/, '');
    const pooling = { keepAlive: true, noDelay: true, timeout: IDLE_MS };
    this.#agent = this.#isTls ? new https.Agent({ ...options.tls, ...pooling }) : new http.Agent(pooling);
    this.#options = { hostname: url.hostname.replace(/^\[|\]$/g, ''), port: url.port, agent: this.#agent };
    this.#headers = credentialsOf(options);
  }

  /**
   * Fails if the node is silent for `silentMs`, or when the signal aborts. Rejects with `UNAVAILABLE` if no
   * connection was established, and otherwise with `UNKNOWN`.
   */
  send(request: HttpRequest, silentMs: number, signal?: AbortSignal): Promise<HttpResponse> {
    if (signal?.aborted === true)
      return Promise.reject(new StoreError('UNAVAILABLE', `${this.host}: aborted`));
    return new Promise((resolve, reject) => {
      const { method, path, headers, body } = request;
      const outgoing = (this.#isTls ? https : http).request({
        ...this.#options,
        method,
        path: this.#basePath + path,
        headers: { ...this.#headers, ...headers },
      });
      let isUnsent = false;
      let isSettled = false;
      const settle = (): void => {
        isSettled = true;
        cancelTimer();
        unlisten();
      };
      const fail = (error: Error & { code?: string }): void => {
        if (isSettled) return;
        settle();
        outgoing.destroy();
        const message = `${this.host}: ${error.message || error.code}`;
        reject(new StoreError(isUnsent ? 'UNAVAILABLE' : 'UNKNOWN', message, error));
      };
      let chunksAtTimer = 0;
      const chunks: Buffer[] = [];
      // After a blocked event loop, timers run before the response that has arrived meanwhile is read.
      const expire = (): void =>
        void setImmediate(() => {
          if (isSettled) return;
          if (chunks.length === chunksAtTimer)
            return fail(new Error(`no response within ${Math.round(silentMs)} ms`));
          chunksAtTimer = chunks.length;
          cancelTimer = systemClock.after(silentMs, expire);
        });
      let cancelTimer = systemClock.after(silentMs, expire);
      const unlisten = onAbort(signal, () => fail(new Error('aborted')));
      outgoing.on('error', fail);
      outgoing.on('socket', (socket) => {
        if (request.isBackground === true) socket.unref();
        if (!socket.connecting) return;
        isUnsent = true;
        socket.once(this.#isTls ? 'secureConnect' : 'connect', () => (isUnsent = false));
      });
      outgoing.on('response', (response) => {
        isUnsent = false;
        response.on('error', fail);
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('end', () => {
          try {
            const isJson = response.headers['content-type']?.includes('json') === true;
            const json: unknown = isJson ? JSON.parse(Buffer.concat(chunks).toString()) : undefined;
            settle();
            const isReplayed = response.headers['idempotency-replayed'] === 'true';
            resolve({ status: response.statusCode ?? 0, isReplayed, json });
          } catch (error) {
            fail(error as Error);
          }
        });
      });
      outgoing.end(body);
    });
  }

  close(): void {
    this.#agent.destroy();
  }
}
