/**
 * Client processes compete for locks in a cluster of two shards, while nodes and clients suffer faults and
 * the locks migrate. This process also reads the locks all the time. At the end, every client must finish,
 * all leases must end together with their keys and locks, and the history must pass `checker.ts`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';
import { Random } from '../sim/random.ts';
import { hasExited } from '../support/processes.ts';
import { call } from '../support/resp-client.ts';
import { SoakError } from '../support/soak.ts';
import { until } from '../support/wait.ts';
import { checkLocks, describeViolation, type LockCounts } from './checker.ts';
import { CLIENT_FAULTS, type Fault, migrate, NODE_FAULTS } from './faults.ts';
import { machineTime } from './machine.ts';
import { REGISTRY, stateOf } from './protocol.ts';
import { RespConnection } from './resp-connection.ts';
import { LOCKS, Stage } from './stage.ts';

const CLIENTS = ['connect', 'connect', 'connect', 'resp'] as const;
const READ_INTERVAL_MS = 40;
const VIOLATIONS_SHOWN = 5;

export interface LockRunOptions {
  readonly minutes: number;
  /** Determines the sequence of faults, but not their timing relative to the clients. */
  readonly seed: number;
  readonly say?: (line: string) => void;
}

export interface LockRunResult {
  readonly counts: LockCounts;
  readonly faults: Readonly<Record<string, number>>;
}

export async function run(options: LockRunOptions): Promise<LockRunResult> {
  const stage = new Stage();
  const problems: string[] = [];
  const faults: Record<string, number> = {};
  try {
    await stage.start();
    for (const kind of CLIENTS) await stage.startClient(kind);
    await disturb(stage, options, faults);
    await finish(stage);
  } catch (error) {
    problems.push(inspect(error));
    await stage.kill();
  }
  const { violations, counts } = checkLocks(stage.history());
  problems.push(...violations.slice(0, VIOLATIONS_SHOWN).map(describeViolation));
  if (problems.length === 0) {
    try {
      await stage.sharded.stop();
    } finally {
      await stage.kill();
    }
    return { counts, faults };
  }
  await stage.kill();
  writeFileSync(
    join(stage.root, 'reads.jsonl'),
    stage.events.map((one) => `${JSON.stringify(one)}\n`).join(''),
  );
  const kept = stage.shards.map(({ cluster }) => cluster.root).join(' and ');
  const summary = `${violations.length} violations; histories, directories and logs are in ${kept}`;
  throw new SoakError([...problems, summary].join('\n'));
}

async function disturb(
  stage: Stage,
  { minutes, seed, say = () => {} }: LockRunOptions,
  faults: Record<string, number>,
): Promise<void> {
  const hasGrant = (): boolean => stage.history().some(({ type }) => type === 'granted');
  await until('the first grant', () => checkProcesses(stage) && hasGrant());
  const began = performance.now();
  let hasFailed = false;
  const goesOn = (): boolean => !hasFailed && performance.now() - began < minutes * 60_000;
  const count = (what: string): void => {
    faults[what] = (faults[what] ?? 0) + 1;
    say(
      `${((performance.now() - began) / 1000).toFixed(1).padStart(7)} s (${machineTime().toFixed(0)}) ${what}`,
    );
  };
  const inject = async (all: Readonly<Record<string, Fault>>, random: Random): Promise<void> => {
    while (goesOn())
      for (const [name, fault] of random.shuffled(Object.entries(all))) {
        await sleep(random.between(500, 4000));
        if (!goesOn()) return;
        checkProcesses(stage);
        count(name);
        await fault(stage, random);
      }
  };
  const migrateLock = async (lock: string, random: Random): Promise<void> => {
    for (; goesOn(); await sleep(random.between(500, 4000)))
      if (await migrate(stage, lock, random)) count('migrations');
  };
  const activities = [
    inject(NODE_FAULTS, Random.of(seed, 'nodes')),
    inject(CLIENT_FAULTS, Random.of(seed, 'clients')),
    ...LOCKS.map(({ name }) => migrateLock(name, Random.of(seed, `migrations of ${name}`))),
    ...LOCKS.map(({ name }) => observe(stage, name, goesOn)),
  ];
  await Promise.allSettled(activities.map((activity) => activity.catch(() => (hasFailed = true))));
  await Promise.all(activities);
}

async function observe({ sharded, events }: Stage, lock: string, goesOn: () => boolean): Promise<void> {
  const connection = new RespConnection(sharded.nodes.map(({ port }) => port));
  for (; goesOn(); await sleep(READ_INTERVAL_MS)) {
    const sentAt = machineTime();
    const outcome = await connection.send([['KVORUM.LOCKINFO', lock]], 1000);
    if (outcome.kind === 'error') throw new Error(`KVORUM.LOCKINFO ${lock}: ${outcome.text}`);
    if (outcome.kind === 'reply')
      events.push({ type: 'state', sentAt, at: machineTime(), lock, ...stateOf(outcome.reply) });
  }
  connection.close();
}

/** Throws if a process has failed. */
function checkProcesses({ shards, clients }: Stage): true {
  for (const { cluster } of shards) cluster.checkNoExit();
  for (const { plan, program } of clients)
    if (hasExited(program.child) && program.child.exitCode !== 0)
      throw new Error(`${plan.name} has failed:\n${program.err}`);
  return true;
}

async function finish(stage: Stage): Promise<void> {
  const { clients, sharded } = stage;
  for (const { program } of clients) program.child.stdin.on('error', () => {}).end('\n');
  await until('every client to finish', () => {
    return checkProcesses(stage) && clients.every(({ program }) => hasExited(program.child));
  });
  for (const shard of sharded.shards.keys())
    for (const command of [['KVORUM.LEASE', 'LIST'], ['KVORUM.LOCKS'], ['KEYS', `${REGISTRY}*`]])
      await until(`an empty reply to ${command.join(' ')} in ${shard}`, async () =>
        isDeepStrictEqual(await call(await sharded.leader(shard), ...command), []),
      );
}
