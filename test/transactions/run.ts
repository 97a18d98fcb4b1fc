/** Runs the workload on three shards of real processes, and takes and restores backups. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlOf } from '../integration/cluster.ts';
import { Random } from '../sim/random.ts';
import type { Soak, SoakWorkload } from '../soak/run.ts';
import { tryKvorum } from '../support/processes.ts';
import type { Environment } from './environment.ts';
import { Proxies } from './proxies.ts';
import { readRestored } from './restore.ts';
import { type Task, TASKS, Workload } from './workload.ts';

const ACCOUNTS = 12;
const MAIN_TASKS: readonly Task[] = ['transfer', 'audit', 'transact', 'read'];
const WEIGHTED_TASKS = [...TASKS, ...MAIN_TASKS, ...MAIN_TASKS, ...MAIN_TASKS];
/** A run fails if this many attempts of one backup do. */
const BACKUP_ATTEMPTS_MAX = 10;
const BACKUP_DELAY_MS_MIN = 1000;
/** One in this many backups is restored into three shards, and the others into one. */
const SHARDED_RESTORE_EVERY = 5;
/** A run in which fewer of the transactions commit has not tested enough. */
const COMMITTED_SHARE_MIN = 0.5;

export function transactions({ backups, clients }: { backups: number; clients: number }): SoakWorkload {
  return {
    defaults: { faults: 'crash,migration', victims: 'one', faultMs: 3000 },
    // Every node is a proxy, so each fault also hits the transactions that the node manages.
    nodes: { clusters: 3, args: ['--proxy', '--snapshot-entries', '5000'] },
    run: (soak) => run(soak, backups, clients),
  };
}

async function run(soak: Soak, backups: number, clients: number): Promise<number> {
  const random = new Random(soak.options.seed);
  const proxies = new Proxies(soak.machines.all, random);
  const environment: Environment = {
    random,
    prefixes: [''],
    now: () => performance.now(),
    sleep,
    connect: () => proxies,
    count: (situation) => soak.count(situation),
    fail(evidence) {
      throw new Error(evidence);
    },
  };
  const workload = new Workload(environment, ACCOUNTS);
  const ended = (outcome: string): number => soak.counts.get(`transaction on lists: ${outcome}`) ?? 0;
  const paths: string[] = [];
  try {
    await soak.injector.rebalance();
    await workload.open();
    const proceed = () => sleep(random.between(1, 20)).then(() => soak.isRunning);
    const running = Array.from({ length: clients }, () => workload.run(WEIGHTED_TASKS, proceed));
    await soak.underFaults(() => ended('committed'), takeBackups(soak, random, backups, paths), ...running);
    await workload.finish();
  } finally {
    proxies.close();
  }
  if (ended('committed') <= COMMITTED_SHARE_MIN * (ended('committed') + ended('rejected') + ended('unknown')))
    throw new Error('too few transactions have committed');
  for (const [at, path] of paths.entries()) {
    const names = at % SHARDED_RESTORE_EVERY === 1 ? [...soak.machines.sharded.shards.keys()] : null;
    const discrepancy = workload.bank.discrepancyIn(await readRestored(path, names, workload.bank.inventory));
    if (discrepancy !== null) throw new Error(`${path}: ${discrepancy}`);
    soak.count(`backup restored into ${names === null ? 'one shard' : 'three shards'}`);
  }
  return ended('committed') + (soak.counts.get('total verified') ?? 0);
}

/** Adds the backups to `paths`. A backup that meets a fault may fail, and is then retried. */
async function takeBackups(soak: Soak, random: Random, backups: number, paths: string[]): Promise<void> {
  const { machines, options } = soak;
  const began = performance.now();
  soak.isComplete = () => paths.length === backups;
  for (let [attempt, failures] = [1, 0]; paths.length < backups; attempt++) {
    const due = began + (options.minutes * 60_000 * (paths.length + 0.5)) / (backups + 1);
    if (!(await soak.pause(Math.max(BACKUP_DELAY_MS_MIN, due - performance.now())))) return;
    const path = join(machines.clusters[0]!.root, `backup-${attempt}`);
    const { code, output } = await tryKvorum('backup', path, '--url', urlOf(random.pick(machines.up)));
    soak.count(code === 0 ? 'backup taken' : 'backup failed');
    if (code === 0) paths.push(path);
    else options.say(`a backup failed: ${output.trim()}`);
    failures = code === 0 ? 0 : failures + 1;
    if (failures === BACKUP_ATTEMPTS_MAX) throw new Error(`${failures} backups in a row failed: ${output}`);
  }
}
