/** Two shards of three nodes, and client processes, with the means to disturb each of them. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Links } from '../cluster/links.ts';
import { Cluster, type NodeProcess } from '../integration/cluster.ts';
import { Sharded } from '../integration/sharded.ts';
import { Program } from '../support/processes.ts';
import type { ClientPlan } from './client.ts';
import type { LockEvent } from './history.ts';
import { machineTime } from './machine.ts';
import type { LockSpec } from './protocol.ts';

export const LOCKS: readonly LockSpec[] = [
  { name: '{a}mutex', limit: 1 },
  { name: '{b}mutex', limit: 1 },
  { name: '{c}semaphore', limit: 3 },
];

const WRONG_CLOCK = pathToFileURL(join(import.meta.dirname, '../system/wrong-clock.ts')).href;

export interface Shard {
  readonly cluster: Cluster;
  /** The traffic between its nodes. */
  readonly links: Links;
}

export interface ClientProcess {
  readonly plan: ClientPlan;
  readonly program: Program;
  /** Its HTTP traffic. RESP clients connect directly. */
  readonly links: Links;
}

export class Stage {
  readonly shards: readonly [Shard, Shard] = [newShard(), newShard()];
  readonly sharded: Sharded = new Sharded(...this.shards.map(({ cluster }) => cluster));
  /** The clients that have not been killed. */
  readonly clients: ClientProcess[] = [];
  /** The part of the history that this process records. */
  readonly events: LockEvent[] = [];
  /** How far the nodes' clocks are ahead of real time between clock jumps, in ms. */
  nodeClockMs = 0;
  readonly #historyFiles: string[] = [];

  /** Holds the clients' histories, and the first shard's directories and logs. */
  get root(): string {
    return this.shards[0].cluster.root;
  }

  async start(): Promise<void> {
    for (const { cluster, links } of this.shards) {
      const nodes = await cluster.addPeers(3, (node) => links.proxy(node));
      for (const node of nodes) node.nodeArgs = withWrongClock(clockOf(node));
      // RESP clients meet both redirects and proxies.
      for (const node of nodes.slice(0, 1)) node.entry = [...node.entry, '--proxy'];
      await cluster.launchAll();
    }
    await this.sharded.addAll();
    this.sharded.pollDelayMs = 200;
    await this.sharded.rebalance();
  }

  async startClient(kind: ClientPlan['kind']): Promise<void> {
    const name = `${kind}${this.#historyFiles.length + 1}`;
    const historyFile = join(this.root, `${name}.jsonl`);
    this.#historyFiles.push(historyFile);
    writeFileSync(historyFile, '');
    const links = new Links();
    const { nodes } = this.sharded;
    const urls = await Promise.all(nodes.map((node) => links.proxy({ ...node, id: name })));
    const plan = { name, kind, urls, ports: nodes.map(({ port }) => port), locks: LOCKS, historyFile };
    const args = [...withWrongClock(`${historyFile}.clock`), join(import.meta.dirname, 'client.ts')];
    this.clients.push({
      plan,
      links,
      program: new Program(process.execPath, [...args, JSON.stringify(plan)]),
    });
  }

  async killClient(client: ClientProcess): Promise<void> {
    this.clients.splice(this.clients.indexOf(client), 1);
    // It may have been starved, without a chance to record that.
    const at = machineTime() - 100;
    this.events.push({ type: 'paused', at, until: Infinity, client: client.plan.name });
    await client.program.stop();
    await client.links.close();
  }

  /** Sets a wall clock this many ms ahead of real time. */
  setClock(of: NodeProcess | ClientProcess, ms: number): void {
    const file = 'plan' in of ? `${of.plan.historyFile}.clock` : clockOf(of);
    writeFileSync(`${file}.new`, `${ms}`);
    renameSync(`${file}.new`, file);
  }

  history(): LockEvent[] {
    const lines = this.#historyFiles.flatMap((file) => readFileSync(file, 'utf8').split('\n').slice(0, -1));
    return [...this.events, ...lines.map((line) => JSON.parse(line) as LockEvent)];
  }

  /** Kills all processes, and keeps their files. */
  async kill(): Promise<void> {
    await Promise.all([...this.clients].map((client) => this.killClient(client)));
    for (const { cluster, links } of this.shards) {
      await cluster.killAll();
      await links.close();
    }
  }
}

function newShard(): Shard {
  return { cluster: new Cluster(), links: new Links() };
}

function clockOf(node: NodeProcess): string {
  return `${node.logFile}.clock`;
}

function withWrongClock(file: string): string[] {
  writeFileSync(file, '0');
  return ['--import', `${WRONG_CLOCK}?${encodeURIComponent(file)}`];
}
