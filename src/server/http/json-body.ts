/**
 * Parses JSON bodies. Refuses those that are not UTF-8: Node would read wrong bytes as U+FFFD, and something
 * else would be stored than was sent. Refuses more values than the heap has room for, in one body or in all
 * open ones.
 */
import { isUtf8 } from 'node:buffer';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { heapBytes } from '../../memory/heap.ts';
import { HttpError } from './errors.ts';

/** Parsed, a value takes many times its text: three bytes make an object. */
const JSON_VALUES_MAX = Math.floor(heapBytes() / 512);
/** Shorter bodies are not counted. */
const LONG_BYTES = 16 * 1024;
const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');

export function takeJson(app: FastifyInstance): void {
  const parse = app.getDefaultJsonParser('error', 'error');
  const counts = new WeakMap<FastifyRequest, number>();
  let open = 0;
  app.removeContentTypeParser('application/json');
  app.addContentTypeParser<Buffer>('application/json', { parseAs: 'buffer' }, (request, body, done) => {
    const count = body.length < LONG_BYTES ? 0 : countValues(body);
    const refusal = wrongEncoding(request, body) ?? tooMany(count, open);
    if (refusal !== null) return done(refusal, undefined);
    if (count > 0) counts.set(request, count);
    open += count;
    void parse(request, body.toString('utf8'), done);
  });
  // Runs for errors, too, and when the client has gone.
  app.addHook('onSend', (request, _reply, _payload, next) => {
    open -= counts.get(request) ?? 0;
    counts.delete(request);
    next();
  });
}

function wrongEncoding({ headers }: FastifyRequest, body: Buffer): HttpError | null {
  const charset = /;\s*charset\s*=\s*"?([^\s;"]+)/i.exec(headers['content-type'] ?? '')?.[1];
  if (charset !== undefined && !/^(utf-?8|us-ascii)$/i.test(charset))
    return new HttpError(415, 'failed', `the body is declared as ${charset}; JSON is sent as UTF-8`);
  return isUtf8(body) ? null : new HttpError(400, 'failed', 'the body is not UTF-8, which JSON is sent as');
}

function tooMany(count: number, open: number): HttpError | null {
  if (count + open <= JSON_VALUES_MAX) return null;
  if (count <= JSON_VALUES_MAX)
    return new HttpError(503, 'BUSY', `requests with ${open} values wait already; send this one again later`);
  return new HttpError(
    413,
    'failed',
    `the body has ${count} values, more than ${JSON_VALUES_MAX}; send less at once, or raise --memory`,
  );
}

/** Counts commas and opening brackets outside of strings. */
function countValues(json: Buffer): number {
  let [count, inString] = [0, false];
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) inString = !inString;
    else if (byte === BACKSLASH) at++;
    else if (!inString && (byte === COMMA || byte === BRACKET || byte === BRACE)) count++;
  }
  return count;
}
