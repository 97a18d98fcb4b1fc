/** The nodes under test, and the placement of a conversation's connections and keys on them. */
import { keySlot } from '../../../src/store/slots/slot.ts';
import { Links } from '../../support/faults/links.ts';
import { Cluster } from '../../support/nodes/cluster.ts';
import { GatewayProcess } from '../../support/nodes/gateway.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { Source } from '../group.ts';
import { Server } from './connections.ts';
import type { Layout } from './conversation.ts';

export const PLACEMENTS = ['leader', 'follower', 'across', 'shards'] as const;
export type Placement = (typeof PLACEMENTS)[number];

/** The first flag is that of `kvorum init`. The long heartbeat prevents elections on a busy machine. */
const FLAGS = ['--cluster-enabled', 'no', '--fsync', 'never', '--heartbeat', '400'];
const WARNINGS_MAX = 3;
const SHARD_SIZE = 3;
const ROLE_NAMES = ['the leader', 'the lagging follower', 'the other follower'];
/** A hash tag for each shard. */
const TAGS = ['{main}', '{s2}'];

export interface Placed extends Layout {
  /** The hash tag of all keys and channels. */
  readonly tag: string;
  readonly serverOf: (connection: string) => Server;
}

export class Deployment implements AsyncDisposable {
  readonly #links = new Links();
  readonly #gateways = new AsyncDisposableStack();
  readonly #sharded: Sharded;
  /** The nodes of each shard, in the order of {@link ROLE_NAMES}. */
  readonly #servers: Server[][] = [];

  constructor(shards: number) {
    this.#sharded = new Sharded(...Array.from({ length: shards }, () => new Cluster(FLAGS)));
  }

  get servers(): Server[] {
    return this.#servers.flat();
  }

  /**
   * `main`: the entry script of the nodes. One follower of each shard gets its entries `lagMs` late.
   * `hasGateways`: whether the connections to a leader go through a gateway.
   */
  async start(main: string, lagMs: number, hasGateways = false): Promise<void> {
    const { shards } = this.#sharded;
    await Promise.all(
      [...shards.values()].map(async (cluster, at) => {
        const nodes = await cluster.addPeers(
          SHARD_SIZE,
          (node) => this.#links.proxy(node),
          1 + at * SHARD_SIZE,
        );
        for (const node of nodes) node.main = main;
        await cluster.launchAll();
        await cluster.leader();
        await cluster.connected();
      }),
    );
    if (shards.size > 1) {
      await this.#sharded.addAll();
      await this.#sharded.move(String(keySlot(TAGS[1]!)), 's2');
    }
    for (const [shard, cluster] of shards) {
      const nodes = [await cluster.leader(), ...(await cluster.followers())];
      await cluster.converged();
      this.#links.delayEntries(nodes[1]!.id, lagMs);
      const suffix = shards.size > 1 ? ` of ${shard}` : '';
      const entrance = hasGateways ? this.#gateways.use(await GatewayProcess.start([nodes[0]!])) : nodes[0]!;
      this.#servers.push(
        await Promise.all(
          [entrance, ...nodes.slice(1)].map(({ port }, at) => Server.at(ROLE_NAMES[at] + suffix, { port })),
        ),
      );
    }
  }

  /** With shards, half of the conversations stay within the shard of their keys, where more is promised. */
  place(placement: Placement, seed: number): Placed {
    const source = new Source(-seed);
    const shard = source.below(this.#servers.length);
    const own = this.#servers[shard]!;
    const spansShards = placement === 'shards' && source.chance(0.5);
    const candidates = {
      leader: [own[0]!],
      follower: [own[1]!],
      across: own,
      shards: spansShards ? this.servers : own,
    }[placement];
    const servers = new Map(Array.from('abcdexy', (name) => [name, source.pick(candidates)]));
    const serverOf = (connection: string): Server => servers.get(connection.toLowerCase())!;
    return {
      tag: TAGS[shard]!,
      serverOf,
      hasFollowers: placement !== 'leader',
      isSharded: placement === 'shards',
      isRemote: (connection) => !own.includes(serverOf(connection)),
      isWithinMain: shard === 0 && !spansShards,
    };
  }

  /**
   * Returns the nodes' last warnings. A node that was paused or has lost its leader explains many
   * differences.
   */
  warnings(): string[] {
    return [...this.#sharded.shards.values()].flatMap((cluster) =>
      cluster.nodes.flatMap((node) =>
        (cluster.logOf(node).match(/^.*"level":[456]0\b.*$/gm) ?? []).slice(-WARNINGS_MAX),
      ),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.servers) server.close();
    try {
      for (const cluster of this.#sharded.shards.values()) cluster.checkNoExit();
    } finally {
      await this.#gateways.disposeAsync();
      await this.#sharded.stop();
      await this.#links.close();
    }
  }
}
