/**
 * Measures `kvorum import --follow` from a Redis with its default settings into three nodes.
 *
 * `npm run bench -- transfer [--server PATH] [cpu] [cutover] [stall] [memory]`
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { kvorum, stopProcess } from '../test/support/processes.ts';
import { type Address, call, RespClient } from '../test/support/resp-client.ts';
import { CLI, freePorts, freshFolder, HOST, signal, start, until } from './processes.ts';
import { fillResp } from './resp-load.ts';
import { type Running, startKvorumSystem } from './systems.ts';
import { watchUsage } from './usage.ts';
import { KEYS, valueOf } from './workloads.ts';

const ROUNDS = 5;
/** Lets the snapshot and the garbage collections that follow a full copy begin. */
const IDLE_MS = 15_000;
const STALL_SECONDS = 30;
const STALL_WRITES_PER_SECOND = 10_000;

const { values: flags, positionals } = parseArgs({
  options: { server: { type: 'string', default: 'redis-server' } },
  allowPositionals: true,
});

interface Import {
  readonly redis: Address;
  readonly cluster: Running;
  readonly copier: ChildProcess;
  /** Resolves when the cluster has every write that Redis has acknowledged. */
  readonly catchUp: () => Promise<void>;
  readonly cutOver: () => Promise<string>;
}

/** Fills Redis by running the Lua statement for each `i` up to `count`, and imports it. */
async function withImport(
  count: number,
  statement: string,
  measure: (running: Import) => Promise<string> | string,
  nodes = 3,
): Promise<void> {
  const [folder, [port = 0]] = [freshFolder('transfer'), await freePorts(1)];
  const settings = ['--bind', HOST, '--port', String(port), '--dir', folder, '--save', ''];
  const server = start(flags.server, [...settings, '--repl-diskless-sync-delay', '0'], folder);
  const redis = { port };
  await until('Redis responds', () => call(redis, 'PING'));
  for (let first = 1; first <= count; first += KEYS)
    await call(
      redis,
      'EVAL',
      `for i = ${first}, ${Math.min(first + KEYS - 1, count)} do ${statement} end`,
      '0',
    );
  const cluster = await startKvorumSystem(nodes, {});
  const args = ['import', `redis://${HOST}:${port}`, '--url', `${HOST}:${cluster.leader.port}`];
  const copier = start(process.execPath, [CLI, ...args, '--follow'], join(folder, 'copier'));
  const catchUp = async (): Promise<void> => {
    const mark = String(await call<number>(redis, 'INCR', 'mark'));
    while ((await call(cluster.leader, 'GET', 'mark')) !== mark) await sleep(50);
  };
  // The copier exits after the cutover, which `start` accepts only of a process that was sent a signal.
  const cutOver = (): Promise<string> => (copier.kill('SIGCONT'), kvorum(...args, '--cutover'));
  await catchUp();
  console.log(await measure({ redis, cluster, copier, catchUp, cutOver }));
  await Promise.all([stopProcess(copier), stopProcess(server)]);
  await cluster.stop();
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}

async function cpu({ redis, cluster, copier, catchUp, cutOver }: Import): Promise<string> {
  const pid = cluster.leader.process.pid;
  const [followed, copied, direct]: [number[], number[], number[]] = [[], [], []];
  for (let round = 0; round < ROUNDS; round++) {
    const [leader, tool] = [watchUsage(pid), watchUsage(copier.pid)];
    await fillResp(HOST, redis.port);
    await catchUp();
    followed.push(leader(KEYS).cpuUs);
    copied.push(tool(KEYS).cpuUs);
  }
  await cutOver();
  for (let round = 0; round < ROUNDS; round++) {
    const leader = watchUsage(pid);
    await fillResp(HOST, cluster.leader.port);
    direct.push(leader(KEYS).cpuUs);
  }
  const [a, b, c] = [followed, copied, direct].map((each) => median(each).toFixed(1));
  return `CPU per followed SET: ${a} µs at the leader and ${b} µs in the copier; per pipelined SET: ${c} µs at the leader`;
}

async function cutover({ cluster, cutOver }: Import): Promise<string> {
  await sleep(IDLE_MS);
  await cluster.settle();
  const [usage, startedAt] = [watchUsage(cluster.leader.process.pid), performance.now()];
  const pause = /\(([\d.]+ s)\)/.exec(await cutOver())?.[1];
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(2);
  return `cutover with 300,000 expiring keys: the command takes ${seconds} s, pauses writes for ${pause}, and costs the leader ${usage(1e6).cpuUs.toFixed(2)} s of CPU`;
}

async function stall({ redis, cluster }: Import): Promise<string> {
  const [client, nodes] = [await RespClient.connect(redis), [cluster.leader, ...cluster.followers]];
  for (const node of nodes) signal(node.process, 'SIGSTOP');
  const startedAt = performance.now();
  for (let sent = 0; sent < STALL_SECONDS * STALL_WRITES_PER_SECOND; sent += 100) {
    await sleep(Math.max(0, startedAt + (1000 * sent) / STALL_WRITES_PER_SECOND - performance.now()));
    await client.sendRaw(Array.from({ length: 100 }, (_, at) => ['SET', `key:${sent + at}`, valueOf(at)]));
  }
  for (const node of nodes) signal(node.process, 'SIGCONT');
  const resumedAt = performance.now();
  const mark = String(await client.call<number>('INCR', 'mark'));
  await until('the cluster catches up', async () => {
    const marks = await Promise.all(nodes.map((node) => call(node, 'GET', 'mark')));
    return marks.includes(mark) ? true : null;
  });
  const seconds = ((performance.now() - resumedAt) / 1000).toFixed(1);
  const copies = /sync_full:(\d+)/.exec(await client.call<string>('INFO', 'stats'))?.[1];
  client.close();
  return `cluster frozen for ${STALL_SECONDS} s at ${STALL_WRITES_PER_SECOND} writes/s: caught up after ${seconds} s; full copies: ${copies}`;
}

function peakMemory(what: string): (running: Import) => string {
  return ({ copier }) => {
    const kilobytes = /^VmHWM:\s*(\d+)/m.exec(readFileSync(`/proc/${copier.pid}/status`, 'latin1'))?.[1];
    return `peak resident memory of the copier with ${what}: ${Math.round(Number(kilobytes) * 1024e-6)} MB`;
  };
}

const SET = "redis.call('SET', 'key:' .. i, string.rep(redis.sha1hex(i), 2)";
const SCENARIOS: Readonly<Record<string, () => Promise<void>>> = {
  cpu: () => withImport(0, '', cpu),
  cutover: () =>
    withImport(600_000, `${SET}, i % 2 == 0 and 'EX' or 'KEEPTTL', i % 2 == 0 and 86400 or 'NX')`, cutover),
  stall: () => withImport(0, '', stall),
  async memory() {
    await withImport(200_000, `${SET})`, peakMemory('200,000 keys'), 1);
    await withImport(2_000_000, `${SET})`, peakMemory('2 million keys'), 1);
    const field = "redis.call('HSET', 'hash', 'field:' .. i, redis.sha1hex(i))";
    await withImport(1_000_000, field, peakMemory('a hash of a million fields'), 1);
    const entry = "redis.call('XADD', 'stream', '*', 'field', redis.sha1hex(i))";
    await withImport(1_000_000, entry, peakMemory('a stream of a million entries'), 1);
  },
};

for (const name of positionals.length > 0 ? positionals : Object.keys(SCENARIOS)) {
  const scenario = SCENARIOS[name];
  if (scenario === undefined) throw new Error(`'${name}' is none of ${Object.keys(SCENARIOS).join(', ')}`);
  await scenario();
}
