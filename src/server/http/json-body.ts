/**
 * Parses JSON bodies. Rejects those that are not UTF-8: Node would decode invalid bytes as U+FFFD, and the
 * stored value would differ from the one sent. Also rejects more values than fit on the heap, in one body or
 * in all pending ones together, and repeated fields.
 */
import { isUtf8 } from 'node:buffer';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { heapBytes } from '../../memory/heap.ts';
import { HttpError, invalidRequest } from './errors.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

declare module 'fastify' {
  interface FastifyInstance {
    /** A route that writes its own response must call this when it no longer needs the JSON body. */
    readonly releaseBody: (request: FastifyRequest) => void;
  }
  interface FastifyContextConfig {
    /** Whether numbers in arrays are command arguments, which the route receives as strings. */
    readonly numberArguments?: boolean;
  }
}

/** A parsed value takes many times the memory of its text: three bytes are enough for an object. */
const JSON_VALUES_MAX = Math.floor(heapBytes() / 512);
/** Shorter bodies are not counted. */
const LONG_BYTES = 16 * 1024;
const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE, COLON] = Buffer.from('"\\,[{:');
const NUMBER_ITEM = /[ \t\r\n]*(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)(?=[ \t\r\n]*[,\]])/y;

export function addJsonParser(app: FastifyInstance): void {
  const parse = app.getDefaultJsonParser('error', 'error');
  const counts = new WeakMap<FastifyRequest, number>();
  let open = 0;
  app.removeContentTypeParser('application/json');
  app.addContentTypeParser<Buffer>('application/json', { parseAs: 'buffer' }, (request, body, done) => {
    const count = body.length < LONG_BYTES ? 0 : countOutsideStrings(body, startsValue);
    const rejection = encodingError(request, body) ?? tooMany(count, open);
    if (rejection !== null) return done(rejection, undefined);
    if (count > 0) counts.set(request, count);
    open += count;
    const text = body.toString('utf8');
    const { numberArguments = false } = request.routeOptions.config;
    void parse(request, numberArguments ? quoteNumberItems(text) : text, (error, value: unknown) =>
      done(error ?? repeatedFieldError(body, value), value),
    );
  });
  const release = (request: FastifyRequest): void => {
    open -= counts.get(request) ?? 0;
    counts.delete(request);
  };
  // Runs for errors, too, and when the client has disconnected, but not if the route writes the response.
  app.addHook('onSend', (request, _reply, _payload, next) => {
    release(request);
    next();
  });
  app.decorate('releaseBody', release);
}

function encodingError({ headers }: FastifyRequest, body: Buffer): HttpError | null {
  const charset = /;\s*charset\s*=\s*"?([^\s;"]+)/i.exec(headers['content-type'] ?? '')?.[1];
  if (charset !== undefined && !/^(utf-?8|us-ascii)$/i.test(charset))
    return new HttpError(415, 'failed', `the body is declared as ${charset}; JSON must be sent as UTF-8`);
  return isUtf8(body)
    ? null
    : new HttpError(400, 'failed', 'the body is not UTF-8; JSON must be sent as UTF-8');
}

function tooMany(count: number, open: number): HttpError | null {
  if (count + open <= JSON_VALUES_MAX) return null;
  if (count <= JSON_VALUES_MAX)
    return new HttpError(503, ...limitParts(NODE_LIMIT_ERRORS.pendingValues, open));
  return new HttpError(413, ...limitParts(NODE_LIMIT_ERRORS.bodyValues, count, JSON_VALUES_MAX));
}

/** `JSON.parse` keeps only the last field of a name, which would drop a condition. */
function repeatedFieldError(json: Buffer, parsed: unknown): HttpError | null {
  // The array of a command has no conditions.
  if (Array.isArray(parsed)) return null;
  let fields = 0;
  for (const pending = [parsed]; pending.length > 0;) {
    const value = pending.pop();
    if (typeof value !== 'object' || value === null) continue;
    const children = Object.values(value);
    if (!Array.isArray(value)) fields += children.length;
    for (const child of children) pending.push(child);
  }
  if (fields === countOutsideStrings(json, (byte) => byte === COLON)) return null;
  return invalidRequest('an object of the body has a field twice; specify it once');
}

function startsValue(byte: number | undefined): boolean {
  return byte === COMMA || byte === BRACKET || byte === BRACE;
}

function countOutsideStrings(json: Buffer, matches: (byte: number | undefined) => boolean): number {
  let [count, inString] = [0, false];
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) inString = !inString;
    else if (byte === BACKSLASH) at++;
    else if (!inString && matches(byte)) count++;
  }
  return count;
}

/**
 * Puts the numbers in arrays into quotes, so that they are kept exactly as written. `JSON.parse` would round
 * 9007199254740993 and shorten 1.50.
 */
function quoteNumberItems(json: string): string {
  let [quoted, copied, inString] = ['', 0, false];
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) inString = !inString;
    else if (code === BACKSLASH) at++;
    else if (!inString && (code === COMMA || code === BRACKET)) {
      NUMBER_ITEM.lastIndex = at + 1;
      const number = NUMBER_ITEM.exec(json)?.[1];
      if (number === undefined) continue;
      quoted += `${json.slice(copied, at + 1)}"${number}"`;
      copied = NUMBER_ITEM.lastIndex;
    }
  }
  return quoted + json.slice(copied);
}
