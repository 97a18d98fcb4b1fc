/**
 * Decides where a request runs: on this node, on the leader of this shard, or on any shard. Redis clients,
 * HTTP requests, forwarded requests and the node's own commands all take their route from here.
 */
import type { Call } from '../../store/command.ts';
import { noReply } from '../../store/reply.ts';
import { isKeylessLeaseCommand } from '../../store/scope.ts';
import type { Engine } from '../engine/engine.ts';
import {
  type Client,
  groupOfOne,
  type Lane,
  NODE_CLIENT,
  type Request,
  type RequestGroup,
} from '../engine/request.ts';
import { submitGroup } from '../engine/submit-group.ts';
import { clusterDown, outcomeUnknown } from '../errors.ts';

/** A lane of this node's engine, the forwarder to the leader, or the proxy to the shards. */
export type Route = Lane | 'leader' | 'shard';

export interface RoutingMode {
  /** Whether the client treats the cluster as one server, so that it is never redirected. */
  readonly proxy: boolean;
  /** Whether reads run on this node even if it is a follower. */
  readonly readsHere: boolean;
}

export const PROXY_MODE: RoutingMode = { proxy: true, readsHere: false };

/** See `shards/shards.ts`. */
interface ShardRoutes {
  readonly isSharded: boolean;
  readonly mayBeStale: boolean;
  readonly own: { owns(slot: number): boolean };
  readonly proxy: { submit(group: RequestGroup, isProxied: boolean): void };
}

/** The outcome of {@link Router.call}. `text`: the reply, if it is a bulk string. */
export interface CallResult {
  error: string | null;
  text: string | null;
}

export type LocalEngine = Pick<Engine, 'leading' | 'successor' | 'awaitsEarlierLeases' | 'store' | 'submit'>;

/** A way to a leader. Replies come later, never within `submit`. */
export interface GroupRoute {
  /** Call again after adding requests to the group. */
  submit(group: RequestGroup): void;
  fork?(): GroupRoute;
  stop?(): void;
}

export class Router {
  readonly #engine: LocalEngine;
  readonly #forwarder: GroupRoute;
  #shards: ShardRoutes | null = null;

  constructor(engine: LocalEngine, forwarder: GroupRoute) {
    this.#engine = engine;
    this.#forwarder = forwarder;
  }

  /** The shards are created after the router, because they use it. */
  attach(shards: ShardRoutes): void {
    this.#shards = shards;
  }

  /** Returns one route for consecutive requests of a client. `writes`: whether any of them needs the log. */
  route(requests: readonly Request[], writes: boolean, mode: RoutingMode): Route {
    if (this.#shards?.isSharded === true && (mode.proxy || requests.some(isClusterWide))) return 'shard';
    return routeInShard(this.#engine, writes, mode);
  }

  /**
   * The route that finds the right leader from any node, for requests that this node's engine has returned.
   */
  get fallback(): Route {
    return this.#shards?.isSharded === true ? 'shard' : 'leader';
  }

  /**
   * Whether a read that needs no engine, as those of the HTTP API, may use this node's store. Otherwise it
   * goes to the shards that own the keys. `slot`: null for a read of all slots.
   */
  readsLocally(slot: number | null): boolean {
    const shards = this.#shards;
    return shards?.isSharded !== true || (slot !== null && !shards.mayBeStale && shards.own.owns(slot));
  }

  /** Whether a request for keys of this shard is served. Otherwise its client is redirected to the leader. */
  serves(write: boolean, mode: RoutingMode): boolean {
    return this.#engine.leading || servesOnFollower(write, mode);
  }

  /** Whether the client is redirected for the slots of other shards. */
  redirectsToShards({ proxy }: Pick<RoutingMode, 'proxy'>): boolean {
    return this.#shards?.isSharded === true && !proxy;
  }

  /** Whether the client is redirected to another shard for keys of this slot. */
  isForeign(slot: number, mode: Pick<RoutingMode, 'proxy'>): boolean {
    return this.redirectsToShards(mode) && slot >= 0 && this.#shards?.own.owns(slot) === false;
  }

  /** Whether a blocked client keeps waiting here when its key has migrated, instead of being redirected. */
  followsKeys(mode: RoutingMode): boolean {
    return mode.proxy && this.#shards?.mayBeStale === false;
  }

  /** Submits the new requests of the group. `mode` matters only for the route `shard`. */
  submitGroup(route: Route, group: RequestGroup, mode?: RoutingMode): void {
    if (route === 'leader') this.#forwarder.submit(group);
    else if (route === 'shard') this.#shards?.proxy.submit(group, mode?.proxy === true);
    else submitGroup(this.#engine, route, group);
  }

  /** The same for a client that has one request at a time. */
  submit(route: Route, request: Request, mode?: RoutingMode): void {
    if (isRemote(route)) this.submitGroup(route, groupOfOne(request), mode);
    else this.#engine.submit(route, request);
  }

  /** Returns a new way to the leader, with RPCs of its own. The caller has to stop it. */
  newForwarder(): GroupRoute {
    return this.#forwarder.fork?.() ?? this.#forwarder;
  }

  /** Runs a command with the permissions of the node itself. It is submitted within this call. */
  call(route: Route, { command, args }: Call): Promise<CallResult> {
    return new Promise((resolve) => {
      const result: CallResult = { error: null, text: null };
      const error = (text: string): void => void (result.error = text);
      const client: Client = {
        ...NODE_CLIENT,
        reply: { ...noReply, unread: false, bulk: (text) => void (result.text = text), error },
        complete(_request, { kind }) {
          if (kind !== 'replied') error(kind === 'notRun' ? clusterDown() : outcomeUnknown());
          resolve(result);
        },
      };
      this.submit(route, { kind: 'command', client, command, args, once: null });
    });
  }
}

/** Returns the route for requests that are known to belong to this shard. */
export function routeInShard(
  engine: Pick<Engine, 'leading'>,
  writes: boolean,
  mode: RoutingMode,
): Lane | 'leader' {
  if (!engine.leading && (writes || (mode.proxy && !mode.readsHere))) return 'leader';
  return writes ? 'log' : 'read';
}

/**
 * Returns the route for requests that this node itself issues or relays within its shard. They wait for the
 * end of a leadership transfer.
 */
export function routeInternal(engine: LocalEngine, writes: boolean): Lane | 'leader' {
  return engine.successor === null ? routeInShard(engine, writes, PROXY_MODE) : 'leader';
}

/** Whether a follower runs or forwards a request for keys, instead of redirecting its client. */
export function servesOnFollower(write: boolean, mode: RoutingMode): boolean {
  return mode.proxy || (mode.readsHere && !write);
}

export function isRemote(route: Route): route is Exclude<Route, Lane> {
  return route === 'leader' || route === 'shard';
}

/** Whether a request involves several shards, in any routing mode. */
function isClusterWide(request: Request): boolean {
  if (request.kind !== 'command') return false;
  const { anywhere, ofUser, scope } = request.command;
  return anywhere === true || ofUser === true || scope === 'cursor' || isKeylessLeaseCommand(request.command);
}
