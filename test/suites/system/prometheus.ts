/** A real Prometheus with the files of deploy/prometheus. Only the targets and the durations are replaced. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from '../../support/nodes/cluster.ts';
import { hasExited, Program } from '../../support/processes.ts';
import { until } from '../../support/wait.ts';

type Labels = Readonly<Record<string, string>>;

export interface Series {
  readonly metric: Labels;
  readonly value: readonly [time: number, value: string];
}

export interface Alert {
  readonly labels: Labels;
  readonly annotations: Labels;
  readonly state: 'pending' | 'firing';
}

export class Prometheus {
  readonly #folder = mkdtempSync(join(tmpdir(), 'kvorum-prometheus-'));
  readonly #program: Program;

  /** The keys of `clusters` are the values of the `cluster` label. */
  constructor(clusters: Readonly<Record<string, Cluster>>) {
    const groups = Object.entries(clusters).map(([cluster, { nodes }]) => ({
      targets: nodes.map(({ httpPort }) => `127.0.0.1:${httpPort}`),
      labels: { cluster },
    }));
    this.#copy('prometheus.yml', (text) =>
      text.replaceAll('15s', '1s').replace(/static_configs:.*/s, `static_configs: ${JSON.stringify(groups)}`),
    );
    this.#copy('alerts.yml', (text) =>
      text.replaceAll(/for: \w+/g, 'for: 2s').replaceAll(/\[[15]m\]/g, '[5s]'),
    );
    const flags = [
      '--config.file=prometheus.yml',
      '--storage.tsdb.path=data',
      '--web.listen-address=127.0.0.1:0',
    ];
    this.#program = new Program('prometheus', flags, { cwd: this.#folder });
  }

  #copy(name: string, change: (text: string) => string): void {
    writeFileSync(join(this.#folder, name), change(readFileSync(join('deploy/prometheus', name), 'utf8')));
  }

  get #address(): string | undefined {
    return /"Listening on".* address=(\S+)/.exec(this.#program.err)?.[1];
  }

  async #get<T>(path: string): Promise<T> {
    await until('Prometheus to start', () => {
      if (hasExited(this.#program.child)) throw new Error(`Prometheus has exited:\n${this.#program.err}`);
      return this.#address !== undefined && this.#program.err.includes('Server is ready');
    });
    const response = await fetch(`http://${this.#address}/api/v1/${path}`);
    if (!response.ok) throw new Error(`${decodeURIComponent(path)}: ${await response.text()}`);
    return ((await response.json()) as { data: T }).data;
  }

  async query(expression: string): Promise<Series[]> {
    return (await this.#get<{ result: Series[] }>(`query?query=${encodeURIComponent(expression)}`)).result;
  }

  /** Waits until the expression has a result. */
  waitForResult(expression: string): Promise<void> {
    return until(expression, async () => (await this.query(expression)).length > 0);
  }

  /** Returns the pending and firing alerts that have these labels. */
  async alerts(wanted: Labels): Promise<Alert[]> {
    const { alerts } = await this.#get<{ alerts: Alert[] }>('alerts');
    return alerts.filter(({ labels }) =>
      Object.entries(wanted).every(([name, value]) => labels[name] === value),
    );
  }

  async stop(): Promise<void> {
    await this.#program.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
