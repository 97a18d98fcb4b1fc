/** Sends HTTP requests with exactly the given path and headers; `fetch` would normalize both. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { buffer } from 'node:stream/consumers';

/** A request that takes longer is considered hung. */
const TIMEOUT_MS = 60_000;

export interface HttpResult {
  readonly status: number;
  readonly headers: IncomingMessage['headers'];
  /** The body as latin1: one character per byte. */
  readonly text: string;
  readonly json: Record<string, unknown>;
}

/** A string body is sent as latin1, and any other body as JSON. */
type Sent = [
  node: { readonly httpPort: number },
  line: string,
  body?: unknown,
  headers?: Record<string, string>,
];

export async function open(...[{ httpPort: port }, line, body, given = {}]: Sent): Promise<IncomingMessage> {
  const [method, path] = line.split(' ');
  const isJson = body !== undefined && typeof body !== 'string';
  const headers = isJson ? { 'content-type': 'application/json', ...given } : given;
  const sent = request({
    host: '127.0.0.1',
    port,
    method,
    path,
    headers,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  sent
    .on('error', () => {})
    .end(isJson ? Buffer.from(JSON.stringify(body)) : Buffer.from(body ?? '', 'latin1'));
  return (await once(sent, 'response'))[0] as IncomingMessage;
}

/** Sends a request and reads the response. An event stream is read only up to the `ready` event. */
export async function send(...sent: Sent): Promise<HttpResult> {
  const response = await open(...sent);
  const { statusCode: status = 0, headers } = response;
  if (headers['content-type'] === 'text/event-stream') {
    let text = '';
    for await (const piece of response.setEncoding('latin1'))
      if (/^event: ready$/m.test((text += piece))) break;
    return { status, headers, text, json: {} };
  }
  const bytes = await buffer(response);
  const isJson = bytes.length > 0 && headers['content-type']?.includes('json') === true;
  return {
    status,
    headers,
    text: bytes.toString('latin1'),
    json: isJson ? JSON.parse(bytes.toString()) : {},
  };
}

/** Percent-encodes a latin1 byte string. */
export function encoded(bytes: string): string {
  return bytes.replace(/[^\w:.-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}
