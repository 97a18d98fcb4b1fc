/** Runs nodes as local processes, connected through the fault-injecting proxies of `links.ts`. */
import { mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { cp, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Cluster, type NodeProcess, request, urlOf } from '../nodes/cluster.ts';
import { environmentOf } from '../nodes/credentials.ts';
import { InstalledCluster } from '../nodes/installed.ts';
import { Sharded } from '../nodes/sharded.ts';
import { MAIN } from '../build.ts';
import { run } from '../processes.ts';
import { send } from '../resp-client.ts';
import { retryTransient, waitFor } from '../wait.ts';
import { mountDisk, unmountDisk } from './disks.ts';
import { Links } from './links.ts';
import type { Direction, MachineOptions, Machines, Settings } from './machines.ts';

/** Modules that make a process controllable through a path. For a node that is `<directory>.<name>`. */
const PRELOADS = { clock: './wrong-clock.ts', disk: './slow-disk.ts', trap: '../../soak/shards/trap.ts' };

export interface ProcessOptions extends MachineOptions {
  /** Additional flags of all nodes. */
  readonly args?: readonly string[];
  /** Runs the nodes from the files of `kvorum init`. */
  readonly installed?: boolean;
  readonly login?: Sharded['login'];
  /** Omits the proxies, which saves CPU time but rules out network faults. */
  readonly direct?: boolean;
  readonly preloads?: readonly (keyof typeof PRELOADS)[];
}

/** Returns an argument for Node.js. */
export function preload(name: keyof typeof PRELOADS, path: string): string {
  return `--import=${new URL(`${PRELOADS[name]}?${encodeURIComponent(path)}`, import.meta.url).href}`;
}

/** Sets the wall clock that `path` controls this many ms ahead of real time. */
export function setClock(path: string, ms: number): void {
  writeFileSync(`${path}.new`, `${ms}`);
  renameSync(`${path}.new`, path);
}

export class Processes implements Machines {
  readonly clusters: readonly Cluster[];
  readonly sharded: Sharded;
  readonly #links = new Links();
  readonly #options: ProcessOptions;
  readonly #main: string;
  readonly #mounted = new Set<string>();
  #added = 0;
  /** How far the clocks without a skew are ahead of real time, in ms. */
  #clockMs = 0;
  #isHalted = false;

  private constructor(options: ProcessOptions) {
    this.#options = options;
    this.#main = options.dist === undefined ? MAIN : join(options.dist, 'cli/main.js');
    const clusters: Cluster[] = [];
    let first: InstalledCluster | undefined;
    while (clusters.length < (options.clusters ?? 1)) {
      const installed = options.installed ? new InstalledCluster(options.args, this.#main, first) : undefined;
      first ??= installed;
      clusters.push(installed ?? new Cluster(options.args));
    }
    this.clusters = clusters;
    this.sharded = new Sharded(...this.clusters);
    this.sharded.login = options.login ?? [];
  }

  static async create(options: ProcessOptions): Promise<Processes> {
    const machines = new Processes(options);
    const prepare = (node: NodeProcess) => machines.#prepare(node, options.settings?.(node.id));
    for (const cluster of machines.clusters)
      await cluster.addPeers(options.size, prepare, machines.#added + 1);
    return machines;
  }

  /** Starts all nodes, and makes shards of the clusters. `main` owns all slots. */
  async bootstrap(): Promise<void> {
    await Promise.all(this.clusters.map((cluster) => cluster.launchAll().then(() => cluster.leader())));
    if (this.clusters.length > 1) await this.sharded.addAll();
  }

  get all(): readonly NodeProcess[] {
    return this.sharded.nodes;
  }

  get up(): NodeProcess[] {
    return this.clusters.flatMap(({ running }) => running);
  }

  async join(via: NodeProcess, settings?: Settings): Promise<NodeProcess> {
    const node = await this.#clusterOf(via).add(`n${this.#added + 1}`);
    // An installed node would take its name from its host, which all nodes share here.
    await this.#prepare(node, { KVORUM_ID: node.id, KVORUM_JOIN: via.env['KVORUM_HTTP_URL']!, ...settings });
    return node;
  }

  /** Resolves to the URL at which the other nodes reach this one. */
  async #prepare(node: NodeProcess, settings?: Settings): Promise<string> {
    const { direct, ownDisks, preloads = [] } = this.#options;
    this.#added += 1;
    if (ownDisks === true) {
      mkdirSync(node.directory);
      await mountDisk(node.directory, process.getuid?.() ?? 0);
      this.#mounted.add(node.directory);
    }
    const cluster = this.#clusterOf(node);
    const certificate = cluster instanceof InstalledCluster ? cluster.certificateOf(node) : undefined;
    const url = direct === true ? urlOf(node) : await this.#links.proxy(node, certificate);
    node.main = this.#main;
    node.env = { KVORUM_HTTP_URL: url, ...settings };
    node.nodeArgs = preloads.map((name) => preload(name, `${node.directory}.${name}`));
    this.skewClock(node, 0);
    return url;
  }

  async discard(node: NodeProcess): Promise<void> {
    await this.kill(node);
    await this.#unmount(node.directory);
    await this.#clusterOf(node).discard(node);
  }

  start(node: NodeProcess): Promise<void> {
    return this.#clusterOf(node).launch(node);
  }

  /** Starts a node that may be unable to reach its cluster. Resolves when it is listening. */
  async spawn(node: NodeProcess): Promise<void> {
    this.#clusterOf(node).spawn(node);
    await waitFor(`${node.id} to listen`, () => request(node, 'GET /health').catch(() => null));
  }

  async kill(node: NodeProcess): Promise<void> {
    await this.stop(node, 'SIGKILL');
  }

  async stop(node: NodeProcess, signal: NodeJS.Signals = 'SIGTERM'): Promise<number> {
    // Also clear the machine's network faults, just as stopping a container removes its firewall rules.
    this.#links.heal(node.id);
    return (await this.#clusterOf(node).kill(node, signal)) ?? -1;
  }

  async pause(node: NodeProcess): Promise<void> {
    node.process?.kill('SIGSTOP');
  }

  async resume(node: NodeProcess): Promise<void> {
    node.process?.kill('SIGCONT');
  }

  async disconnect({ id }: NodeProcess): Promise<void> {
    this.#links.sever(id);
  }

  reconnect(node: NodeProcess): Promise<void> {
    return this.heal(node);
  }

  async isolate({ id }: NodeProcess, direction: Direction): Promise<void> {
    this.#links.hold(id, direction);
  }

  async cut(node: NodeProcess, others: readonly NodeProcess[]): Promise<void> {
    for (const other of others) {
      // Requests between shards do not identify their sender, so they are blocked as anonymous requests.
      const isPeer = this.#clusterOf(node) === this.#clusterOf(other);
      this.#links.cut(node.id, isPeer ? other.id : null);
      this.#links.cut(other.id, isPeer ? node.id : null);
    }
  }

  async heal({ id }: NodeProcess): Promise<void> {
    this.#links.heal(id);
  }

  skewClock({ directory }: NodeProcess, ms: number): void {
    setClock(`${directory}.clock`, this.#clockMs + ms);
  }

  /** The time of the clocks without a skew, in ms since 1970. */
  now(): number {
    return Date.now() + this.#clockMs;
  }

  /** Removes all skews, and moves all clocks forward by `ms`. */
  alignClocks(ms: number): void {
    this.#clockMs += ms;
    for (const node of this.all) this.skewClock(node, 0);
  }

  diskOf({ directory }: NodeProcess): string {
    return directory;
  }

  setDisk({ directory }: NodeProcess, state: 'healthy' | 'slow' | 'hung'): void {
    const set = (path: string, exists: boolean) =>
      exists ? writeFileSync(path, '') : rmSync(path, { force: true });
    set(`${directory}.disk`, state !== 'healthy');
    set(`${directory}.disk.hung`, state === 'hung');
  }

  /** Makes every running node write a snapshot. */
  async save(): Promise<void> {
    for (const node of this.up)
      await retryTransient(async () => {
        const reply = (await send(node, ...this.sharded.login, ['SAVE'])).at(-1) as string;
        if (reply.startsWith('-')) throw new Error(reply.slice(1));
      });
  }

  checkNoExit(): void {
    for (const cluster of this.clusters) cluster.checkNoExit();
  }

  kvorum(node: NodeProcess, ...args: readonly string[]): Promise<string> {
    return run(process.execPath, [node.main, ...args, '--url', urlOf(node)], { env: environmentOf(node) });
  }

  log(node: NodeProcess): Promise<string> {
    return readFile(node.logFile, 'utf8');
  }

  /** Kills all nodes for good. Resolves to the directories that keep their files. */
  async halt(keepsDisks: boolean = true): Promise<string[]> {
    this.#isHalted = true;
    await Promise.all(this.clusters.map((cluster) => cluster.killAll()));
    for (const disk of this.#mounted) {
      const filter = (path: string) => !statSync(path).isSocket();
      if (keepsDisks) await cp(disk, `${disk}.copy`, { recursive: true, filter }).catch(console.error);
      await this.#unmount(disk);
    }
    await this.#links.close();
    return this.clusters.map(({ root }) => root);
  }

  async dispose(): Promise<void> {
    await this.halt(false);
    await Promise.all(this.clusters.map((cluster) => cluster.destroy()));
  }

  async #unmount(disk: string): Promise<void> {
    if (this.#mounted.delete(disk)) await unmountDisk(disk);
  }

  #clusterOf(node: NodeProcess): Cluster {
    if (this.#isHalted) throw new Error('the machines have been halted');
    return this.clusters.find(({ nodes }) => nodes.includes(node))!;
  }
}
