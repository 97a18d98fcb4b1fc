/** Takes one request to the cluster, as a client of a proxy or as one that follows redirects. */
import { permittedTo } from '../../../src/server/access/permission.ts';
import { type Client, isWrite, type Request, type Waits } from '../../../src/server/engine/request.ts';
import { slotsOf } from '../../../src/server/engine/gate.ts';
import type { Call, Watch } from '../../../src/store/command.ts';
import type { Once } from '../../../src/store/replicated/exactly-once.ts';
import { callOf } from '../../../src/store/table.ts';
import { Recorder, type Reply } from '../../../src/store/testing/harness.ts';
import type { SimNode } from './node.ts';
import type { World } from './world.ts';

const REDIRECTS_MAX = 4;
/** Errors that promise that nothing was done. */
const NOT_RUN = /^(?:OOM|BUSY|TRYAGAIN|UNBLOCKED)\b/;

export type Outcome =
  | {
      readonly kind: 'reply';
      readonly reply: Reply;
      readonly watches: readonly Watch[];
      readonly isRepeated: boolean;
    }
  | { readonly kind: 'refused' | 'unknown' };

export type Ask = (client: Client, node: SimNode) => Request;
/** `direct`: to the node's own shard, whatever the request is about. */
export type Way = 'proxy' | 'redirects' | 'direct';

export function command(args: readonly string[], database = 0, once: Once | null = null): Ask {
  return (client) => ({ kind: 'command', client, database, ...callOf(args), once });
}

export function transaction(
  calls: readonly Call[],
  watches: readonly Watch[],
  database = 0,
  once: Once | null = null,
): Ask {
  return (client) => ({ kind: 'transaction', client, database, calls, watches, once });
}

/** BLPOP through a proxy, as `key-wait.ts` submits it. */
export function blockingPop(world: World, key: string): Ask {
  return (client, node) => {
    const call = callOf(['blpop', key, '0']);
    const submit = (request: Request): void => node.shards.router.submit(request, true);
    const elsewhere = (): typeof submit => {
      world.count('client waits for a key of another shard');
      node.shards.remoteKeys.follow(key, 0);
      return submit;
    };
    const here = (request: Request): void =>
      node.leading ? node.submit('log', request) : node.forwarder.submit(request);
    const waits: Waits = {
      again: false,
      inEntry: [],
      starts: () => true,
      nothingYet: (wait, seen) =>
        wait !== null &&
        node.blocked.add({
          client,
          command: call.command,
          wait,
          submit: here,
          seen,
          anyLeader: true,
          elsewhere,
        }),
    };
    return { kind: 'command', client, ...call, once: null, waits };
  };
}

export async function call(
  world: World,
  way: Way,
  ask: Ask,
  first: SimNode = world.anyNode(),
): Promise<Outcome> {
  for (let [node, hops] = [first, 0]; ; hops++) {
    const { outcomes, slot } = await callAt(node, way, [ask]);
    if (outcomes[0]!.kind !== 'refused' || way !== 'redirects' || hops === REDIRECTS_MAX) return outcomes[0]!;
    const owner = node.shards.areSeveral ? node.shards.neighbours.ownerOf(slot) : node.group.name;
    const url =
      owner === node.group.name ? node.leaderAddress()?.id : node.shards.neighbours.leaderOf(owner)?.url;
    if (owner !== node.group.name) world.count('redirected to another shard');
    node = world.groups.flatMap(({ nodes }) => nodes).find((each) => each.url === url) ?? world.anyNode();
    await world.time.sleep(world.delay());
  }
}

/** Submits requests as one pipeline. `slot`: that of the last one. */
export function callAt(
  node: SimNode,
  way: Way,
  asks: readonly Ask[],
): Promise<{ outcomes: Outcome[]; slot: number }> {
  return new Promise((resolve) => {
    const recorder = new Recorder();
    const [refused, repeated] = [new Set<number>(), new Set<number>()];
    let watches: readonly Watch[] = [];
    let open = asks.length;
    const end = (): void => {
      node.mourners.delete(end);
      const outcomes = asks.map((_, at): Outcome => {
        const reply = open > 0 ? undefined : recorder.replies[at];
        if (refused.has(at) || (reply instanceof Error && NOT_RUN.test(reply.message)))
          return { kind: 'refused' };
        if (reply === undefined || (reply instanceof Error && /^(?:UNKNOWN|CLUSTERDOWN)/.test(reply.message)))
          return { kind: 'unknown' };
        return { kind: 'reply', reply, watches, isRepeated: repeated.has(at) };
      });
      resolve({ outcomes, slot });
    };
    const client: Client = {
      reply: recorder,
      userName: 'default',
      permitted: (request) => permittedTo(node.accounts.default, request, { noteDenial() {} }),
      settled: (count) => (open -= count) === 0 && end(),
      watched: (seen) => (watches = seen),
      repeated: () => repeated.add(recorder.replies.length - 1),
      refused: () => {
        refused.add(recorder.replies.length);
        recorder.nullArray();
      },
    };
    const requests = asks.map((ask) => ask(client, node));
    const { slot } = slotsOf(requests.at(-1)!);
    if (!node.isAlive || node.appliedIndex < node.servesFrom)
      return resolve({ outcomes: asks.map(() => ({ kind: 'refused' })), slot });
    node.mourners.add(end);
    for (const request of requests)
      if (way === 'proxy') node.shards.router.submit(request, true);
      else node.submit(isWrite(request) ? 'log' : 'read', request);
  });
}
