/**
 * The cluster that operators install: nodes that run from the folders of `kvorum init`, with TLS, a password,
 * a cluster secret and backups. Only addresses and paths are replaced, so that all nodes fit on 127.0.0.1.
 *
 * Each node has `credentials`, which `request`, `urlOf` and `RespClient` use. This file does not import
 * Vitest, so soaks and benchmarks can use it too.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SecureContextOptions } from 'node:tls';
import { MAIN } from '../build.ts';
import { run } from '../processes.ts';
import { until } from '../wait.ts';
import { Cluster, isReady, type NodeProcess, urlOf } from './cluster.ts';
import type { Credentials } from './credentials.ts';
import { GatewayProcess } from './gateway.ts';
import { type Haproxy, startHaproxy } from './haproxy.ts';

/** Makes the followers redirect clients, as cluster clients expect. */
export const REDIRECTING: readonly string[] = ['--cluster-enabled', 'yes'];

export class InstalledCluster extends Cluster {
  readonly #main: string;
  readonly #firstShard: InstalledCluster | undefined;

  /**
   * `args` override the generated settings. `main` is the entry script that writes the files and runs them.
   * A second shard gets its folders, and so its CA and secrets, from the output for `firstShard`.
   */
  constructor(args?: readonly string[], main: string = MAIN, firstShard?: InstalledCluster) {
    super(args);
    this.#main = main;
    this.#firstShard = firstShard;
  }

  /** Returns a path in the output of `kvorum init`. `folder` is a node's id or `operator`. */
  file(folder: string, name: string): string {
    return join((this.#firstShard ?? this).root, 'cluster', folder, name);
  }

  get credentials(): Credentials {
    return {
      ca: this.#read('operator', 'ca.crt'),
      caFile: this.file('operator', 'ca.crt'),
      password: this.#read('operator', 'password').trim(),
      secret: this.#read('operator', 'cluster-secret').trim(),
    };
  }

  certificateOf({ id }: NodeProcess): SecureContextOptions {
    return {
      ca: this.#read(id, 'ca.crt'),
      cert: this.#read(id, 'node.crt'),
      key: this.#read(id, 'node.key'),
    };
  }

  backupsOf({ directory }: NodeProcess): string {
    return `${directory}.backups`;
  }

  /** Starts HAProxy with the generated file. */
  startHaproxy(): Promise<Haproxy> {
    const root = this.file('operator', '');
    return startHaproxy({ nodes: this.nodes, root }, this.#read('operator', 'haproxy.cfg'));
  }

  /** Starts a gateway with the generated CA. */
  startGateway(...args: readonly string[]): Promise<GatewayProcess> {
    return GatewayProcess.start(this.nodes, ['--tls-ca', this.file('operator', 'ca.crt'), ...args]);
  }

  /** Also waits until every node is ready, as the load balancer does. */
  override async bootstrap(size: number = 3, main: string = this.#main): Promise<this> {
    await super.bootstrap(size, main);
    for (const node of this.nodes) await until(`${node.id} to be ready`, () => isReady(node));
    return this;
  }

  override async addPeers(
    ...[size, reach, first = 1]: Parameters<Cluster['addPeers']>
  ): Promise<NodeProcess[]> {
    const names = Array.from({ length: size }, (_, at) => `n${first + at}`);
    await this.#init(...(this.#firstShard === undefined ? names : ['--add', ...names]));
    for (const node of await super.addPeers(size, reach, first)) mark(node.directory, 'new-cluster');
    return this.nodes;
  }

  /** `id` must be the name that `kvorum init` gives the next node. */
  override async add(id: string, entry?: readonly string[]): Promise<NodeProcess> {
    if (!existsSync(this.file(id, ''))) await this.#addFolder(id);
    const node = await super.add(id, entry);
    node.main = this.#main;
    node.credentials = this.credentials;
    mark(this.backupsOf(node), 'kvorum-backups');
    return node;
  }

  protected override argumentsOf(node: NodeProcess): string[] {
    const { id, port, httpPort, directory, env } = node;
    // The peers are in the node's `entry`, because a node that joins must have none.
    writeFileSync(this.file(id, 'node.conf'), this.#read(id, 'node.conf').replace(/^peers .*\n/m, ''));
    const settings = {
      host: '127.0.0.1',
      port,
      'http-port': httpPort,
      announce: `127.0.0.1:${port}`,
      'http-url': env['KVORUM_HTTP_URL'] ?? urlOf(node),
      'data-dir': directory,
      'backup-to': this.backupsOf(node),
    };
    const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, `${value}`]);
    return [this.file(id, 'kvorum.conf'), ...flags];
  }

  /** First deletes the entries of discarded nodes, because `kvorum init` limits the number of nodes. */
  async #addFolder(id: string): Promise<void> {
    const plan = JSON.parse(this.#read('operator', 'cluster.json')) as { nodes: { name: string }[] };
    plan.nodes = plan.nodes.filter(({ name }) => this.nodes.some((node) => node.id === name));
    writeFileSync(this.file('operator', 'cluster.json'), JSON.stringify(plan));
    await this.#init('--add', id);
  }

  #init(...args: readonly string[]): Promise<string> {
    return run(process.execPath, [this.#main, 'init', '--dir', this.file('', ''), ...args]);
  }

  #read(folder: string, name: string): string {
    return readFileSync(this.file(folder, name), 'utf8');
  }
}

/** Creates a directory with a marker file, as `install.sh` does. */
function mark(directory: string, marker: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  writeFileSync(join(directory, marker), '');
}
