/**
 * One HTTP request to one node. It is written directly to a socket, because `node:http` would double the
 * client's CPU time for a small request.
 */
import { StoreError } from '../../files/errors.ts';
import { onAbort } from '../signals.ts';
import { systemClock } from '../system-clock.ts';
import { ResponseParser } from './response-parser.ts';
import { SocketPool, type TlsOptions } from './socket-pool.ts';

export interface ClusterOptions {
  /** The HTTP addresses of the nodes, such as `http://127.0.0.1:7380`. */
  readonly urls: readonly string[];
  /** The ACL user. Default: the user named `default`. */
  readonly user?: string;
  readonly password?: string;
  /** `ca`, `cert` and `key`, as for `tls.connect`. */
  readonly tls?: TlsOptions;
}

export interface HttpRequest {
  readonly method: 'GET' | 'POST' | 'DELETE';
  /** With the query, and percent-encoded. */
  readonly path: string;
  /** Not escaped, so they must not contain input of the application. */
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
  readonly #basePath: string;
  readonly #commonHeaders: string;
  readonly #pool: SocketPool;

  constructor(address: string, options: Omit<ClusterOptions, 'urls'>) {
    const url = new URL(address);
    this.host = url.host;
    this.#basePath = url.pathname.replace(/\/$/, '');
    this.#commonHeaders = linesOf({ host: url.host, connection: 'keep-alive', ...credentialsOf(options) });
    this.#pool = new SocketPool(url, options.tls);
  }

  /**
   * Fails if the node is silent for `silentMs`, or when the signal aborts. Rejects with `UNAVAILABLE` if no
   * connection was established, and otherwise with `UNKNOWN`.
   */
  send(request: HttpRequest, silentMs: number, signal?: AbortSignal): Promise<HttpResponse> {
    if (signal?.aborted === true)
      return Promise.reject(new StoreError('UNAVAILABLE', `${this.host}: aborted`));
    return new Promise((resolve, reject) => {
      const message = this.#encode(request);
      const parser = new ResponseParser();
      let isSettled = false;
      let hasReceived = false;
      const settle = (): void => {
        isSettled = true;
        cancelTimer();
        unlisten();
      };
      const fail = (error: Error & { code?: string }): void => {
        if (isSettled) return;
        settle();
        this.#pool.destroy(pooled);
        const text = `${this.host}: ${error.message || error.code}`;
        reject(new StoreError(pooled.isConnected ? 'UNKNOWN' : 'UNAVAILABLE', text, error));
      };
      /** Null: the end of the connection completes the response. */
      const onData = (data: Buffer | null): void => {
        hasReceived = true;
        try {
          if (data !== null && !parser.push(data)) return;
          resolve(responseOf(parser));
        } catch (error) {
          return fail(error as Error);
        }
        settle();
        if (parser.isReusable) this.#pool.release(pooled, parser.headers.get('keep-alive'));
        else this.#pool.destroy(pooled);
      };
      const onEnd = (error: Error | null): void => {
        if (error === null && parser.endsWithConnection) onData(null);
        else fail(error ?? new Error('the connection was closed before the response was complete'));
      };
      // After a blocked event loop, timers run before the response that has arrived meanwhile is read.
      const expire = (): void =>
        void setImmediate(() => {
          if (isSettled) return;
          if (!hasReceived) return fail(new Error(`no response within ${Math.round(silentMs)} ms`));
          hasReceived = false;
          cancelTimer = systemClock.after(silentMs, expire);
        });
      const pooled = this.#pool.take({ onData, onEnd }, request.isBackground === true);
      let cancelTimer = systemClock.after(silentMs, expire);
      const unlisten = onAbort(signal, () => fail(new Error('aborted')));
      pooled.socket.write(message);
    });
  }

  /**
   * Yields the body of a GET request as it arrives, on a connection of its own, and reads only as fast as the
   * caller consumes it. Fails if the node is silent for `silentMs`, not counting the caller's time. For any
   * status but 200, throws the result of `errorOf`.
   */
  async *stream(
    path: string,
    silentMs: number,
    signal: AbortSignal,
    errorOf: (status: number, body: string) => Error,
  ): AsyncGenerator<Buffer> {
    const parser = new ResponseParser();
    const socket = this.#pool.connect();
    socket.write(this.#encode({ method: 'GET', path }));
    const expire = (): void => void socket.destroy(new Error(`no data for ${silentMs} ms`));
    let cancelTimer = systemClock.after(silentMs, expire);
    const unlisten = onAbort(signal, () => socket.destroy(new Error('aborted')));
    try {
      for await (const data of socket as AsyncIterable<Buffer>) {
        const isComplete = parser.push(data);
        if (parser.status === 200) {
          cancelTimer();
          yield parser.takeBody();
          cancelTimer = systemClock.after(silentMs, expire);
        }
        if (isComplete) break;
      }
    } catch (error) {
      // An error status counts even if its body is cut off.
      if (parser.status <= 200) throw error;
    } finally {
      cancelTimer();
      unlisten();
    }
    if (parser.status > 200) throw errorOf(parser.status, parser.takeBody().toString());
  }

  close(): void {
    this.#pool.close();
  }

  #encode({ method, path, headers = {}, body = '' }: HttpRequest): string | Buffer {
    const length = method === 'POST' || body !== '' ? `content-length: ${Buffer.byteLength(body)}\r\n` : '';
    const head = `${method} ${this.#basePath}${path} HTTP/1.1\r\n${this.#commonHeaders}${linesOf(headers)}${length}\r\n`;
    return typeof body === 'string' ? head + body : Buffer.concat([Buffer.from(head), body]);
  }
}

function credentialsOf({ user, password }: Omit<ClusterOptions, 'urls'>): Record<string, string> {
  if ((user ?? password) === undefined) return {};
  return {
    authorization: `Basic ${Buffer.from(`${user ?? 'default'}:${password ?? ''}`).toString('base64')}`,
  };
}

function linesOf(headers: Readonly<Record<string, string>>): string {
  let lines = '';
  for (const name in headers) lines += `${name}: ${headers[name]}\r\n`;
  return lines;
}

function responseOf(parser: ResponseParser): HttpResponse {
  const { status, headers } = parser;
  const isJson = headers.get('content-type')?.includes('json') === true;
  const json: unknown = isJson ? JSON.parse(parser.takeBody().toString()) : undefined;
  return { status, isReplayed: headers.get('idempotency-replayed') === 'true', json };
}
