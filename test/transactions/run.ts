/** Runs the workload on three shards of real processes, while nodes are killed and slots migrate. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlOf } from '../integration/cluster.ts';
import { Sharded } from '../integration/sharded.ts';
import { Random } from '../sim/random.ts';
import { tryKvorum } from '../support/processes.ts';
import { forMinutes, SoakError } from '../support/soak.ts';
import { until } from '../support/wait.ts';
import type { Environment } from './environment.ts';
import { Proxies } from './proxies.ts';
import { readRestored } from './restore.ts';
import { type Task, TASKS, Workload } from './workload.ts';

const SHARDS = 3;
const ACCOUNTS = 12;
const MAIN_TASKS: readonly Task[] = ['transfer', 'audit', 'transact', 'read'];
const WEIGHTED_TASKS = [...TASKS, ...MAIN_TASKS, ...MAIN_TASKS, ...MAIN_TASKS];
const SLOTS = 16_384;
const MIGRATED_SLOTS = 2048;
const KILL_EVERY_MS = { min: 1000, max: 6000 } as const;
const LEADER_SHARE = 0.6;
/** A run fails if this many attempts of one backup do. */
const BACKUP_ATTEMPTS_MAX = 10;
/** The load continues beyond its time until each of these has happened, and all backups are taken. */
const REQUIRED = ['leader killed', 'migration done'];
const BACKUP_DELAY_MS_MIN = 1000;
const REPORT_EVERY_MS = 60_000;
/** One in this many backups is restored into three shards, and the others into one. */
const SHARDED_RESTORE_EVERY = 5;
/** A run in which fewer of the transactions commit has not tested enough. */
const COMMITTED_SHARE_MIN = 0.5;

export interface Options {
  readonly minutes: number;
  readonly backups: number;
  /** The number of nodes in each shard. */
  readonly size: number;
  readonly clients: number;
  readonly seed: number;
  readonly say: (line: string) => void;
}

/**
 * Resolves to how often each situation has occurred. Rejects with the first violation; the directories and
 * logs of the nodes are then kept.
 */
export async function runTransactions(options: Options): Promise<ReadonlyMap<string, number>> {
  options.say(`seed ${options.seed}`);
  const sharded = await Sharded.start(SHARDS, options.size, ['--proxy', '--snapshot-entries', '5000']);
  const run = new Run(sharded, options);
  try {
    await run.play();
  } catch (error) {
    const clusters = [...sharded.shards.values()];
    await Promise.all(clusters.map((cluster) => cluster.killAll()));
    const roots = clusters.map(({ root }) => root).join(', ');
    throw new SoakError(`${(error as Error).stack}\n${run.summary()}\nthe nodes' files are in ${roots}`);
  } finally {
    run.close();
  }
  await sharded.stop();
  return run.counts;
}

class Run {
  readonly counts = new Map<string, number>();
  readonly #sharded: Sharded;
  readonly #options: Options;
  readonly #random: Random;
  readonly #proxies: Proxies;
  readonly #workload: Workload;
  readonly #backups: string[] = [];
  #isInTime = (): boolean => true;
  #isClosed = false;

  constructor(sharded: Sharded, options: Options) {
    this.#sharded = sharded;
    this.#options = options;
    this.#random = new Random(options.seed);
    this.#proxies = new Proxies(sharded.nodes, this.#random);
    const environment: Environment = {
      random: this.#random,
      prefixes: [''],
      now: () => performance.now(),
      sleep: (ms) => sleep(ms, undefined, { ref: !this.#isClosed }),
      connect: () => this.#proxies,
      count: (situation) => this.#count(situation),
      fail(evidence) {
        throw new Error(evidence);
      },
    };
    this.#workload = new Workload(environment, ACCOUNTS);
  }

  async play(): Promise<void> {
    const { minutes, clients, say } = this.#options;
    const workload = this.#workload;
    this.#sharded.pollDelayMs = 200;
    await this.#sharded.rebalance();
    await workload.open();
    this.#isInTime = forMinutes(minutes);
    await Promise.all([
      ...Array.from({ length: clients }, () => workload.run(WEIGHTED_TASKS, () => this.#pause(1, 20))),
      this.#killNodes(),
      this.#migrateSlots(),
      this.#takeBackups(),
      this.#report(),
    ]);
    await workload.finish();
    this.#checkNoExit();
    const [committed, ...others] = ['committed', 'rejected', 'unknown'].map(
      (outcome) => this.counts.get(`transaction on lists: ${outcome}`) ?? 0,
    ) as [number, number, number];
    if (committed <= COMMITTED_SHARE_MIN * (committed + others[0] + others[1]))
      throw new Error('too few transactions have committed');
    say(`no anomaly in ${workload.appends.transactions} requests on lists`);
    await this.#restoreBackups();
    say(this.summary());
  }

  close(): void {
    this.#isClosed = true;
    this.#proxies.close();
  }

  summary(): string {
    const situations = [...this.counts.keys()].sort();
    return situations.map((each) => `${String(this.counts.get(each)).padStart(8)} ${each}`).join('\n');
  }

  /** Sleeps for a random time, or until the load ends. Resolves to whether it continues. */
  async #pause(msMin: number, msMax: number = msMin): Promise<boolean> {
    const end = performance.now() + this.#random.between(msMin, msMax);
    const isComplete = (): boolean =>
      this.#backups.length === this.#options.backups && REQUIRED.every((each) => this.counts.has(each));
    const continues = (): boolean => (this.#isInTime() || !isComplete()) && !this.#isClosed;
    while (continues() && performance.now() < end)
      await sleep(Math.min(500, Math.max(1, end - performance.now())));
    return continues();
  }

  /** Every node is a proxy, so each kill also hits the transactions that the node manages. */
  async #killNodes(): Promise<void> {
    while (await this.#pause(KILL_EVERY_MS.min, KILL_EVERY_MS.max)) {
      this.#checkNoExit();
      const clusters = this.#random.shuffled([...this.#sharded.shards.values()]);
      const kills = clusters.slice(0, this.#random.pick([1, 1, 1, 2])).map(async (cluster) => {
        const leader = await cluster.leader();
        const node = this.#random.chance(LEADER_SHARE) ? leader : this.#random.pick(cluster.nodes);
        await cluster.kill(node);
        this.#count(node === leader ? 'leader killed' : 'follower killed');
        await this.#pause(100, 3000);
        if (!this.#isClosed) await cluster.launch(node);
      });
      await Promise.all(kills);
    }
  }

  async #migrateSlots(): Promise<void> {
    const sharded = this.#sharded;
    const counted = new Set((await sharded.status()).moves.map(({ id }) => id));
    while (await this.#pause(200, 2000)) {
      const first = this.#random.below(SLOTS - MIGRATED_SLOTS);
      const to = this.#random.pick([...sharded.shards.keys()]);
      // The request fails if it meets a kill. Its migrations must finish anyway.
      await sharded
        .ask('POST', '/move', { slots: `${first}-${first + MIGRATED_SLOTS}`, to })
        .catch(() => this.#count('migration request failed'));
      await until('the migrations to end', async () => {
        await sleep(sharded.pollDelayMs);
        const status = await sharded.status().catch(() => null);
        for (const { id, endedAt, phase } of status?.moves ?? []) {
          if (endedAt === 0 || counted.has(id)) continue;
          counted.add(id);
          this.#count(`migration ${phase}`);
        }
        return this.#isClosed || status?.moves.every(({ endedAt }) => endedAt > 0) === true;
      });
    }
  }

  /** A backup that meets a kill may fail, and is then retried. */
  async #takeBackups(): Promise<void> {
    const { backups, minutes, say } = this.#options;
    const began = performance.now();
    for (let [attempt, failures] = [1, 0]; this.#backups.length < backups; attempt++) {
      const due = began + (minutes * 60_000 * (this.#backups.length + 0.5)) / (backups + 1);
      if (!(await this.#pause(Math.max(BACKUP_DELAY_MS_MIN, due - performance.now())))) return;
      const path = join(this.#sharded.shards.get('main')!.root, `backup-${attempt}`);
      const node = this.#random.pick(this.#sharded.nodes.filter(({ process }) => process !== null));
      const { code, output } = await tryKvorum('backup', path, '--url', urlOf(node));
      this.#count(code === 0 ? 'backup taken' : 'backup failed');
      if (code === 0) this.#backups.push(path);
      else say(`a backup failed: ${output.trim()}`);
      failures = code === 0 ? 0 : failures + 1;
      if (failures === BACKUP_ATTEMPTS_MAX) throw new Error(`${failures} backups in a row have failed`);
    }
  }

  async #restoreBackups(): Promise<void> {
    const { bank } = this.#workload;
    for (const [at, path] of this.#backups.entries()) {
      const names = at % SHARDED_RESTORE_EVERY === 1 ? [...this.#sharded.shards.keys()] : null;
      const discrepancy = bank.discrepancyIn(await readRestored(path, names, bank.inventory));
      if (discrepancy !== null) throw new Error(`${path}: ${discrepancy}`);
      this.#count(`backup restored into ${names === null ? 'one shard' : 'three shards'}`);
    }
  }

  async #report(): Promise<void> {
    for (let minute = 1; await this.#pause(REPORT_EVERY_MS); minute++)
      this.#options.say(`minute ${minute}: ${this.#workload.appends.transactions} requests on lists`);
  }

  #checkNoExit(): void {
    for (const cluster of this.#sharded.shards.values()) cluster.checkNoExit();
  }

  #count(situation: string): void {
    this.counts.set(situation, (this.counts.get(situation) ?? 0) + 1);
  }
}
