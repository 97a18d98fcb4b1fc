/**
 * An S3 bucket in memory, served on loopback. A test intercepts requests to imitate a real server's faults.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { onTestFinished, vi } from 'vitest';

export interface Call {
  readonly method: string;
  /** Empty for the bucket itself. */
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  readonly response: ServerResponse;
}

export function reject({ response }: Call, status: number, code: string): true {
  response.writeHead(status).end(`<Error><Code>${code}</Code><Message>rejected</Message></Error>`);
  return true;
}

export function respond({ response }: Call, root: string, content: string): true {
  response.end(`<${root}>${content}</${root}>`);
  return true;
}

/** Keys that end with `/` become folders. */
export function respondWithListing(call: Call, keys: readonly string[], more = ''): true {
  const items = keys.map((key) =>
    key.endsWith('/')
      ? `<CommonPrefixes><Prefix>${key}</Prefix></CommonPrefixes>`
      : `<Contents><Key>${key}</Key></Contents>`,
  );
  return respond(call, 'ListBucketResult', more + items.join(''));
}

export function md5Of(bytes: Buffer): string {
  return createHash('md5').update(bytes).digest('base64');
}

export class Bucket {
  readonly objects: Map<string, Buffer> = new Map();
  readonly calls: Call[] = [];
  /** Returns true if it has responded. */
  intercept: (call: Call) => boolean = () => false;
  readonly #parts: Buffer[] = [];

  /** Points the variables of this process at the server, until the test ends. */
  static async start(): Promise<Bucket> {
    const bucket = new Bucket();
    const server = createServer((request, response) => {
      const { method = '', url = '', headers } = request;
      const { pathname, searchParams: query } = new URL(url, 'http://127.0.0.1');
      const key = decodeURIComponent(pathname).replace(/^\/bucket\/?/, '');
      buffer(request).then(
        (body) => bucket.#serve({ method, key, query, headers, body, response }),
        () => {},
      );
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => server.close().closeAllConnections());
    const variables = {
      AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      AWS_ACCESS_KEY_ID: 'key',
      AWS_SECRET_ACCESS_KEY: 'secret',
    };
    for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
    onTestFinished(() => void vi.unstubAllEnvs());
    return bucket;
  }

  #serve(call: Call): unknown {
    this.calls.push(call);
    if (this.intercept(call)) return null;
    const { method, key, query, body, response } = call;
    if (key === '') return respondWithListing(call, [...this.objects.keys()].sort());
    if (method === 'GET' || method === 'HEAD') return this.#download(call);
    if (query.has('uploads')) return respond(call, 'InitiateMultipartUploadResult', '<UploadId>1</UploadId>');
    if (method === 'POST') {
      this.objects.set(key, Buffer.concat(this.#parts.splice(0)));
      return respond(call, 'CompleteMultipartUploadResult', '<ETag>"1"</ETag>');
    }
    if (method === 'DELETE') this.objects.delete(key);
    else if (query.has('partNumber')) this.#parts[Number(query.get('partNumber')) - 1] = body;
    else this.objects.set(key, body);
    return response.writeHead(200, { etag: '"1"' }).end();
  }

  #download(call: Call): unknown {
    const object = this.objects.get(call.key);
    if (object === undefined) return reject(call, 404, 'NoSuchKey');
    const { length } = object;
    const from = Number(/^bytes=(\d+)-$/.exec(call.headers.range ?? '')?.[1] ?? 0);
    const range = from === 0 ? {} : { 'content-range': `bytes ${from}-${length - 1}/${length}` };
    return call.response
      .writeHead(from === 0 ? 200 : 206, { etag: md5Of(object), 'content-length': length - from, ...range })
      .end(object.subarray(from));
  }
}
