/** Runs the workload on three shards of real processes, and takes and restores backups. */
import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlOf } from '../../support/nodes/cluster.ts';
import { Random } from '../../sim/random.ts';
import type { Soak, SoakWorkload } from '../run.ts';
import { tryKvorum } from '../../support/processes.ts';
import type { Environment } from './environment.ts';
import { Proxies } from './proxies.ts';
import { readRestored } from './restore.ts';
import { READ_COUNTERS, scheduleArgs, ScheduledBackups } from './scheduled-backups.ts';
import { type Task, TASKS, Workload } from './workload.ts';

const ACCOUNTS = 12;
const MAIN_TASKS: readonly Task[] = ['transfer', 'audit', 'transact', 'read'];
const WEIGHTED_TASKS = [...TASKS, ...MAIN_TASKS, ...MAIN_TASKS, ...MAIN_TASKS];
/** A run fails if this many attempts of one backup do. */
const BACKUP_ATTEMPTS_MAX = 10;
const BACKUP_DELAY_MS_MIN = 1000;
/** Lets migrations proceed between two clock jumps. */
const COPY_DELAY_MS_MIN = 5000;
/** One in this many backups is restored into three shards, and the others into one. */
const SHARDED_RESTORE_EVERY = 5;
/** With clock faults, a shard's clocks jump before all but one in this many copies of the archive. */
const COPY_WITHOUT_JUMP_EVERY = 3;
/** A run in which fewer of the transactions commit has not tested enough. */
const COMMITTED_SHARE_MIN = 0.5;

export function transactions({ backups, clients }: { backups: number; clients: number }): SoakWorkload {
  const archive = join(tmpdir(), `kvorum-test-archive-${randomUUID()}`);
  return {
    defaults: { faults: 'crash,migration', victims: 'one', faultMs: 3000 },
    // Every node is a proxy, so each fault also hits the transactions that the node manages.
    nodes: {
      clusters: 3,
      args: ['--proxy', '--snapshot-entries', '5000', ...(backups > 0 ? scheduleArgs(archive) : [])],
    },
    run: (soak) => run(soak, backups, clients, archive),
    cleanUp: () => rm(archive, { recursive: true, force: true }),
  };
}

async function run(soak: Soak, backups: number, clients: number, archive: string): Promise<number> {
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
  const scheduled = new ScheduledBackups(soak, environment, archive);
  const copies = new Map<string, number>();
  soak.isComplete = () => paths.length === backups && copies.size === backups;
  try {
    await soak.injector.rebalance();
    await workload.open();
    const proceed = () => sleep(random.between(1, 20)).then(() => soak.isRunning);
    const running = Array.from({ length: clients }, () => workload.run(WEIGHTED_TASKS, proceed));
    if (backups > 0)
      running.push(
        scheduled.write(proceed),
        scheduled.write(proceed),
        copyArchives(soak, scheduled, backups, copies),
      );
    await soak.underFaults(() => ended('committed'), takeBackups(soak, random, backups, paths), ...running);
    await workload.finish();
  } finally {
    proxies.close();
  }
  if (ended('committed') <= COMMITTED_SHARE_MIN * (ended('committed') + ended('rejected') + ended('unknown')))
    throw new Error('too few transactions have committed');
  for (const [kind, sources] of [
    ['backup', paths],
    ['scheduled backups', [...copies.keys()]],
  ] as const)
    for (const [at, path] of sources.entries()) {
      const names = at % SHARDED_RESTORE_EVERY === 1 ? [...soak.machines.sharded.shards.keys()] : null;
      const { replies, reported } = await readRestored(path, names, [
        READ_COUNTERS,
        ...workload.bank.inventory,
      ]);
      const [counters, ...inventory] = replies;
      const discrepancy =
        workload.bank.discrepancyIn(inventory) ?? scheduled.discrepancyIn(counters as unknown[], reported);
      if (discrepancy !== null) throw new Error(`${path}: ${discrepancy}`);
      if (reported < (copies.get(path) ?? 0))
        throw new Error(
          `${path}: is complete only until ${reported}, but was listed as complete until ${copies.get(path)}`,
        );
      soak.count(`${kind} restored into ${names === null ? 'one shard' : 'three shards'}`);
    }
  return ended('committed') + (soak.counts.get('total verified') ?? 0);
}

/** Adds each copy of the archive to `copies`, with the earliest time that its restore may report. */
async function copyArchives(
  soak: Soak,
  scheduled: ScheduledBackups,
  count: number,
  copies: Map<string, number>,
): Promise<void> {
  const began = performance.now();
  for (let number = 1; number <= count; number++) {
    const due = began + (soak.options.minutes * 60_000 * number) / (count + 1);
    if (!(await soak.pause(Math.max(COPY_DELAY_MS_MIN, due - performance.now())))) return;
    const path = join(soak.machines.clusters[0]!.root, `archive-${number}`);
    const jumps = soak.faults.has('clock') && number % COPY_WITHOUT_JUMP_EVERY !== 0;
    copies.set(path, await scheduled.copyTo(path, jumps));
  }
}

/** Adds the backups to `paths`. A backup that meets a fault may fail, and is then retried. */
async function takeBackups(soak: Soak, random: Random, backups: number, paths: string[]): Promise<void> {
  const { machines, options } = soak;
  const began = performance.now();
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
