/**
 * The nodes of a shard must hold the same data, whatever clients send and whatever happens to the nodes.
 *
 * A run consists of rounds. In each round, clients play random scenes: the short request sequences of
 * `scenes.ts`. The round's fault comes before or during the scenes. When the clients have finished, all nodes
 * of a shard must have the same digest at the same index. The seed determines the requests and their clients,
 * but not their order in the log.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Group, Source } from '../../differential/group.ts';
import { type Cluster, memoryOf, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import type { PlannedFault } from '../injector.ts';
import type { Soak, SoakWorkload } from '../run.ts';
import { hasExited } from '../../support/processes.ts';
import { call, ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import { retryTransient } from '../../support/wait.ts';
import { replicatedGroups } from './commands.ts';
import { compare, differences } from './digests.ts';
import { type Caller, play, type Request, type Scene, unruly } from './scenes.ts';

const SCRIPT_STEPS = '200000000';
const CLIENTS = 6;
const SCENES = 30;
/** So small that most nodes that were down receive a snapshot. */
const SNAPSHOT_ENTRIES = 300;
const TIMEOUT_MS = 30_000;
const RETRY_MS = 50;
/** Rounds between two deletions of all data, which limit memory and disk space. */
const ROUNDS_PER_FLUSH = 10;

/** `scenes` is the number of scenes that each client plays in a round. */
export function replicas(scenes: number = SCENES): SoakWorkload {
  const args = `--proxy --fsync never --cluster-secret replicas --snapshot-entries ${SNAPSHOT_ENTRIES}`;
  return {
    defaults: { faults: 'kill,admin', victims: 'one', faultMs: 1500 },
    nodes: { args: args.split(' ') },
    async run(soak) {
      const run = new Replicas(soak, await replicatedGroups(), scenes);
      // Endless scripts run on every node and in every replay.
      const limit = ['CONFIG', 'SET', 'script-step-limit', SCRIPT_STEPS];
      await retryTransient(async () => call(await soak.machines.sharded.leader('main'), ...limit));
      await soak.inRounds((fault) => run.round(soak.round, fault).catch((error) => run.fail(error)));
      return run.successes;
    },
  };
}

const aliveIn = ({ nodes }: Cluster): NodeProcess[] => nodes.filter(({ process }) => !hasExited(process));

class Replicas {
  readonly #soak: Soak;
  readonly #groups: readonly Group[];
  readonly #scenes: number;
  readonly #source: Source;

  /** Requests since the last successful comparison, one line for each write to a socket. */
  #requestLog: string[] = [];
  successes = 0;

  constructor(soak: Soak, groups: readonly Group[], scenes: number) {
    this.#soak = soak;
    this.#groups = groups;
    this.#scenes = scenes;
    this.#source = new Source(soak.options.seed);
  }

  async round(number: number, fault: PlannedFault): Promise<void> {
    const { machines, options } = this.#soak;
    this.#requestLog = [];
    const disturb = (): Promise<void> => this.#soak.inject(fault);
    const quiet = this.#source.chance(0.5);
    if (quiet) {
      // A restarted node has run no scripts yet, unlike the other nodes. Scripts that hit a limit must still
      // behave identically on all of them.
      await machines.save();
      await disturb();
      await this.#play(number, CLIENTS, unruly, 2);
    }
    const playing = Array.from({ length: CLIENTS }, (_, client) =>
      this.#play(number, client, play, this.#scenes),
    );
    await Promise.all([...playing, quiet ? null : disturb()]);
    for (const cluster of machines.clusters) {
      const found = await compare(cluster, aliveIn(cluster));
      cluster.checkNoExit();
      if (typeof found !== 'number')
        throw new Error(`the nodes differ at index ${found.index}: ${[...found.digests].flat().join(' ')}`);
      const memory = Math.max(...aliveIn(cluster).map((node) => memoryOf(node, 'VmRSS')));
      options.say(
        `identical at index ${found}${quiet ? ' after a fault while idle' : ''}, at most ${memory} MiB`,
      );
    }
    if (number % ROUNDS_PER_FLUSH === ROUNDS_PER_FLUSH - 1) await this.#flush();
  }

  /** Rejects with everything that helps to find the cause of an error. */
  async fail(cause: unknown): Promise<never> {
    const { clusters } = this.#soak.machines;
    const file = join(clusters[0]!.root, 'requests.txt');
    await writeFile(file, this.#requestLog.join('\n'), 'latin1');
    const lines = [`requests since the last comparison: ${file}`];
    for (const cluster of clusters) {
      for (const node of cluster.crashed)
        lines.push(`the log of ${node.id} ends with`, cluster.logOf(node).slice(-3000));
      lines.push(...(await differences(aliveIn(cluster)).catch((error) => [`no comparison: ${error}`])));
    }
    throw new Error(lines.join('\n'), { cause });
  }

  async #play(round: number, client: number, scene: Scene, times: number): Promise<void> {
    const { machines, options } = this.#soak;
    const cluster = machines.clusters[client % machines.clusters.length]!;
    const source = new Source((options.seed * 1000 + round) * (CLIENTS + 1) + client);
    const caller = new NodeCaller(cluster, source, (sent) => {
      this.#requestLog.push(`${client} ${JSON.stringify(sent)}`);
    });
    for (let played = 0; played < times && cluster.crashed.size === 0; played += 1) {
      // A scene ends early if its node goes down.
      await scene(source, caller, this.#groups).catch(() => sleep(RETRY_MS));
    }
    this.successes += caller.successes;
    caller.close();
  }

  async #flush(): Promise<void> {
    const caller = new NodeCaller(this.#soak.machines.clusters[0]!, this.#source, () => {});
    await caller.send([['FLUSHALL'], ['FUNCTION', 'FLUSH'], ['SCRIPT', 'FLUSH']]).catch(() => {});
    caller.close();
  }
}

/** A client that sends to any node. */
export class NodeCaller implements Caller {
  /** The number of RESP replies that were not errors. */
  successes = 0;
  readonly #cluster: Cluster;
  readonly #source: Source;
  readonly #onSend: (sent: readonly Request[]) => void;
  #client: RespClient | null = null;

  constructor(cluster: Cluster, source: Source, note: (sent: readonly Request[]) => void) {
    this.#cluster = cluster;
    this.#source = source;
    this.#onSend = note;
  }

  async send(requests: readonly Request[]): Promise<readonly WireReply[]> {
    if (this.#client === null || this.#client.closed) this.#client = await RespClient.connect(this.#node());
    this.#onSend(requests);
    const replies = await this.#client.send(requests, TIMEOUT_MS);
    this.successes += replies.filter((reply) => !(reply instanceof ReplyError)).length;
    return replies;
  }

  async post(args: Request, key: string): Promise<void> {
    this.#onSend([['over HTTP', key, ...args]]);
    const response = await fetch(`${urlOf(this.#node())}/v1/command`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key },
      body: JSON.stringify(args.map((arg) => ({ base64: Buffer.from(arg, 'latin1').toString('base64') }))),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    await response.arrayBuffer();
  }

  close(): void {
    this.#client?.close();
  }

  #node(): NodeProcess {
    return this.#source.pick(this.#cluster.running);
  }
}
