/** Measures graceful restarts, and compares them between two builds. */
import { setTimeout as sleep } from 'node:timers/promises';
import { watchUsage } from '../../../bench/usage.ts';
import { type Cluster, isReady, type NodeProcess } from '../../support/nodes/cluster.ts';
import { hasExited } from '../../support/processes.ts';
import { call } from '../../support/resp-client.ts';
import { SoakError } from '../../support/soak.ts';
import { until } from '../../support/wait.ts';
import { MixedData } from './data.ts';

/** Only detects a hang. */
export const STEP_TIMEOUT_MS = 600_000;
/** The CPU time of a start includes this much time after it, for the work that a node puts off. */
const SETTLE_MS = 2000;

export interface Cost {
  readonly seconds: number;
  readonly cpuSeconds: number;
}

export interface Restart {
  readonly stop: Cost;
  readonly start: Cost;
}

export function secondsSince(startedAt: number): number {
  return (performance.now() - startedAt) / 1000;
}

export function describeCost({ seconds, cpuSeconds }: Cost): string {
  return `${seconds.toFixed(1)} s (CPU ${cpuSeconds.toFixed(1)} s)`;
}

export function describeRestart({ stop, start }: Restart): string {
  return `stopped in ${describeCost(stop)}, ready in ${describeCost(start)}`;
}

/** Starts a node, and waits until it has caught up. */
export async function start(cluster: Cluster, node: NodeProcess): Promise<Cost> {
  const startedAt = performance.now();
  const usage = watchUsage(cluster.spawn(node).pid);
  const hasCaughtUp = async (): Promise<boolean> => {
    cluster.checkNoExit();
    return (await isReady(node)) || sleep(100, false);
  };
  await until(`${node.id} to be ready`, hasCaughtUp, STEP_TIMEOUT_MS);
  const seconds = secondsSince(startedAt);
  await sleep(SETTLE_MS);
  return { seconds, cpuSeconds: usage(1).cpuUs / 1e6 };
}

async function stop(cluster: Cluster, node: NodeProcess): Promise<Cost> {
  const [child, startedAt] = [node.process!, performance.now()];
  const usage = watchUsage(child.pid);
  let cpuSeconds = 0;
  child.kill('SIGTERM');
  child.once('exit', () => cluster.crashed.delete(node));
  await until(`${node.id} to exit`, () => {
    if (!hasExited(child)) cpuSeconds = Math.max(cpuSeconds, usage(1).cpuUs / 1e6 || 0);
    return hasExited(child);
  });
  if (child.exitCode !== 0) throw new SoakError(`${node.id} exited with code ${child.exitCode}`);
  return { seconds: secondsSince(startedAt), cpuSeconds };
}

export async function restart(cluster: Cluster, node: NodeProcess): Promise<Restart> {
  return { stop: await stop(cluster, node), start: await start(cluster, node) };
}

export async function save(node: NodeProcess): Promise<void> {
  const reply = await call<string>(node, 'SAVE');
  if (reply !== 'OK') throw new SoakError(`SAVE failed on ${node.id}: ${reply}`);
}

/** Fills a single node, and restarts it about halfway between two snapshots, which is the average case. */
export async function restartAlone(cluster: Cluster, mib: number): Promise<Restart> {
  const [node, data] = [await cluster.leader(), new MixedData(cluster, mib)];
  await data.write(1);
  // The first call may only wait for a snapshot of an earlier state.
  await save(node);
  await save(node);
  await data.write(0.5);
  return restart(cluster, node);
}
