/** One connection to `GET /v1/watch` of one node. */
import * as http from 'node:http';
import * as https from 'node:https';
import { json } from 'node:stream/consumers';
import type { ConnectionOptions } from 'node:tls';

/** A node sends data every second. A node that is silent for this long is frozen or unreachable. */
const SILENT_MS_MAX = 6000;

export interface ClusterOptions {
  /** The HTTP addresses of the nodes, such as `http://127.0.0.1:7380`. */
  readonly urls: readonly string[];
  /** The ACL user. Default: the user named `default`. */
  readonly user?: string;
  readonly password?: string;
  /** `ca`, `cert` and `key`, as for `tls.connect`. */
  readonly tls?: Pick<ConnectionOptions, 'ca' | 'cert' | 'key' | 'servername'>;
}

export class WatchError extends Error {
  override readonly name = 'WatchError';
  /** The error code from the node, such as `NOAUTH`; or `UNREACHABLE`, `INVALID_ARGUMENT`. */
  readonly code: string;
  /** The HTTP status of the node's response; 0 if there was no response. */
  readonly status: number;

  constructor(code: string, message: string, status = 0) {
    super(message);
    this.code = code;
    this.status = status;
  }
}

export interface ServerEvent {
  readonly name: string;
  readonly id: string;
  readonly data: string;
}

/** Yields complete events until the node ends the stream. Reads only as fast as the caller consumes them. */
export async function* eventsAt(
  url: URL,
  cluster: ClusterOptions,
  signal: AbortSignal,
): AsyncGenerator<ServerEvent> {
  const options = { ...cluster.tls, headers: credentialsOf(cluster), agent: false, signal };
  const request = (url.protocol === 'https:' ? https : http).get(url, options);
  const responded = new Promise<http.IncomingMessage>((resolve, reject) => {
    request.on('response', resolve).on('error', reject);
  });
  try {
    const response = await fromNode(responded);
    const { statusCode = 0 } = response;
    if (statusCode !== 200) {
      const problem = (await fromNode(json(response)).catch(() => null)) as Partial<
        Record<string, string>
      > | null;
      const { code = 'failed', detail = `the node responded with status ${statusCode}` } = problem ?? {};
      throw new WatchError(code, detail, statusCode);
    }
    const chunks: AsyncIterator<Uint8Array> = response[Symbol.asyncIterator]();
    const decoder = new TextDecoder();
    const fields = new Map<string, string>();
    let begun = '';
    for (let next = await fromNode(chunks.next()); next.done !== true; next = await fromNode(chunks.next())) {
      // Does not use readline, which also ends a line at U+2028, and reads ahead.
      const lines = decoder.decode(next.value, { stream: true }).split('\n');
      lines[0] = begun + lines[0];
      begun = lines.pop() ?? '';
      for (const line of lines) {
        const colon = line.indexOf(': ');
        if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 2));
        if (line !== '' || !fields.has('data')) continue;
        yield { name: fields.get('event') ?? '', id: fields.get('id') ?? '', data: fields.get('data') ?? '' };
        fields.clear();
      }
    }
  } finally {
    request.destroy();
  }
}

/** Fails if the node stays silent. The time that the caller takes between two events does not count. */
function fromNode<Result>(pending: Promise<Result>): Promise<Result> {
  const { promise: silence, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new Error(`no data for ${SILENT_MS_MAX} ms`)), SILENT_MS_MAX);
  return Promise.race([pending, silence]).finally(() => clearTimeout(timer));
}

/** Returns the request headers that authenticate the user. */
export function credentialsOf({ user, password }: Omit<ClusterOptions, 'urls'>): Record<string, string> {
  if ((user ?? password) === undefined) return {};
  return {
    authorization: `Basic ${Buffer.from(`${user ?? 'default'}:${password ?? ''}`).toString('base64')}`,
  };
}
