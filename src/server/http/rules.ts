/**
 * Rules of HTTP for all routes: a method that a path does not have is answered with 405, some statuses come
 * with a header of their own, and JSON is UTF-8.
 */
import { isUtf8 } from 'node:buffer';
import type { FastifyInstance } from 'fastify';
import { heapBytes } from '../../memory/heap.ts';
import { PROTOCOL_VERSION } from '../../transport/identity.ts';
import { answerErrors, fail, PROBLEM_TYPE } from './errors.ts';

/** Parsed, a value takes many times its text: three bytes make an object. */
const JSON_VALUES_MAX = Math.floor(heapBytes() / 512);
const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');

/** Headers that a status must have (RFC 9110, 15.5.2 and 15.5.22), unless the route has set them itself. */
const HEADERS_OF: Readonly<Record<number, Readonly<Record<string, string>>>> = {
  401: { 'www-authenticate': 'Bearer' },
  426: { connection: 'upgrade', upgrade: `kvorum/${PROTOCOL_VERSION}` },
};

/** Call before the routes are added. */
export function keepHttpRules(app: FastifyInstance): void {
  answerErrors(app);
  addHeaders(app);
  answerUnknown(app);
  takeUtf8(app);
}

function addHeaders(app: FastifyInstance): void {
  app.addHook('onSend', (_request, reply, _payload, next) => {
    for (const [name, value] of Object.entries(HEADERS_OF[reply.statusCode] ?? {}))
      if (!reply.hasHeader(name)) reply.header(name, value);
    next();
  });
}

/** Answers 405 with the methods of the path, or 404 when there is no such path. */
function answerUnknown(app: FastifyInstance): void {
  const routes: {
    readonly path: readonly string[];
    readonly methods: readonly string[];
    readonly problems: boolean;
  }[] = [];
  app.addHook('onRoute', ({ url, method, config }) => {
    routes.push({ path: url.split('/'), methods: [method].flat(), problems: config?.problems === true });
  });
  app.setNotFoundHandler(({ method, url: routed, originalUrl: url }, reply) => {
    const path = (routed.split('?', 1)[0] ?? '').split('/');
    const found = routes.filter((route) => matches(route.path, path));
    const allowed = new Set(found.flatMap(({ methods }) => methods));
    if (found.some(({ problems }) => problems)) reply.request.headers.accept = PROBLEM_TYPE;
    if (allowed.size === 0) {
      fail(reply, 404, 'notFound', `there is no ${method} ${url}`);
      return;
    }
    const methods = [...allowed].join(', ');
    const message = `there is no ${method} ${url}; the methods of this path are ${methods}`;
    fail(reply.header('allow', methods), 405, 'method', message);
  });
}

/** `:name` in a route stands for any one part of a path. */
function matches(route: readonly string[], path: readonly string[]): boolean {
  return route.length === path.length && route.every((part, at) => part.startsWith(':') || part === path[at]);
}

/**
 * Refuses JSON that is not UTF-8. Node would read wrong bytes as U+FFFD, and something else would be stored
 * than was sent.
 */
function takeUtf8(app: FastifyInstance): void {
  const parse = app.getDefaultJsonParser('error', 'error');
  app.removeContentTypeParser('application/json');
  app.addContentTypeParser<Buffer>('application/json', { parseAs: 'buffer' }, (request, body, done) => {
    const charset = /;\s*charset\s*=\s*"?([^\s;"]+)/i.exec(request.headers['content-type'] ?? '')?.[1];
    if (charset !== undefined && !/^(utf-?8|us-ascii)$/i.test(charset))
      done(refusal(415, `the body is declared as ${charset}; JSON is sent as UTF-8`), undefined);
    else if (!isUtf8(body)) done(refusal(400, 'the body is not UTF-8, which JSON is sent as'), undefined);
    else if (hasMoreValues(body, JSON_VALUES_MAX))
      done(
        refusal(
          413,
          `the body has more than ${JSON_VALUES_MAX} values; send less at once, or raise --memory`,
        ),
        undefined,
      );
    else void parse(request, body.toString('utf8'), done);
  });
}

/** Counts commas and opening brackets outside of strings. */
function hasMoreValues(json: Buffer, max: number): boolean {
  if (json.length <= max) return false;
  let [count, inString] = [0, false];
  for (let at = 0; at < json.length && count <= max; at++) {
    const byte = json[at];
    if (byte === QUOTE) inString = !inString;
    else if (byte === BACKSLASH) at++;
    else if (!inString && (byte === COMMA || byte === BRACKET || byte === BRACE)) count++;
  }
  return count > max;
}

function refusal(statusCode: number, message: string): Error {
  return Object.assign(new Error(message), { statusCode });
}
