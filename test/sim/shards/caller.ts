/** Sends one request to the cluster, either through a proxy or as a cluster client that follows redirects. */
import { permittedTo } from '../../../src/server/access/permission.ts';
import type { Connection } from '../../../src/server/clients/connection.ts';
import { awaitsSlot, shardRedirection } from '../../../src/server/clients/slots.ts';
import type { Blocked, Outcome as EngineOutcome } from '../../../src/server/engine/outcome.ts';
import { writeOutcome } from '../../../src/server/testing/requests.ts';
import {
  callsOf,
  type Client,
  isWrite,
  NODE_CLIENT,
  type Request,
  type Waits,
} from '../../../src/server/engine/request.ts';
import { PROXY_MODE, routeInShard } from '../../../src/server/routing/router.ts';
import type { Call, Watch } from '../../../src/store/command.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { callOf } from '../../../src/store/table.ts';
import { Recorder, type Reply } from '../../../src/store/testing/harness.ts';
import type { SimNode } from './node.ts';
import { PipelinedClient, REFUSED } from './pipelined-client.ts';
import type { World } from './world.ts';
import { Footprint, footprintOf } from '../../../src/store/slots/footprint.ts';

const footprint = new Footprint();

const REDIRECTS_MAX = 4;
/** How long a slow client takes to read its replies. */
const READING_MS = 1;
/**
 * How long a node may hold a request, in ms. The numbers are deliberately not imported from the product, so
 * that a change to the product's constants is detected.
 */
const HELD_MS_MAX = {
  /** A cluster client waits for a slot that is being migrated to the node. */
  slot: 1010,
  /** A request to a leader ends when the leader's term does. Simulated stalls and elections may add up. */
  leader: 2000,
  /** A proxy retries for 5 s, and its last attempt waits 5 s for a leader. Delayed messages add to that. */
  proxy: 10_000 + 2000,
  /** A command that fans out to all shards waits another 5 s for the remote shards. */
  spread: 5000,
  /** A leader holds a request for a slot that a transaction has locked. */
  lock: 4500,
};
/** Errors that guarantee that the request had no effect. */
const NOT_RUN = /^(?:OOM|BUSY|TRYAGAIN|UNBLOCKED|refused)\b|non local key/;

export type Outcome =
  | {
      readonly kind: 'reply';
      readonly reply: Reply;
      readonly watches: readonly Watch[];
      readonly isRepeated: boolean;
    }
  | { readonly kind: 'refused' | 'unknown' };

export type RequestFactory = (client: Client, node: SimNode) => Request;
/** How a request is routed. With `direct` it goes to the node's own shard, regardless of its keys. */
export type Routing = 'proxy' | 'redirects' | 'direct';

export function command(args: readonly string[], database = 0, once: Once | null = null): RequestFactory {
  return (client) => ({ kind: 'command', client, database, ...callOf(args), once });
}

export function transaction(
  calls: readonly Call[],
  watches: readonly Watch[],
  database = 0,
  once: Once | null = null,
): RequestFactory {
  return (client) => ({ kind: 'transaction', client, database, calls, watches, once });
}

/** BLPOP through a proxy, as `key-wait.ts` submits it. */
export function blockingPop(key: string): RequestFactory {
  const waits: Waits = { again: false, inEntry: [], starts: () => true };
  return (client) => ({ kind: 'command', client, ...callOf(['blpop', key, '0']), once: null, waits });
}

/** KVORUM.LOCK with QUEUE and WAIT, as `key-wait.ts` submits it. */
export function waitingLock(args: readonly string[]): RequestFactory {
  const waits: Waits = { again: false, starts: () => true };
  return (client) => ({ kind: 'command', client, ...callOf(args), once: null, waits });
}

/** Lets one of these two requests wait. */
export function block(world: World, node: SimNode, request: Request, { wait, seen }: Blocked): void {
  if (request.kind !== 'command' || wait === null) throw new Error('this request cannot wait');
  if (request.command.group === 'lock')
    return void node.lockWaits.add({ ...request, database: 0, version: seen[0]!.version });
  const elsewhere = (key: string) => {
    world.count('client waits for a key of another shard');
    node.shards.remoteKeys.follow(key, 0);
    return (retry: Request) => node.router.submit('shard', retry, PROXY_MODE);
  };
  const submit = (retry: Request): void => node.router.submit(routeInShard(node, true, PROXY_MODE), retry);
  node.blocked.add({ request, wait, submit, seen, anyLeader: true, elsewhere });
}

export async function call(
  world: World,
  way: Routing,
  ask: RequestFactory,
  first: SimNode = world.anyNode(),
  redirectsMax: number = REDIRECTS_MAX,
): Promise<Outcome> {
  for (let [node, hops] = [first, 0]; ; hops++) {
    if (way === 'redirects') await awaitSlot(world, node, ask);
    const { outcomes, slot } = await callAt(world, node, way, [ask]);
    if (outcomes[0]!.kind !== 'refused' || way !== 'redirects' || hops === redirectsMax) return outcomes[0]!;
    const redirection = shardRedirection(stubConnection(world, node), slot);
    const [, host] = /^MOVED \d+ (.*):/.exec(redirection ?? '') ?? [];
    if (host !== undefined) world.count('redirected to another shard');
    const url = redirection === null ? node.leaderAddress()?.id : `http://${host}`;
    node = world.groups.flatMap(({ nodes }) => nodes).find((each) => each.url === url) ?? world.anyNode();
    await world.time.sleep(world.delay());
  }
}

/**
 * A stub with the parts of a connection that `clients/slots.ts` reads. That file sets a real timer, which has
 * no effect here.
 */
function stubConnection({ time }: World, node: SimNode): Connection {
  const { shards, router } = node;
  const port = { shards, router, engine: node, proxy: false, monotonic: () => time.now, touch() {} };
  return {
    port,
    proxy: false,
    secure: false,
    heldUntil: 0,
    inputBytes: 0,
    backPressure: {},
  } as unknown as Connection;
}

async function awaitSlot(world: World, node: SimNode, ask: RequestFactory): Promise<void> {
  const request = ask(null as unknown as Client, node);
  if (request.kind !== 'command') return;
  const [connection, began] = [stubConnection(world, node), world.time.now];
  while (node.isAlive && awaitsSlot(connection, request.command, request.args)) {
    const left = began + HELD_MS_MAX.slot - world.time.now;
    if (left < 1) return world.fail(`GO: ${node.url} holds a request for a slot beyond its limit`);
    await node.unlessCrashed(node.slotsChanged.next(left));
    world.count(world.time.now - began < 1000 ? 'held for a slot' : 'held for a slot up to the limit');
  }
}

/** `wasLocked`: whether the node's shard had locked slots while it held the request. */
function heldMsMax(way: Routing, request: Request, wasLocked: boolean): number {
  if (request.kind === 'command' && request.waits !== undefined) return Infinity;
  if (way !== 'proxy') return HELD_MS_MAX.leader + (wasLocked ? HELD_MS_MAX.lock : 0);
  const { proxy, spread } = HELD_MS_MAX;
  return proxy + (footprintOf(request, footprint).slot < 0 ? spread : 0);
}

function isPlainRead(request: Request): boolean {
  return (
    request.kind !== 'watch' &&
    callsOf(request).every(({ command: { write, group } }) => !write && group !== 'lock')
  );
}

/** Submits requests as one pipeline. The returned `slot` is that of the last request. */
export function callAt(
  world: World,
  node: SimNode,
  way: Routing,
  asks: readonly RequestFactory[],
  relaxedOrder: boolean = false,
): Promise<{ outcomes: Outcome[]; slot: number }> {
  return new Promise((resolve) => {
    const { staleReads } = world;
    const repeated = new Set<number>();
    let watches: readonly Watch[] = [];
    let [open, since] = [asks.length, world.time.now];
    // A third of the clients read their replies slowly.
    const readsSlowly = way === 'proxy' && asks.length > 1 && Math.floor(since) % 3 === 0;
    let readReplies = 0;
    const read = (): void => {
      readReplies = recorder.replies.length;
      if (!node.isAlive || proxied?.pipeline.hasBuffered !== true) return;
      world.count('pipeline taken back');
      proxied.pipeline.submit();
    };
    // Checks how long the node held a request, counted from when all earlier requests of the pipeline had
    // their replies.
    const completed = (): void => {
      const [request, ms] = [requests[asks.length - open]!, Math.round(world.time.now - since)];
      const msMax = heldMsMax(way, request, world.slotLocks.wasLockedSince(node.group, since));
      world.check(ms <= msMax, () => `GO: ${node.url} holds a request for ${ms} ms, beyond ${msMax}`);
      if (way !== 'proxy' && ms > HELD_MS_MAX.leader && msMax < Infinity)
        world.count('request held for 2 s or more by a locked slot');
      if (ms >= 5000 && msMax < Infinity) world.count('request held for 5 s or more');
      since = world.time.now;
      if (--open === 0) end();
    };
    const end = (): void => {
      node.exitListeners.delete(end);
      const outcomes = asks.map((_, at): Outcome => {
        const reply = open > 0 ? undefined : recorder.replies[at];
        if (reply instanceof Error && NOT_RUN.test(reply.message)) return { kind: 'refused' };
        if (reply === undefined || (reply instanceof Error && /^(?:UNKNOWN|CLUSTERDOWN)/.test(reply.message)))
          return { kind: 'unknown' };
        // The clients accept no stale read, so they discard each reply that may be one.
        if (world.staleReads > staleReads && isPlainRead(requests[at]!)) return { kind: 'unknown' };
        return { kind: 'reply', reply, watches, isRepeated: repeated.has(at) };
      });
      resolve({ outcomes, slot });
    };
    const onCompleted = (outcome: EngineOutcome): void => {
      if (outcome.kind === 'watched') ({ watches } = outcome);
      if (outcome.kind === 'replied' && outcome.repeated) repeated.add(recorder.replies.length - 1);
    };
    const onProgress = (): void => {
      const left = proxied === null ? open - 1 : proxied.pipeline.length + asks.length - sent;
      world.check(
        left >= 0 && recorder.replies.length === asks.length - left,
        () => `${node.url} has not given each request one reply`,
      );
      if (readsSlowly) world.time.after(READING_MS, read);
      for (let count = open - left; count > 0; count--) completed();
    };
    const onBlocked = (_request: Request, outcome: Blocked): void =>
      block(world, node, requests[asks.length - open]!, outcome);
    const identity = {
      ...NODE_CLIENT.identity,
      userName: 'default',
      permitted: (request: Request) => permittedTo(node.accounts.default, request, { noteDenial() {} }),
    };
    const unreadBytes = (): number => (readsSlowly && recorder.replies.length > readReplies ? Infinity : 0);
    const options = { identity, relaxedOrder, onCompleted, onProgress, onBlocked, unreadBytes };
    const proxied = way === 'proxy' ? new PipelinedClient(node, options) : null;
    const recorder: Recorder = proxied?.writer ?? new Recorder();
    const client: Client = proxied ?? {
      ...NODE_CLIENT,
      reply: recorder,
      identity,
      complete(request, outcome) {
        if (outcome.kind === 'blocked') return onBlocked(request, outcome);
        if (outcome.kind === 'notRun') recorder.error(REFUSED);
        writeOutcome(request, outcome);
        onCompleted(outcome);
        onProgress();
      },
    };
    // Half of the pipelines arrive in two parts.
    let sent = Math.floor(since) % 2 === 0 ? asks.length : Math.ceil(asks.length / 2);
    const requests = asks.map((ask) => ask(client, node));
    const { slot } = footprintOf(requests.at(-1)!, footprint);
    if (!node.isAlive || node.store.appliedIndex < node.servesFrom)
      return resolve({ outcomes: asks.map(() => ({ kind: 'refused' })), slot });
    node.exitListeners.add(end);
    if (proxied === null) {
      for (const request of requests) node.submit(isWrite(request) ? 'log' : 'read', request);
      return;
    }
    proxied.send(requests.slice(0, sent));
    if (sent < asks.length)
      node.shards.node.clock.after(READING_MS, () =>
        proxied.send(requests.slice(sent, (sent = asks.length))),
      );
  });
}
