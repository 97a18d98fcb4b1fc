/**
 * The cost of many keys: memory, restarts, snapshots, catch-up and stalls. Each scenario gets fresh servers.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { stopProcess } from '../../test/support/processes.ts';
import { eachKey, randomKeysFor, randomKeysWhile, withClients } from '../load.ts';
import { until } from '../processes.ts';
import { short } from '../report/text.ts';
import { type StartTimes, timeStart } from '../restart.ts';
import { type Figure, type Report, sizeResult } from '../results.ts';
import { ask, caughtUp, expectKeys, infoOf, type Running, type Server, type System } from '../systems.ts';
import { residentMb } from '../usage.ts';
import { workloadOf } from '../workloads.ts';

/** Maximum number of attempts to measure a period in which the server starts no snapshot automatically. */
const CALM_TRIES_MAX = 5;
const IDLE_MS = 70_000;
/** Operations for each key and each of `--seconds`, by the length of the pipelines. */
const OPERATIONS_PER_KEY = new Map([
  [1, 1 / 5],
  [16, 2],
]);

export type Figures = Partial<Record<Figure, number>>;

export interface Scenario {
  /** Only systems with this number of nodes take part. etcd and replicated Redis never do. */
  readonly nodes: number;
  /** The size of the scenario, which `--keys` caps; 0 if it has none. */
  readonly keys: number;
  /** What the size counts. Default: keys. */
  readonly unit?: string;
  readonly measure: (running: Running, keys: number, seconds: number) => Promise<Figures>;
}

export function scenarioTitle({ keys, unit = 'keys' }: Scenario): string {
  return keys === 0 ? unit : `${short(keys)} ${unit}`;
}

export async function runScenario(
  systems: readonly System[],
  scenario: Scenario,
  report: Report,
): Promise<void> {
  const { nodes, keys, measure } = scenario;
  const title = scenarioTitle(scenario);
  const kinds = nodes === 1 ? ['kvorum', 'redis'] : ['kvorum'];
  for (const { name, start } of systems.filter((each) => kinds.includes(each.kind) && each.nodes === nodes)) {
    const running = await start();
    const figures = await measure(running, keys, report.seconds);
    await running.stop();
    for (const [figure, value] of Object.entries(figures) as [Figure, number][]) {
      const known = sizeResult(report, name, title, figure);
      if (known === undefined) report.sizes.push({ system: name, scenario: title, figure, samples: [value] });
      else known.samples.push(value);
      console.error(`  ${name} ${title}, ${figure}: ${value.toFixed(2)}`);
    }
  }
}

/**
 * The memory of the largest node under GETs and SETs, and ten seconds later. The load is a number of
 * operations, so that it fills all buffers on a slow machine too.
 */
export async function residentUnderLoad(running: Running, keys: number, seconds: number): Promise<Figures> {
  const servers = [running.leader, ...running.followers];
  const largest = (field?: 'VmHWM'): number =>
    Math.max(...servers.map(({ process }) => residentMb(process.pid, field)));
  await running.fillKeys(workloadOf('SET', { keys }));
  for (const verb of ['GET', 'SET'] as const)
    for (const [pipeline, perKey] of OPERATIONS_PER_KEY) {
      const { grant, nextKey } = eachKey(0, Math.ceil(keys * perKey * seconds));
      await withClients(workloadOf(verb, { pipeline }), running.connect, (run) =>
        run({ grant, nextKey: () => (nextKey(), Math.floor(Math.random() * keys)) }),
      );
    }
  await sleep(IDLE_MS);
  return { 'resident MB at the peak': largest('VmHWM'), 'resident MB when idle': largest() };
}

export async function restartAndSnapshot(running: Running, keys: number, seconds: number): Promise<Figures> {
  const { leader } = running;
  await running.fillKeys(workloadOf('SET', { keys }));
  await running.settle();
  const resident = residentMb(leader.process.pid);
  const { seconds: restart } = await timeRestart(leader, keys);
  return {
    'resident MB': resident,
    'restart s': restart,
    'resident MB after the restart': residentMb(leader.process.pid),
    ...(await snapshotUnderLoad(running, keys, seconds)),
  };
}

/** Restarts a server with its files as the writes have left them, and again with all keys in a snapshot. */
export async function restarts(running: Running, keys: number): Promise<Figures> {
  const { leader } = running;
  await running.fillKeys(workloadOf('SET', { keys }));
  await running.settle();
  const withLog = await timeRestart(leader, keys);
  await takeSnapshot(running, await snapshotsTaken(running));
  const withoutLog = await timeRestart(leader, keys);
  return {
    'restart s': withLog.seconds,
    'restart CPU s': withLog.cpuSeconds,
    'restart from a snapshot s': withoutLog.seconds,
    'restart from a snapshot CPU s': withoutLog.cpuSeconds,
  };
}

async function timeRestart(server: Server, keys: number): Promise<StartTimes> {
  await stopProcess(server.process);
  return timeStart(server, keys);
}

async function snapshotsTaken({ leader, settle }: Running): Promise<number> {
  await settle();
  return infoOf(leader, 'persistence', 'aof_rewrites');
}

/** `before`: the number of snapshots so far. */
async function takeSnapshot(running: Running, before: number): Promise<void> {
  // kvorum takes no new snapshot unless there has been a write since the last one.
  await ask(running.leader, 'DEL', 'probe');
  await ask(running.leader, 'BGREWRITEAOF').catch((error: unknown) => {
    // Redis may have just started one automatically.
    if (!String(error).includes('already in progress')) throw error;
  });
  await until('a snapshot is taken', async () => ((await snapshotsTaken(running)) > before ? true : null));
}

function snapshotUnderLoad(running: Running, keys: number, seconds: number): Promise<Figures> {
  return withClients(workloadOf('SET'), running.connect, async (run) => {
    await run(randomKeysFor(keys, seconds));
    const before = await snapshotsTaken(running);
    let inProgress = true;
    const [during, snapshot] = await Promise.all([
      run(randomKeysWhile(keys, () => inProgress)),
      secondsOf(() => takeSnapshot(running, before)).finally(() => (inProgress = false)),
    ]);
    for (let tries = 0; tries < CALM_TRIES_MAX; tries += 1) {
      const taken = await snapshotsTaken(running);
      const { p99Ms } = await run(randomKeysFor(keys, seconds));
      if ((await snapshotsTaken(running)) === taken)
        return {
          'snapshot s': snapshot,
          'SET p99 ms during a snapshot': during.p99Ms,
          'SET p99 ms without': p99Ms,
        };
    }
    throw new Error(`no ${seconds} s of writes pass without a snapshot; lower --seconds`);
  });
}

/** A follower is down while all keys are written. */
export async function catchUp(
  { leader, followers, fillKeys, settle }: Running,
  keys: number,
): Promise<Figures> {
  const [follower] = followers;
  if (follower === undefined) throw new Error('catching up needs a follower');
  await stopProcess(follower.process);
  await fillKeys(workloadOf('SET', { keys }));
  await settle();
  const seconds = await secondsOf(() => {
    follower.restart();
    return caughtUp(follower, leader);
  });
  await expectKeys(follower, keys);
  return { 'catch-up s': seconds };
}

/**
 * Measures how the write rate changes as the keyspace grows. Writes only new keys, and reports two rates,
 * each measured over a tenth of the keys.
 */
export function growth({ leader, connect }: Running, keys: number): Promise<Figures> {
  return withClients(workloadOf('SET', { pipeline: 16 }), connect, async (run) => {
    let [written, longestMs] = [0, 0];
    const rateUpTo = async (share: number): Promise<number> => {
      const { operations, opsPerSecond, maxMs } = await run(eachKey(written, Math.round(keys * share)));
      written += operations;
      longestMs = Math.max(longestMs, maxMs);
      return opsPerSecond;
    };
    await rateUpTo(0.05);
    const early = await rateUpTo(0.15);
    await rateUpTo(0.9);
    const late = await rateUpTo(1);
    await expectKeys(leader, keys);
    return {
      'SET/s at a tenth': early,
      'SET/s at the end': late,
      'longest wait ms': longestMs,
      'resident MB at the end': residentMb(leader.process.pid),
    };
  });
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return (performance.now() - start) / 1000;
}
