/**
 * Three real nodes must hold the same data, whatever clients send and whatever happens to the nodes.
 *
 * A run consists of rounds. In each round, clients play random scenes: the short request sequences of
 * `scenes.ts`. Before or during the scenes, a node is snapshotted, restarted or replaced, or leadership is
 * transferred. When the clients have finished, all nodes must have the same digest at the same index. The
 * seed determines the requests, their clients, and the events of each node, but not their order in the log.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Group, Source } from '../differential/group.ts';
import { Cluster, memoryOf, type NodeProcess, urlOf } from '../integration/cluster.ts';
import { change, voters } from '../integration/members.ts';
import { hasExited } from '../support/processes.ts';
import { call, RespClient, type WireReply } from '../support/resp-client.ts';
import { SoakError } from '../support/soak.ts';
import { retryTransient } from '../support/wait.ts';
import { replicatedGroups } from './commands.ts';
import { compare, differences } from './digests.ts';
import { type Caller, play, type Request, type Scene, unruly } from './scenes.ts';

const SCRIPT_STEPS = '200000000';

export interface Options {
  readonly seed: number;
  /** Called before each round with the number of finished rounds. */
  readonly shouldContinue: (rounds: number) => boolean;
  /** Number of scenes that each client plays in a round. */
  readonly scenes?: number;
  readonly say?: (line: string) => void;
}

const SECRET = 'replicas';
const CLIENTS = 6;
const SCENES = 30;
/** So small that most nodes that were down receive a snapshot. */
const SNAPSHOT_ENTRIES = 300;
const TIMEOUT_MS = 30_000;
const RETRY_MS = 50;
/** Rounds between two deletions of all data, which limit memory and disk space. */
const ROUNDS_PER_FLUSH = 10;

/** Rejects with a {@link SoakError} if nodes differ or a node exits unexpectedly. */
export async function run({ seed, shouldContinue, scenes = SCENES, say = () => {} }: Options): Promise<void> {
  const groups = await replicatedGroups();
  const args = ['--proxy', '--fsync', 'never', '--cluster-secret', SECRET];
  const cluster = await Cluster.start(3, [...args, '--snapshot-entries', String(SNAPSHOT_ENTRIES)]);
  const replicas = new Replicas(cluster, groups, seed, scenes, say);
  let rounds = 0;
  try {
    // Endless scripts run on every node and in every replay.
    await retryTransient(async () =>
      call(await cluster.leader(), 'CONFIG', 'SET', 'script-step-limit', SCRIPT_STEPS),
    );
    for (; shouldContinue(rounds); rounds += 1) await replicas.round(rounds);
  } catch (error) {
    const text = await replicas.explain(error, rounds);
    await cluster.killAll();
    throw new SoakError(text, { cause: error });
  }
  await cluster.stop();
  say(`${rounds} rounds, ${replicas.requests} requests: no difference`);
}

class Replicas {
  readonly #cluster: Cluster;
  readonly #groups: readonly Group[];
  readonly #seed: number;
  readonly #scenes: number;
  readonly #log: (line: string) => void;
  readonly #source: Source;

  /** Requests since the last successful comparison, one line for each write to a socket. */
  #requestLog: string[] = [];
  #nextId = 4;
  requests = 0;

  constructor(
    cluster: Cluster,
    groups: readonly Group[],
    seed: number,
    scenes: number,
    say: (line: string) => void,
  ) {
    this.#cluster = cluster;
    this.#groups = groups;
    this.#seed = seed;
    this.#scenes = scenes;
    this.#log = say;
    this.#source = new Source(seed);
  }

  async round(number: number): Promise<void> {
    this.#requestLog = [];
    const [name, disturbance] = this.#source.pick(DISTURBANCES);
    const disturb = (): Promise<void> => disturbance(this.#cluster, this.#source, () => `n${this.#nextId++}`);
    const before = this.requests;
    const quiet = this.#source.chance(0.5);
    if (quiet) {
      // A restarted node has run no scripts yet, unlike the other nodes. Scripts that hit a limit must still
      // behave identically on all of them.
      await save(this.#cluster);
      await disturb();
      await this.#play(number, CLIENTS, unruly, 2);
    }
    const playing = Array.from({ length: CLIENTS }, (_, client) =>
      this.#play(number, client, play, this.#scenes),
    );
    await Promise.all([...playing, quiet ? null : disturb()]);
    const found = await compare(this.#cluster, this.#running());
    this.#cluster.checkNoExit();
    if (typeof found !== 'number') {
      const digests = [...found.digests].map(([id, digest]) => `${id} ${digest}`);
      throw new Error(`the nodes differ at index ${found.index}: ${digests.join(', ')}`);
    }
    const asked = `${name}${quiet ? ' while idle' : ''}, ${this.requests - before} requests`;
    const memory = Math.max(...this.#running().map((node) => memoryOf(node, 'VmRSS')));
    this.#log(`round ${number}: ${asked}, identical at index ${found}, at most ${memory} MiB`);
    if (number % ROUNDS_PER_FLUSH === ROUNDS_PER_FLUSH - 1) await this.#flush();
  }

  /** Returns the error with everything that helps to find its cause. */
  async explain(error: unknown, round: number): Promise<string> {
    const directory = this.#cluster.root;
    const asked = join(directory, 'asked.txt');
    await writeFile(asked, this.#requestLog.join('\n'), 'latin1');
    const lines = [
      `seed ${this.#seed}, round ${round}: ${error instanceof Error ? error.message : String(error)}`,
    ];
    for (const node of this.#cluster.crashed)
      lines.push(`the log of ${node.id} ends with`, this.#cluster.logOf(node).slice(-3000));
    try {
      lines.push(...(await differences(this.#running())));
    } catch (failure) {
      lines.push(`the keys can't be compared: ${String(failure)}`);
    }
    lines.push(`directories and logs: ${directory}`, `requests since the last comparison: ${asked}`);
    return lines.join('\n');
  }

  #running(): NodeProcess[] {
    return this.#cluster.nodes.filter(({ process }) => !hasExited(process));
  }

  async #play(round: number, client: number, scene: Scene, times: number): Promise<void> {
    const source = new Source((this.#seed * 1000 + round) * (CLIENTS + 1) + client);
    const caller = new NodeCaller(this.#cluster, source, (sent) => {
      this.requests += sent.length;
      this.#requestLog.push(`${client} ${JSON.stringify(sent)}`);
    });
    for (let played = 0; played < times && this.#cluster.crashed.size === 0; played += 1) {
      // A scene ends early if its node goes down.
      await scene(source, caller, this.#groups).catch(() => sleep(RETRY_MS));
    }
    caller.close();
  }

  async #flush(): Promise<void> {
    const caller = new NodeCaller(this.#cluster, this.#source, () => {});
    await caller.send([['FLUSHALL'], ['FUNCTION', 'FLUSH'], ['SCRIPT', 'FLUSH']]).catch(() => {});
    caller.close();
  }
}

/** A client that sends to any node. */
export class NodeCaller implements Caller {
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
    return this.#client.send(requests, TIMEOUT_MS);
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

type Disturbance = (cluster: Cluster, source: Source, newId: () => string) => Promise<void>;

async function followerOf(cluster: Cluster, source: Source): Promise<NodeProcess> {
  return source.pick(await cluster.followers());
}

/** Makes every node write a snapshot. */
async function save(cluster: Cluster): Promise<void> {
  for (const node of cluster.nodes)
    await retryTransient(async () => {
      const reply = await call<string>(node, 'SAVE');
      if (reply.startsWith('-')) throw new Error(reply.slice(1));
    });
}

const DISTURBANCES: readonly (readonly [string, Disturbance])[] = [
  ['nothing', async () => {}],
  ['snapshots', save],
  [
    'follower restarted',
    async (cluster, source) => cluster.restart(await followerOf(cluster, source), 'SIGTERM'),
  ],
  ['follower killed', async (cluster, source) => cluster.restart(await followerOf(cluster, source))],
  ['leader restarted', async (cluster) => cluster.restart(await cluster.leader(), 'SIGTERM')],
  ['leader killed', async (cluster) => cluster.restart(await cluster.leader(), 'SIGKILL')],
  ['leadership transferred', async (cluster) => change(cluster, 'POST /v1/cluster/transfer')],
  [
    'node replaced',
    async (cluster, source, newId) => {
      const [old, via] = [await followerOf(cluster, source), await cluster.leader()];
      const ids = cluster.nodes.map(({ id }) => id).filter((id) => id !== old.id);
      const node = await cluster.join(newId(), via, ['--replace', old.id]);
      await voters(cluster, [...ids, node.id]);
      await cluster.discard(old);
    },
  ],
  [
    'node removed, another one added',
    async (cluster, source, newId) => {
      const old = await followerOf(cluster, source);
      const ids = cluster.nodes.map(({ id }) => id).filter((id) => id !== old.id);
      await change(cluster, `DELETE /v1/cluster/members/${old.id}`);
      await voters(cluster, ids);
      await cluster.discard(old);
      const node = await cluster.join(newId(), await cluster.leader());
      await voters(cluster, [...ids, node.id]);
    },
  ],
];
