/**
 * One round of workloads. All systems are running throughout and take turns at each workload, so that the two
 * figures of a ratio are measured within seconds of each other. With `together`, they are loaded
 * concurrently.
 */
import { execFileSync } from 'node:child_process';
import { randomKeysFor, withClients } from '../load.ts';
import { type Report, type Sample, totalCpuOf } from '../results.ts';
import { untilSteady } from '../steady.ts';
import { ask, type Running, type System } from '../systems.ts';
import { watchUsage } from '../usage.ts';
import { COLLECTION, OPERATIONS, titleOf, type Workload } from '../workloads.ts';

export interface Started {
  readonly system: System;
  readonly running: Running;
  /** The sizes of values for which every key exists. */
  readonly filledSizes: Set<number>;
}

/** Starts the systems that support one of the workloads. */
export async function startSystems(
  systems: readonly System[],
  workloads: readonly Workload[],
  report: Report,
): Promise<Started[]> {
  const started = await Promise.all(
    systems
      .filter((system) => workloads.some((workload) => supports(system, workload)))
      .map(async (system) => ({ system, running: await system.start(), filledSizes: new Set<number>() })),
  );
  if (report.together === true) for (const { running } of started) shareCore(running);
  return started;
}

export async function runWorkloads(
  started: readonly Started[],
  workloads: readonly Workload[],
  warmUpSeconds: number,
  report: Report,
): Promise<void> {
  const turns = report.together === true ? [started] : started.map((each) => [each]);
  for (const workload of workloads)
    for (const turn of turns) {
      const able = turn.filter(({ system }) => supports(system, workload));
      for (const { running, filledSizes } of able) {
        const { filledBy } = OPERATIONS[workload.verb];
        if (filledBy !== undefined && !(filledBy === 'SET' && filledSizes.has(workload.valueBytes)))
          await running.fillKeys({ ...workload, verb: filledBy });
        if (filledBy === 'SET') filledSizes.add(workload.valueBytes);
        await running.settle();
      }
      if (able.length === 0) continue;
      const runnings = able.map(({ running }) => running);
      const samples = await measure(runnings, workload, report.seconds, warmUpSeconds);
      able.forEach(({ system }, at) => record(report, system.name, workload, samples[at] as Sample));
      for (const { system, running } of able) {
        if (system.kind !== 'etcd') await ask(running.leader, 'DEL', COLLECTION);
        await running.settle();
      }
    }
}

/**
 * Pins the servers to one core. The speed of a virtual core varies from second to second, but this way it
 * varies equally for all systems.
 */
function shareCore({ leader, followers }: Running): void {
  for (const server of [leader, ...followers])
    execFileSync('taskset', ['--all-tasks', '--cpu-list', '--pid', '0', `${server.process.pid}`]);
}

function supports({ kind, nodes }: System, { verb, atFollowers }: Workload): boolean {
  if (verb.startsWith('JSON.')) return kind === 'kvorum';
  if (kind === 'redis' && atFollowers) return false;
  if (kind !== 'kvorum' && nodes > 1) return verb === 'SET' || verb === 'GET';
  return nodes > 1 || !atFollowers;
}

/** Loads the systems concurrently, and measures them as soon as their total cost is steady. */
export async function measure(
  systems: readonly Running[],
  workload: Workload,
  seconds: number,
  warmUpSeconds: number,
): Promise<Sample[]> {
  const samplesOf = (duration: number): Promise<Sample[]> =>
    Promise.all(systems.map((running) => sampleOf(running, workload, duration)));
  const costOf = async (window: number): Promise<number> =>
    (await samplesOf(window)).reduce((sum, sample) => sum + totalCpuOf(sample), 0);
  await untilSteady(costOf, seconds, warmUpSeconds);
  return samplesOf(seconds);
}

async function sampleOf(
  { connect, leader, followers }: Running,
  workload: Workload,
  seconds: number,
): Promise<Sample> {
  if (OPERATIONS[workload.verb].grows) await ask(leader, 'DEL', COLLECTION);
  return withClients(workload, connect, async (run) => {
    const servers = [leader, ...followers].map((server) => watchUsage(server.process.pid));
    const generator = watchUsage(process.pid);
    const timing = await run(randomKeysFor(workload.keys, seconds));
    return {
      ...timing,
      generator: generator(timing.operations),
      servers: servers.map((usage) => usage(timing.operations)),
    };
  });
}

function record({ results }: Report, system: string, workload: Workload, sample: Sample): void {
  const known = results.find((result) => result.system === system && result.workload === workload);
  if (known === undefined) results.push({ system, workload, samples: [sample] });
  else known.samples.push(sample);
  console.error(`  ${system} ${titleOf(workload)}: ${Math.round(sample.opsPerSecond)}/s`);
}
