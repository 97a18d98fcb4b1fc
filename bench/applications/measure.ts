/** Starts the servers at one distance, and measures an application on them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { RespClient } from '../../test/support/resp-client.ts';
import { connectionOf, eachKey, type Plan, randomKeysFor, runClients, type Timing } from '../load.ts';
import { freePorts } from '../processes.ts';
import { median } from '../results.ts';
import { slowLink } from '../slow-link.ts';
import { infoOf, isLeader, type Running, startKvorumSystem, startReplicatedRedis } from '../systems.ts';
import { watchUsage } from '../usage.ts';
import type { Instance } from './workloads.ts';

export const TITLES = {
  asynchronous: 'Redis, asynchronous',
  waitaof: 'Redis, `WAITAOF`',
  leader: 'kvorum, leader',
  follower: 'kvorum, follower',
} as const;

/** Where clients connect, and what they wait for. */
export interface Target {
  readonly name: keyof typeof TITLES;
  readonly system: Running;
  readonly port: number;
}

export interface Deployment {
  readonly targets: readonly Target[];
  /** The median time of a PING through an idle link like those between the nodes; 0 without delay. */
  readonly measuredRoundTripMs: number;
  stop(): Promise<unknown>;
}

export interface Sample extends Timing {
  /** Per operation, on all three servers. */
  readonly cpuUs: number;
  /** Per operation, on the leader or primary: all of its threads, and the one that executes commands. */
  readonly leaderCpuUs: number;
  readonly leaderMainThreadUs: number;
  /** Per operation, in the process that runs the application. */
  readonly generatorCpuUs: number;
  /** Per operation; NaN for Redis. */
  readonly entries: number;
}

const PINGS = 15;
const LONE_OPERATIONS = 5;
/** Long enough for a worker to block again before the next job. */
const PAUSE_ROUND_TRIPS = 3;

export function isKvorum({ name }: Pick<Target, 'name'>): boolean {
  return name === 'leader' || name === 'follower';
}

export async function deploy(roundTripMs: number, redisProgram: string | undefined): Promise<Deployment> {
  const targets: Target[] = [];
  const redis = redisProgram === undefined ? null : await startReplicatedRedis(redisProgram, roundTripMs);
  if (redis !== null)
    for (const name of ['asynchronous', 'waitaof'] as const)
      targets.push({ name, system: redis, port: redis.leader.port });
  const kvorum = await startKvorumSystem(3, { roundTripMs, flags: ['--proxy'] });
  targets.push(
    { name: 'leader', system: kvorum, port: kvorum.leader.port },
    { name: 'follower', system: kvorum, port: kvorum.followers[0]?.port ?? 0 },
  );
  return {
    targets,
    measuredRoundTripMs: roundTripMs === 0 ? 0 : await timeLink((redis ?? kvorum).leader.port, roundTripMs),
    stop: () => Promise.all([kvorum.stop(), redis?.stop()]),
  };
}

export async function underLoad(target: Target, instance: Instance, seconds: number): Promise<Sample> {
  const { leader, followers, settle } = target.system;
  const commitIndex = async (): Promise<number> =>
    isKvorum(target) ? infoOf(leader, 'raft', 'raft_commit_index') : Number.NaN;
  const firstIndex = await commitIndex();
  const watches = [leader, ...followers].map(({ process }) => watchUsage(process.pid));
  const generator = watchUsage(process.pid);
  const timing = await drive(target, instance, randomKeysFor(1, seconds));
  const usages = watches.map((since) => since(timing.operations));
  const cpu = {
    cpuUs: usages.reduce((sum, { cpuUs }) => sum + cpuUs, 0),
    leaderCpuUs: usages[0]?.cpuUs ?? Number.NaN,
    leaderMainThreadUs: usages[0]?.mainThreadUs ?? Number.NaN,
    generatorCpuUs: generator(timing.operations).cpuUs,
  };
  const entries = ((await commitIndex()) - firstIndex) / timing.operations;
  await settle();
  return { ...timing, ...cpu, entries };
}

/** Returns the median latency of an operation on idle servers, in round trips between them. */
export async function roundTripsOf(target: Target, instance: Instance, roundTripMs: number): Promise<number> {
  const latencies: number[] = [];
  while (latencies.length < LONE_OPERATIONS) {
    if (latencies.length > 0) await sleep(PAUSE_ROUND_TRIPS * roundTripMs);
    latencies.push((await drive(target, instance, eachKey(0, 1))).maxMs);
  }
  return median(latencies) / roundTripMs;
}

async function drive(target: Target, { callers }: Instance, plan: Plan): Promise<Timing> {
  const timing = await runClients(callers.map(connectionOf), 1, plan);
  if (isKvorum(target) && !(await isLeader(target.system.leader)))
    throw new Error('the leader changed during a measurement; run the benchmark on an idle machine');
  return timing;
}

async function timeLink(serverPort: number, roundTripMs: number): Promise<number> {
  const [port = 0] = await freePorts(1);
  await slowLink(port, serverPort, roundTripMs / 2);
  const client = await RespClient.connect({ port });
  const times: number[] = [];
  while (times.length < PINGS) {
    const sentAt = performance.now();
    await client.call('PING');
    times.push(performance.now() - sentAt);
  }
  client.close();
  return median(times);
}
