/**
 * Errors over HTTP, as problem details (RFC 9457) with a `code`. Routes without `problems` have clients that
 * read `{"error": {code, message}}`, and respond in that form unless the `Accept` header requests problem
 * details.
 */
import type { FastifyError, FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { type Json, type ReplyError, replyErrorOf } from '../json/json-reply.ts';
import { fail } from '../json/http-failure.ts';
import { limitMessage } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';
import { UPSTASH_PATH } from './connections.ts';

// An import would evaluate all of the module's getters, which load Node's own copy of undici.
const { STATUS_CODES } = process.getBuiltinModule('node:http');

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Whether errors of the route are always problem details. */
    readonly problems?: boolean;
  }
}

export const PROBLEM_TYPE = 'application/problem+json';

/** The HTTP status of errors about cluster, key or user. All other errors are the command's own: 400. */
const STATUS: Readonly<Record<string, number>> = {
  BUSY: 503,
  CLUSTERDOWN: 503,
  TRYAGAIN: 503,
  READONLY: 409,
  OOM: 507,
  UNKNOWN: 504,
  TOOLONG: 502,
  APPLIED: 409,
  HORIZON: 409,
  KEYREUSED: 422,
  NOAUTH: 401,
  NOPERM: 403,
  NOLEASE: 404,
  NOTHELD: 412,
  CHANGED: 412,
};

type Members = Readonly<Record<string, Json>>;

/** Thrown by a route to reject its request. */
export class HttpError extends Error {
  readonly statusCode: number;
  readonly code: string;
  /** Further members of the problem details. */
  readonly members: Members | undefined;

  constructor(statusCode: number, code: string, message: string, members?: Members) {
    super(message);
    this.members = members;
    this.statusCode = statusCode;
    this.code = code;
  }

  /** Returns the error for an error reply, or for its text. */
  static of(reply: ReplyError | string, members?: Members): HttpError {
    const { code, message } = typeof reply === 'string' ? replyErrorOf(reply) : reply;
    // Scripts choose their own codes, such as "constructor".
    return new HttpError(
      (Object.hasOwn(STATUS, code) ? STATUS[code] : undefined) ?? 400,
      code,
      message,
      members,
    );
  }
}

export function invalidRequest(message: string): HttpError {
  return new HttpError(400, 'invalid', message);
}

/**
 * Turns errors thrown by routes into responses, and formats all error responses. Call before the routes are
 * added.
 */
export function addErrorHandlers(app: FastifyInstance): void {
  app.setErrorHandler((error: FastifyError, request, reply) => {
    const status = error.statusCode ?? 500;
    if (error instanceof HttpError) return fail(reply, status, error.code, error.message, error.members);
    if (error.code === 'FST_ERR_CTP_BODY_TOO_LARGE') stayOpenForBody(request, reply);
    if (status >= 500) app.log.error(error);
    return fail(reply, status, error.validation === undefined ? 'failed' : 'invalid', textOf(error, request));
  });
  app.addHook('preSerialization', ({ headers, routeOptions }, reply, payload, next) => {
    const status = reply.statusCode;
    const error = status < 400 ? undefined : (payload as { error?: ReplyError }).error;
    // Upstash's client would show an object as "[object Object]".
    if (error !== undefined && 'upstash-sync-token' in headers && !routeOptions.url?.startsWith(UPSTASH_PATH))
      return next(null, { error: `ERR the URL of this client must end with ${UPSTASH_PATH}` });
    if (error === undefined || !(routeOptions.config.problems ?? headers.accept?.includes(PROBLEM_TYPE)))
      return next(null, payload);
    reply.type(PROBLEM_TYPE);
    const { code, message, ...members } = error;
    return next(null, { title: STATUS_CODES[status], status, code, detail: message, ...members });
  });
}

/**
 * Closing a socket with unread input resets it, so a client that is still sending would lose the response. If
 * the request asks to close the connection, as nginx does by default, only the sending side is closed.
 */
function stayOpenForBody({ raw: { socket } }: FastifyRequest, reply: FastifyReply): void {
  if (reply.raw.shouldKeepAlive) reply.removeHeader('connection');
  // Node calls this after the last response of a connection.
  else socket.destroySoon = () => void socket.end();
}

/** Adds the remedy to fastify's own messages. */
function textOf({ code, message }: FastifyError, { routeOptions }: FastifyRequest): string {
  if (code === 'FST_ERR_CTP_BODY_TOO_LARGE')
    return limitMessage(NODE_LIMIT_ERRORS.bodySize, routeOptions.bodyLimit);
  if (code === 'FST_ERR_CTP_INVALID_MEDIA_TYPE') return `${message}: send Content-Type: application/json`;
  return message;
}
