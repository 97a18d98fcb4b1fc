/**
 * The key-value HTTP API, served by any node. Every request is admitted like one to `/v1/command`, and waits
 * for a ReadIndex round. Reads, lists and watchers then use this node's store, and writes go to the leader as
 * a transaction. With several shards, reads, lists and watchers query the shards that own their keys: see
 * `owners.ts`.
 */
import type { FastifyInstance } from 'fastify';
import { heapBytes } from '../../memory/heap.ts';
import { trackUntouched } from '../../memory/untouched.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { ClientMemory } from '../client-memory.ts';
import type { Engine } from '../engine/engine.ts';
import { upToDate } from '../engine/read-round.ts';
import {
  type Caller,
  callerOf,
  rejectUnauthenticated,
  serveInEngine,
  type UserRouteOptions,
} from '../http/admission.ts';
import { HttpError } from '../http/errors.ts';
import { addTimeHeader } from '../http/idempotency.ts';
import type { LongResponses } from '../http/long-responses.ts';
import type { KeyRpcRequest } from '../shards/key-rpc.ts';
import { ShardError } from '../shards/node.ts';
import { History } from '../watch/history.ts';
import { KeyOrder } from '../watch/key-order.ts';
import { SharedItems } from '../watch/response-chunk.ts';
import { Streams } from '../watch/streams.ts';
import { deletePrefixRoute } from './delete-prefix.ts';
import { handleKeyRpc } from './key-rpc-handler.ts';
import { leaseRoutes } from './leases.ts';
import { listRoutes } from './list.ts';
import { lockRoutes } from './locks.ts';
import { RAW_TYPE, readRoutes } from './read-key.ts';
import { allowsStale, type ApiServices, type Route, withHeadRoutes } from './route.ts';
import { transactionRoute } from './transaction.ts';
import { queryOf } from './url.ts';
import { watchRoute } from './watch.ts';
import { deleteRoute, putRoute } from './write-key.ts';

const HISTORY_BYTES = Math.min(64 * 2 ** 20, heapBytes() / 32);
/** An unused index of keys is dropped once the data take this share of their limit. */
const MEMORY_SHORT_SHARE: number = 3 / 4;
const LOCK_REQUESTS_MAX = 10_000;

/** Responses must not be cached, and browsers must not execute a value or expose it to another site. */
const HEADERS = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'content-security-policy': "sandbox; default-src 'none'",
  'cross-origin-resource-policy': 'same-origin',
};

/** The rest of the connections is for writes, renewals and health checks. */
const LONG_REQUESTS_SHARE = 7 / 8;

export class Api {
  readonly #orders: KeyOrder[] = [];
  readonly #options: UserRouteOptions;
  readonly #longResponses: LongResponses;
  readonly #memory: ClientMemory;
  readonly #connectionsMax: number;
  #services: ApiServices | null = null;

  /** The app must have `hideKey` of `url.ts` as its `rewriteUrl`. */
  constructor(
    app: FastifyInstance,
    options: UserRouteOptions,
    longResponses: LongResponses,
    memory: ClientMemory,
    connectionsMax: number = Infinity,
  ) {
    this.#connectionsMax = connectionsMax;
    this.#memory = memory;
    this.#options = options;
    this.#longResponses = longResponses;
    app.decorate('handleKeyRpc', (rpc: KeyRpcRequest) => {
      const shards = options.target()?.shards ?? null;
      return shards === null || this.#services === null
        ? Promise.reject(new ShardError(`CLUSTERDOWN ${options.waiting()}`, false))
        : handleKeyRpc(shards, this.#services, rpc);
    });
    void app.register((scope, _options, done) => {
      scope.removeContentTypeParser(['text/plain']);
      this.#add(scope, [...readRoutes, ...listRoutes, transactionRoute, watchRoute]);
      done();
    });
    void app.register((scope, _options, done) => {
      // A value is stored as raw bytes regardless of its Content-Type, which curl sets to that of a form.
      scope.addHook('onRequest', ({ raw }, _reply, next) => {
        raw.headers['content-type'] = RAW_TYPE;
        next();
      });
      scope.addContentTypeParser<Buffer>(RAW_TYPE, { parseAs: 'buffer' }, (_request, body, next) =>
        next(null, body.toString('latin1')),
      );
      this.#add(scope, [
        ...withHeadRoutes([...leaseRoutes, ...lockRoutes]),
        putRoute,
        deleteRoute,
        deletePrefixRoute,
      ]);
      done();
    });
  }

  /** Rejects the request while this node has no store. */
  get services(): ApiServices {
    if (this.#services === null) throw new HttpError(503, 'CLUSTERDOWN', this.#options.waiting());
    return this.#services;
  }

  /** Estimated memory of the sorted indexes of keys. */
  get keyIndexBytes(): number {
    return this.#orders.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Call before the first entry is applied. Returns the changes for watchers. */
  attach(engine: Engine, store: StateMachine, clusterId: string): History {
    const history = new History(store, HISTORY_BYTES);
    trackUntouched(history);
    engine.events.watch(history);
    const longResponses = this.#longResponses;
    const isMemoryShort = (): boolean => store.bytes > MEMORY_SHORT_SHARE * engine.memoryLimit;
    const keys = {
      clusterId,
      store,
      history,
      orderOf: (database: number) =>
        (this.#orders[database] ??= new KeyOrder(
          store,
          engine.events,
          database,
          longResponses.turns,
          isMemoryShort,
        )),
      shared: new SharedItems(),
    };
    this.#services = {
      ...keys,
      awaitUnlocked: (slot, ms) => engine.awaitUnlocked(slot, ms),
      longResponses,
      memory: this.#memory,
      lockRequests: { waiting: 0, max: Math.min(LOCK_REQUESTS_MAX, Math.floor(this.#connectionsMax / 2)) },
      subscribers: { count: 0 },
      longRequestsMax: Math.floor(LONG_REQUESTS_SHARE * this.#connectionsMax),
      streams: new Streams(keys, () => upToDate(engine, 'lease'), longResponses),
    };
    return history;
  }

  #add(scope: FastifyInstance, routes: readonly Route[]): void {
    const options = this.#options;
    scope.addHook('onRequest', rejectUnauthenticated(options));
    addTimeHeader(scope, options);
    scope.addHook('preValidation', (request, reply, next) => {
      reply.headers(HEADERS);
      request.query = queryOf(request);
      next();
    });
    for (const { serve, numberArguments = false, proof = 'lease', audit, ...route } of routes)
      scope.route({
        ...route,
        bodyLimit: options.maxRequestBytes,
        exposeHeadRoute: false,
        config: { ownGuard: true, problems: true, numberArguments, audit },
        handler: async (request, reply) => {
          const serveCaller = (caller: Caller): Promise<unknown> => serve(caller, this.services);
          if (route.method !== 'GET' && route.method !== 'HEAD')
            return serveInEngine(options, request, reply, proof, serveCaller);
          const caller = await callerOf(options, request, reply, allowsStale({ request }) ? null : proof);
          return caller === null ? reply : serveCaller(caller);
        },
      });
  }
}
