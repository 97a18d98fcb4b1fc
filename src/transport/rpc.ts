/**
 * The HTTP client for everything between nodes that is not a Raft stream or a channel: one request and one
 * response each. It decides whether a failed request may have been processed, which determines whether a
 * write can be retried.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Dispatcher, Pool } from 'undici';
import { connector } from './dial.ts';
import { HandshakeError } from './handshake.ts';
import { REJECTION_HEADER } from './identity.ts';
import { CONNECT_MS_MAX, type LinkProblem } from './incoming.ts';
import { undici } from './undici.ts';
import { allocating } from '../memory/garbage.ts';

/** An RPC got no valid response. */
export class RpcError extends Error {
  override readonly name: string = 'RpcError';
  /** False if the receiver has certainly not started to process the request. */
  readonly sent: boolean;

  constructor(message: string, sent: boolean, options?: ErrorOptions) {
    super(message, options);
    this.sent = sent;
  }
}

/** The receiver responded with an error. */
export class RejectedRpcError extends RpcError {
  /** The code of the rejection, if a node made it before it processed the request. */
  readonly code: string | undefined;

  constructor(message: string, { status, headers }: RawResponse) {
    const code = headers[REJECTION_HEADER]?.toString();
    // Only a rejection by the node itself proves that no work has started. A proxy between the nodes may
    // respond with 503 to a request that it has forwarded.
    super(message, code === undefined && status !== 413);
    this.code = code;
  }
}

/** A response with any status. */
export interface RawResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export const BYTES_TYPE = 'application/octet-stream';

/** Shown when a node dies before it responds, and for every port that does not speak HTTP. */
const CLOSED =
  'the connection was closed without a response; specify the HTTP port of a running node, not the client port';

/** Sends a request and reads the whole response. Rejects only with an {@link RpcError}. */
export async function exchange(
  dispatcher: Dispatcher,
  request: Dispatcher.RequestOptions,
): Promise<RawResponse> {
  try {
    // Not `fetch`, which rejects the ports that browsers block.
    const { statusCode: status, headers, body } = await dispatcher.request(request);
    const bytes = Buffer.from(await body.arrayBuffer());
    // The chunks, and their concatenation.
    allocating(2 * bytes.length);
    return { status, headers, body: bytes };
  } catch (error) {
    throw rpcErrorOf(error);
  }
}

/** Converts an error of undici or of the socket. */
export function rpcErrorOf(cause: unknown): RpcError {
  if (cause instanceof RpcError) return cause;
  if (!(cause instanceof Error)) return new RpcError(String(cause), true);
  const { code = '', message } = cause as NodeJS.ErrnoException;
  const failure = (text: string, sent: boolean): RpcError => new RpcError(text, sent, { cause });
  if (cause instanceof HandshakeError) return failure(message, false);

  if (code === 'UND_ERR_CONNECT_TIMEOUT') return failure('the connection attempt timed out', false);
  if (code === 'UND_ERR_SOCKET') return failure(CLOSED, true);
  if (code === 'EAI_AGAIN') return failure(`${code}, the host name could not be resolved`, false);
  // For a failed connection the error code is enough: it distinguishes a closed port from an unknown host
  // name.
  return failedToConnect(cause) ? failure(code, false) : failure(message || code, true);
}

function failedToConnect(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(failedToConnect);
  const { syscall } = error as NodeJS.ErrnoException;
  return syscall === 'connect' || syscall === 'getaddrinfo';
}

export interface RpcOptions {
  /** Returns the peer's current URL. */
  readonly url: () => string;
  readonly headers: () => Record<string, string>;
  /** Returns the problem with the status or headers of the response, or `null`. */
  readonly check: (status: number, headers: IncomingHttpHeaders) => LinkProblem | null;
}

/**
 * The connections for RPCs to a peer without a channel, opened on first use. Each concurrent RPC gets its
 * own, because one may wait for a slot lock that another is about to release.
 */
export class RpcPool {
  readonly #options: RpcOptions;
  #pool: Pool | null = null;
  #url = '';
  #closed = false;

  constructor(options: RpcOptions) {
    this.#options = options;
  }

  /** Returns the response body. Rejects with an {@link RpcError}, also when `signal` aborts the wait. */
  async ask(path: string, body: Uint8Array, signal: AbortSignal): Promise<Buffer> {
    if (this.#closed) throw new RpcError('the connection is closed', false);
    const headers = { ...this.#options.headers(), 'content-type': BYTES_TYPE };
    const response = await exchange(this.#connect(), { path, method: 'POST', headers, body, signal });
    const problem = this.#options.check(response.status, response.headers);
    if (problem !== null) throw new RejectedRpcError(problem.text, response);
    return response.body;
  }

  #connect(): Pool {
    const url = this.#options.url();
    if (url !== this.#url) {
      // Requests in flight to the old address still get their responses.
      void this.#pool?.close();
      this.#pool = null;
      this.#url = url;
    }
    try {
      // No timeout on the connection: the caller's `signal` limits the wait.
      this.#pool ??= new (undici().Pool)(url, {
        allowH2: false,
        connect: connector(CONNECT_MS_MAX),
        headersTimeout: 0,
        bodyTimeout: 0,
      });
      return this.#pool;
    } catch (error) {
      throw rpcErrorOf(error);
    }
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#pool?.destroy();
  }
}
