/**
 * Rejects the parts of a request that its route would ignore. A client that sends a condition, a guard or
 * `dryRun` relies on it, so the write must not run without it.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Schema } from '../json/validation.ts';
import { NODE_PATH } from './connections.ts';
import { invalidRequest } from './errors.ts';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** The headers that the route reads, if they are not in its schema. */
    readonly headers?: readonly string[];
    /** Whether the route reads every parameter of the query, without a schema. */
    readonly readsQuery?: boolean;
  }
}

const EMPTY_JSON = /^\s*(?:(?:\{\s*\}|\[\s*\]|""|null)\s*)?$/;
const FOR_CONDITIONS = 'put the condition into a request to /v1/transaction';
/** The headers that restrict when a write runs, and what to do if a route does not have them. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ['if-match', FOR_CONDITIONS],
  ['if-none-match', FOR_CONDITIONS],
  ['if-unmodified-since', 'send the ETag of a key in If-Match'],
  ['idempotency-key', 'check the outcome before you repeat the request'],
  ['idempotency-since', 'check the outcome before you repeat the request'],
]);

export function rejectUnusedInput(app: FastifyInstance): void {
  app.addHook('preValidation', (request, _reply, next) => {
    const problem = request.is404 ? null : unusedInputOf(request);
    next(problem === null ? undefined : invalidRequest(problem));
  });
}

function unusedInputOf(request: FastifyRequest): string | null {
  const { method, headers, body } = request;
  // A read can be repeated, and its full response is always a valid answer to the other conditions.
  if (method === 'GET' || method === 'HEAD')
    return headers['if-match'] === undefined ? null : unusedHeader(request, 'if-match', 'it has no ETag');
  for (const [name, remedy] of REMEDIES) {
    const problem = headers[name] === undefined ? null : unusedHeader(request, name, remedy);
    if (problem !== null) return problem;
  }
  if (method === 'DELETE' && !isEmpty(body)) return 'DELETE takes no body; see /docs for its parameters';
  return request.url.includes('?') ? unusedParameter(request) : null;
}

function unusedHeader({ method, routeOptions }: FastifyRequest, name: string, remedy: string): string | null {
  const { url, schema, config } = routeOptions;
  const isKnown =
    config.headers?.includes(name) ?? name in ((schema?.headers as Schema | undefined)?.properties ?? {});
  return isKnown ? null : `${method} ${url} does not support the header ${name}; ${remedy}`;
}

/** A route with a schema for its query checks it itself. Clients add `db` to all of their requests. */
function unusedParameter({
  method,
  query,
  routeOptions: { url, schema, config },
}: FastifyRequest): string | null {
  if (schema?.querystring !== undefined || config.readsQuery === true || url?.startsWith(NODE_PATH) === true)
    return null;
  const name = Object.keys(query as object).find((each) => each !== 'db');
  if (name === undefined) return null;
  const remedy = name === 'lock' || name === 'token' ? FOR_CONDITIONS : 'see /docs for its parameters';
  return `${method} ${url} has no parameter "${name}"; ${remedy}`;
}

/** Some clients send `{}` or `null` with every request, and some JSON encoders add white space. */
function isEmpty(body: unknown): boolean {
  if (typeof body === 'string') return EMPTY_JSON.test(body);
  return Object.keys(body ?? {}).length === 0;
}
