/** What the routes over keys have in common. */
import type { ServerResponse } from 'node:http';
import type { FastifySchema, onSendHookHandler } from 'fastify';
import { callOf } from '../../store/table.ts';
import type { ClientMemory } from '../client-memory.ts';
import type { Engine } from '../engine/engine.ts';
import type { Proof } from '../engine/request.ts';
import { ERRORS, errorText } from '../errors.ts';
import { type Caller, checkPermissions } from '../http/admission.ts';
import type { RouteAudit } from '../http/audit.ts';
import { HttpError } from '../http/errors.ts';
import type { LongResponses } from '../http/long-responses.ts';
import { readFilterOf } from '../watch/read-filter.ts';
import type { Streams } from '../watch/streams.ts';
import type { Keys } from '../watch/watcher.ts';

export interface ApiServices extends Keys {
  readonly awaitUnlocked: Engine['awaitUnlocked'];
  readonly longResponses: LongResponses;
  readonly memory: ClientMemory;
  readonly streams: Streams;
  /** How many requests wait for a lock, and how many may. */
  readonly lockRequests: { waiting: number; readonly max: number };
  readonly subscribers: { count: number };
  /** How many connections those requests, the subscribers and the watchers may hold together. */
  readonly longRequestsMax: number;
}

export function freeLongRequests({
  longRequestsMax,
  lockRequests,
  subscribers,
  streams,
}: ApiServices): number {
  return longRequestsMax - lockRequests.waiting - subscribers.count - streams.watchers;
}

export interface Route {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'DELETE' | 'POST';
  readonly url: string;
  readonly schema: FastifySchema;
  /** Whether the body holds commands, whose arguments may be numbers. */
  readonly numberArguments?: boolean;
  /** `round` for a write that depends on what this node reads. The default is `lease`. */
  readonly proof?: Proof;
  readonly audit?: RouteAudit;
  readonly onSend?: onSendHookHandler;
  /**
   * Called after validation, and for `GET` and `HEAD` after a ReadIndex round. Other methods must leave the
   * store to the engine: see `serveInEngine`. Resolves to the body, or to the reply if that was already sent.
   */
  readonly serve: (caller: Caller, services: ApiServices) => Promise<unknown>;
}

/** Returns the routes, with a `HEAD` route after each `GET` route. */
export function withHeadRoutes(routes: readonly Route[]): Route[] {
  return routes.flatMap((route): Route[] => {
    const { method, schema } = route;
    if (method !== 'GET') return [route];
    const operationId = `${schema.operationId}`.replace(/^(?:get|list)/, 'head');
    const summary = 'Like GET, but without the body';
    return [route, { ...route, method: 'HEAD', schema: { ...schema, operationId, summary } }];
  });
}

/** Rejects the request unless its user may run this command. */
export function requirePermission(caller: Caller, ...args: string[]): void {
  checkPermissions(caller, callOf(args).command, args);
}

const GET = callOf(['get']).command;

export function mayRead({ user, database }: Caller, key: string): boolean {
  return !user.restricted || user.permissions.check(GET, [GET.name, key], database) === null;
}

/** Returns the end of the event ids from which the caller can resume a watch of the prefix. */
export function readFilterFor({ user, users, database }: Caller, prefix: string): string {
  return readFilterOf(user, users.catalogue, database, prefix);
}

/**
 * Counts a long-lived request in the memory for clients until its response ends. Throws 503 if it does not
 * fit.
 */
export function reserveMemory(
  memory: ClientMemory,
  response: ServerResponse,
  fixedBytes: number,
  what: string,
): void {
  if (response.closed) return;
  const { url = '', rawHeaders } = response.req;
  // The URL is kept twice: as sent, and decoded.
  const bytes = rawHeaders.reduce((sum, { length }) => sum + length, fixedBytes + 2 * url.length);
  const error = memory.stateRejection(bytes, what);
  if (error !== null) throw new HttpError(503, 'BUSY', HttpError.of(error).message);
  memory.countState(bytes);
  response.once('close', () => memory.countState(-bytes));
}

/** Whether the request has asked to skip the ReadIndex round. It then ignores slot locks too. */
export function allowsStale({ request }: Pick<Caller, 'request'>): boolean {
  return (request.query as { consistency?: string }).consistency === 'stale';
}

/** Call before reading the store, after the last `await`. */
export function requireReadableStore({ store }: Keys): void {
  if (store.shard.isFenced) throw HttpError.of(errorText(ERRORS.shardRestored));
  if (store.isEmptied)
    throw new HttpError(
      503,
      'LOADING',
      'this node is loading the data of the leader; use another node, or retry later',
    );
}
