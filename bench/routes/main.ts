/**
 * The command `npm run bench -- routes` measures what applications send, on three nodes: through the Redis
 * port, the gateway, HTTP and `connect()`. BullMQ needs `npm ci --prefix test/suites/libraries`. The method
 * is in docs/internals/benchmarking.md. The table goes to stdout, and progress to stderr.
 *
 * ```
 * --redis8 PATH     a redis-server with WAITAOF
 * --against PATH    a second build of kvorum, shown as "other"
 * --match REGEX     rows by title, such as "SET 60 kB: gateway"
 * --clients N       operations in flight (50)
 * --rounds N        the number of rounds (3)
 * --seconds N       the duration of a measurement (1)
 * --warm-up N       the most seconds that a row may take to become steady (60)
 * ```
 */
import { GatewayProcess } from '../../test/support/nodes/gateway.ts';
import { openBullMq } from '../applications/workloads.ts';
import { type Connection, connectionOf, randomKeysFor, runClients } from '../load.ts';
import { matching, optionsOf, positive, programAt, requireWaitAof } from '../options.ts';
import { adopt, CLI, freshFolder, HOST } from '../processes.ts';
import { short, table } from '../report/text.ts';
import { connectResp } from '../resp-load.ts';
import { median } from '../results.ts';
import { untilSteady, WARM_UP_SECONDS_MAX } from '../steady.ts';
import { ask, isLeader, type Running, startKvorumSystem, startReplicatedRedis } from '../systems.ts';
import { watchUsage } from '../usage.ts';
import { COLLECTION, OPERATIONS, type Verb, type Workload, workloadOf } from '../workloads.ts';
import { callerOf, connectHttp, openClient } from './clients.ts';

const ROUTES = ['Redis port', 'gateway', 'HTTP', 'connect()'] as const;
type Route = (typeof ROUTES)[number];

/** More clients with the largest values would exceed the default limits on the memory of clients. */
const LARGE_CLIENTS_MAX = 10;
const SIZES = { '100 B': 100, '4 kB': 4000, '10 kB': 10_000, '60 kB': 60_000, '1 MB': 1_000_000 } as const;

interface Load {
  readonly title: string;
  readonly workload: Workload;
  /** If so, only the number of clients and the size of the values count. */
  readonly isBullMq?: true;
}

interface System {
  readonly name: 'kvorum' | 'other' | 'Redis';
  readonly running: Running;
  readonly routes: readonly Route[];
  readonly program?: string;
  readonly gateway?: GatewayProcess;
}

interface Clients {
  readonly connections: readonly Connection[];
  readonly close?: () => Promise<unknown>;
}

/** The CPU times are in µs per operation. */
type Sample = Readonly<Record<'rate' | 'leader' | 'servers', number>>;

/** The clients of one system on one route. */
interface Subject extends Clients {
  readonly system: System;
  readonly route: Route;
  readonly samples: Sample[];
}

const options = optionsOf({
  redis8: { type: 'string' },
  against: { type: 'string' },
  match: { type: 'string', default: '' },
  clients: { type: 'string', default: '50' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '1' },
  'warm-up': { type: 'string', default: WARM_UP_SECONDS_MAX },
});
const [clients, rounds] = [
  Math.ceil(positive('clients', options.clients)),
  Math.ceil(positive('rounds', options.rounds)),
];
const [seconds, warmUpSeconds] = [
  positive('seconds', options.seconds),
  positive('warm-up', options['warm-up']),
];

const loadOf = (title: string, verb: Verb, valueBytes: number = SIZES['100 B']): Load => ({
  title,
  workload: workloadOf(verb, {
    valueBytes,
    clients: valueBytes < SIZES['1 MB'] ? clients : Math.min(clients, LARGE_CLIENTS_MAX),
  }),
});
const LOADS: readonly Load[] = [
  ...(['100 B', '4 kB', '60 kB', '1 MB'] as const).flatMap((size) =>
    (['SET', 'GET'] as const).map((verb) => loadOf(`${verb} ${size}`, verb, SIZES[size])),
  ),
  ...(['HSET', 'LPUSH', 'SADD', 'ZADD', 'XADD', 'JSON.SET'] as const).map((verb) => loadOf(verb, verb)),
  loadOf('transaction', 'MULTI writes'),
  loadOf('rate limiter', 'EVALSHA limiter'),
  ...(['100 B', '10 kB'] as const).map(
    (size): Load => ({ ...loadOf(`BullMQ ${size}`, 'SET', SIZES[size]), isBullMq: true }),
  ),
];
const rows = matching(
  options.match,
  LOADS.flatMap((load) => ROUTES.slice(0, load.isBullMq ? 2 : undefined).map((route) => ({ load, route }))),
  ({ load, route }) => `${load.title}: ${route}`,
);

const redisVersion = options.redis8 === undefined ? null : requireWaitAof(options.redis8);
const systems = await startSystems();
const lines: string[][] = [];
for (const [load, own] of Map.groupBy(rows, (row) => row.load)) {
  const subjects = await measureLoad(
    load,
    own.map(({ route }) => route),
  );
  const added = own.map(({ route }) => lineOf(load, route, subjects));
  console.error(
    `after ${Math.round(process.uptime())} s: ${added.map((line) => line.join(' | ')).join('\n  ')}`,
  );
  lines.push(...added);
}
for (const { running, gateway } of systems) {
  await gateway?.[Symbol.asyncDispose]();
  await running.stop();
}
console.log(
  `Node ${process.versions.node}, Redis ${redisVersion ?? 'skipped'}; ${clients} clients; medians of ${rounds} round(s) of ${seconds} s. CPU times are per operation.\n`,
);
const RATIOS = ['Redis', 'other'].flatMap((peer) => [`rate ÷ ${peer}`, `leader ÷ ${peer}`]);
console.log(table(['load', 'route', 'per second', 'leader µs', 'all servers µs', ...RATIOS], lines));

async function startSystems(): Promise<System[]> {
  const running = await startKvorumSystem(3, { flags: ['--proxy'] });
  const gateway = await GatewayProcess.start([running.leader, ...running.followers]);
  adopt([gateway.program.child], freshFolder('gateway'));
  const all: System[] = [{ name: 'kvorum', running, routes: ROUTES, program: CLI, gateway }];
  if (options.against !== undefined) {
    const program = programAt(options.against);
    const other = await startKvorumSystem(3, { program, flags: ['--proxy'] });
    all.push({ name: 'other', running: other, routes: ROUTES.filter((each) => each !== 'gateway'), program });
  }
  if (options.redis8 !== undefined)
    all.push({ name: 'Redis', running: await startReplicatedRedis(options.redis8), routes: ['Redis port'] });
  return all;
}

/** A system that does not have the route is measured at its Redis port. */
function routeAt({ routes }: System, route: Route): Route {
  return routes.includes(route) ? route : 'Redis port';
}

async function measureLoad(load: Load, routes: readonly Route[]): Promise<Subject[]> {
  const { workload } = load;
  const subjects: Subject[] = [];
  for (const system of systems) {
    if (system.name === 'Redis' && workload.verb === 'JSON.SET') continue;
    const { leader, fillKeys } = system.running;
    const { filledBy, script } = OPERATIONS[workload.verb];
    await ask(leader, 'FLUSHALL');
    if (script !== undefined) await ask(leader, 'SCRIPT', 'LOAD', script);
    if (filledBy !== undefined && !load.isBullMq) await fillKeys({ ...workload, verb: filledBy });
    for (const route of new Set(routes.map((each) => routeAt(system, each)))) {
      const subject = { system, route, samples: [], ...(await connect(load, system, route)) };
      const costOf = async (window: number): Promise<number> =>
        (await measure(load, subject, window)).servers;
      await untilSteady(costOf, seconds, warmUpSeconds);
      subjects.push(subject);
    }
  }
  for (let round = 0; round < rounds; round++)
    for (const subject of round % 2 === 0 ? subjects : subjects.toReversed())
      subject.samples.push(await measure(load, subject, seconds));
  for (const { connections, close } of subjects) {
    for (const connection of connections) connection.close();
    await close?.();
  }
  return subjects;
}

async function connect({ workload, isBullMq }: Load, system: System, route: Route): Promise<Clients> {
  const { running, gateway, program = CLI } = system;
  const { port } = route === 'gateway' && gateway !== undefined ? gateway : running.leader;
  const { url = '' } = running.leader;
  if (isBullMq) {
    const settings = { port, callers: workload.clients, prefix: route.charAt(0), waitsForReplica: false };
    const instance = await openBullMq(settings, workload.valueBytes);
    return { connections: instance.callers.map(connectionOf), close: () => instance.finish() };
  }
  const each = (open: (client: number) => Connection | Promise<Connection>): Promise<Connection[]> =>
    Array.fromAsync({ length: workload.clients }, (_, client) => open(client));
  switch (route) {
    case 'Redis port':
      return { connections: await each((client) => running.connect(workload, client)) };
    case 'gateway':
      return { connections: await each((client) => connectResp(HOST, port, workload, client)) };
    case 'HTTP':
      return { connections: await each((client) => connectHttp(url, workload, client)) };
    case 'connect()': {
      const kv = await openClient(program, url);
      return { connections: await each((client) => callerOf(kv, workload, client)), close: () => kv.close() };
    }
  }
}

async function measure({ workload }: Load, subject: Subject, duration: number): Promise<Sample> {
  const { system, route, connections } = subject;
  const { leader, followers, settle } = system.running;
  if (OPERATIONS[workload.verb].grows) await ask(leader, 'DEL', COLLECTION);
  const processes = [leader, ...followers].map((server) => server.process);
  if (route === 'gateway' && system.gateway !== undefined) processes.push(system.gateway.program.child);
  const watches = processes.map(({ pid }) => watchUsage(pid));
  const { operations, opsPerSecond } = await runClients(
    connections,
    1,
    randomKeysFor(workload.keys, duration),
  );
  // A snapshot that the load has started is part of its cost.
  await settle();
  const [leaderUs = 0, ...others] = watches.map((since) => since(operations).cpuUs);
  if (system.name !== 'Redis' && !(await isLeader(leader)))
    throw new Error('the leader changed during a measurement; run the benchmark on an idle machine');
  return { rate: opsPerSecond, leader: leaderUs, servers: others.reduce((sum, us) => sum + us, leaderUs) };
}

function lineOf(load: Load, route: Route, subjects: readonly Subject[]): string[] {
  const figure = (name: System['name'], field: keyof Sample): number => {
    const found = subjects.find(
      (each) => each.system.name === name && each.route === routeAt(each.system, route),
    );
    return median(found?.samples.map((sample) => sample[field]));
  };
  const own = (['rate', 'leader', 'servers'] as const).map((field) => figure('kvorum', field));
  const ratios = (['Redis', 'other'] as const).flatMap((peer) =>
    (['rate', 'leader'] as const).map((field) => figure('kvorum', field) / figure(peer, field)),
  );
  return [load.title, route, ...[...own, ...ratios].map(short)];
}
