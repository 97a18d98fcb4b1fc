/** The nodes under test, and the checks that they must pass. */
import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { Cluster, memoryOf, type NodeProcess } from '../../support/nodes/cluster.ts';
import { change } from '../../support/nodes/members.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { compare } from '../replicas/digests.ts';
import { hasExited } from '../../support/processes.ts';
import { call, send, type WireReply } from '../../support/resp-client.ts';
import { until, waitFor } from '../../support/wait.ts';
import type { Request } from './data.ts';
import { type Replies, sendDiscarding } from './send.ts';

const MIB = 2 ** 20;
/**
 * A node is busy during a slow request, and a replay takes as long as all requests since the snapshot did.
 */
const BUSY_TIMEOUT_MS = 300_000;
const NOT_LEADER = /^-(?:MOVED|CLUSTERDOWN|UNKNOWN|LOADING|TRYAGAIN) /;

export interface Topology {
  /** Nodes of each shard. */
  readonly nodes: number;
  /** With several shards, requests go through a proxy: a follower of the first shard, if it has one. */
  readonly shards: number;
  readonly heartbeatMs: number;
  /** The memory limit of each node; null for the default. */
  readonly memoryBytes: number | null;
  /** Whether a node's resident memory must stay below `memoryBytes`. */
  readonly limitsResident: boolean;
}

export class Nodes {
  readonly #shards: readonly Cluster[];
  readonly #memoryBytes: number;
  /** By shard. */
  #leaders: readonly NodeProcess[] = [];
  /** The node that requests are sent to. */
  entry: NodeProcess;
  /** The highest resident memory of any node so far, without and with the pages of Node's executable. */
  peakMib = 0;
  peakWithFilesMib = 0;
  /** By process id: the peak that was last seen. */
  readonly #peaks = new Map<number | undefined, number>();

  private constructor(shards: readonly Cluster[], memoryBytes: number) {
    this.#shards = shards;
    this.#memoryBytes = memoryBytes;
    this.entry = this.all[0]!;
  }

  static async start(topology: Topology): Promise<Nodes> {
    const { nodes: count, shards, heartbeatMs, memoryBytes, limitsResident } = topology;
    const args = ['--fsync', 'never', '--heartbeat', String(heartbeatMs)];
    if (memoryBytes !== null) args.push('--memory', String(memoryBytes));
    const clusters = shards === 1 ? [await Cluster.start(count, args)] : await startShards(topology, args);
    const nodes = new Nodes(clusters, limitsResident ? (memoryBytes ?? totalmem() / 2) : Infinity);
    await nodes.#findLeaders();
    return nodes;
  }

  get all(): readonly NodeProcess[] {
    return this.#shards.flatMap(({ nodes }) => nodes);
  }

  get isSharded(): boolean {
    return this.#shards.length > 1;
  }

  get leaders(): readonly NodeProcess[] {
    return this.#leaders;
  }

  /** Where the data and logs of the nodes are. */
  get directories(): string {
    return this.#shards.map(({ root }) => root).join(' ');
  }

  /** Sends requests with short replies. Retries during an election. Errors start with `-`. */
  call(requests: readonly Request[]): Promise<WireReply[]> {
    const attempt = async (): Promise<WireReply[] | null> => {
      const replies = await send(this.entry, ...requests).catch(() => []);
      this.check();
      const isMoved = replies.some((reply) => typeof reply === 'string' && NOT_LEADER.test(reply));
      if (replies.length > 0 && !isMoved) return replies;
      await this.#findLeaders();
      return null;
    };
    return waitFor('a leader to reply', attempt, BUSY_TIMEOUT_MS);
  }

  /** Sends requests once, and discards most of the replies. */
  async send(requests: readonly Request[]): Promise<Replies> {
    const replies = await sendDiscarding(this.entry.port, requests);
    if (NOT_LEADER.test(replies.error ?? '')) await this.#findLeaders();
    return replies;
  }

  /** Changes a replicated setting, and waits until every shard has the new value. */
  async configure(name: string, value: string): Promise<void> {
    const [reply] = await this.call([['CONFIG', 'SET', name, value]]);
    if (reply !== 'OK') throw new Error(`CONFIG SET ${name} ${value} failed: ${JSON.stringify(reply)}`);
    for (const leader of this.#leaders.slice(1))
      await until(
        `${this.nameOf(leader)} to have the new ${name}`,
        async () => (await call<string[]>(leader, 'CONFIG', 'GET', name))[1] === value,
      );
  }

  /**
   * Starts a stopwatch of CPU time, so that other processes on the machine do not count. It returns the most
   * that the main thread of a leader or the proxy has used since, in ms.
   */
  stopwatch(): () => number {
    const serving = [...new Set([this.entry, ...this.#leaders])];
    const started = serving.map(cpuMsOf);
    return () => Math.max(...serving.map((node, at) => cpuMsOf(node) - started[at]!));
  }

  /** Returns the sum of the leaders' terms, which every election raises. */
  terms(): Promise<number> {
    return this.#findLeaders();
  }

  /** Throws if a node has exited, or has ever exceeded its memory. */
  check(): void {
    for (const node of this.all) {
      const withFilesMib = hasExited(node.process) ? NaN : memoryOf(node, 'VmHWM');
      // A process that is exiting has no memory figures.
      if (Number.isNaN(withFilesMib)) {
        const log = this.#shardOf(node).logOf(node).slice(-3000);
        throw new Error(`${this.nameOf(node)} has exited; its log ends with\n${log}`);
      }
      // Linux records only the peak of total resident memory, including mapped files. So whenever there is a
      // new peak, subtract the current size of the mapped files.
      if (this.#peaks.get(node.process?.pid) === withFilesMib) continue;
      this.#peaks.set(node.process?.pid, withFilesMib);
      const peakMib = withFilesMib - memoryOf(node, 'RssFile');
      this.peakMib = Math.max(this.peakMib, peakMib);
      this.peakWithFilesMib = Math.max(this.peakWithFilesMib, withFilesMib);
      if (peakMib * MIB > this.#memoryBytes)
        throw new Error(
          `${this.nameOf(node)} used ${peakMib} MiB, more than its ${this.#memoryBytes / MIB} MiB`,
        );
    }
  }

  /** Throws unless a new write succeeds, and the nodes of each shard have the same digest. */
  async compare(): Promise<void> {
    const [reply] = await this.call([['DEL', 'missing']]);
    if (typeof reply !== 'number') throw new Error(`DEL failed: ${JSON.stringify(reply)}`);
    for (const shard of this.#shards) {
      const found = await compare(shard, shard.nodes, BUSY_TIMEOUT_MS).finally(() => this.check());
      if (typeof found !== 'number')
        throw new Error(`the digests differ at index ${found.index}: ${[...found.digests].join(' ')}`);
    }
  }

  /** Kills a node and starts it again. From `log`, it replays all entries since its last snapshot. */
  async restart(node: NodeProcess, from: 'log' | 'snapshot'): Promise<void> {
    const shard = this.#shardOf(node);
    if (from === 'snapshot')
      await until(
        `${this.nameOf(node)} to save a snapshot`,
        async () => (await call(node, 'SAVE').finally(() => this.check())) === 'OK',
      );
    // Transfer leadership before the kill, to avoid waiting for an election timeout.
    if (shard.nodes.length > 1 && node === (await shard.leader()))
      await change(shard, 'POST /v1/cluster/transfer');
    this.check();
    await shard.restart(node);
    await this.#findLeaders();
    await this.compare();
  }

  nameOf(node: NodeProcess): string {
    return this.isSharded ? `${node.id} of shard ${this.#shards.indexOf(this.#shardOf(node)) + 1}` : node.id;
  }

  /** Stops the nodes, and keeps their directories and logs. */
  async kill(): Promise<void> {
    await Promise.all(this.#shards.map((shard) => shard.killAll()));
  }

  /** Stops the nodes, and deletes their files. */
  async destroy(): Promise<void> {
    await Promise.all(this.#shards.map((shard) => shard.destroy()));
  }

  #shardOf(node: NodeProcess): Cluster {
    return this.#shards.find(({ nodes }) => nodes.includes(node))!;
  }

  /** Returns the sum of their terms. */
  async #findLeaders(): Promise<number> {
    const leaderOf = async (shard: Cluster) => {
      this.check();
      const statuses = await Promise.all(shard.nodes.map((node) => shard.status(node)));
      const at = statuses.findIndex((status) => status?.role === 'leader');
      const isLatest = statuses.every((status) => (status?.term ?? 0) <= (statuses[at]?.term ?? -1));
      return isLatest && { node: shard.nodes[at]!, term: statuses[at]!.term };
    };
    const found = await Promise.all(
      this.#shards.map((shard) => waitFor('a leader', () => leaderOf(shard), BUSY_TIMEOUT_MS)),
    );
    this.#leaders = found.map(({ node }) => node);
    const leader = this.#leaders[0]!;
    this.entry = (this.isSharded ? this.#shards[0]!.nodes.find((node) => node !== leader) : null) ?? leader;
    return found.reduce((sum, { term }) => sum + term, 0);
  }
}

async function startShards({ shards, nodes }: Topology, args: readonly string[]): Promise<Cluster[]> {
  const sharded = await Sharded.start(shards, nodes, [...args, '--proxy']);
  try {
    await sharded.rebalance();
  } catch (error) {
    await sharded.stop();
    throw error;
  }
  return [...sharded.shards.values()];
}

function cpuMsOf({ process }: NodeProcess): number {
  return Number.parseInt(readFileSync(`/proc/${process?.pid}/schedstat`, 'latin1'), 10) / 1e6;
}
