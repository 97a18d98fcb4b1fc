/**
 * The command `npm run bench -- installed` measures the cluster that `kvorum init` installs, through the
 * gateway and HAProxy, beside Redis and etcd with TLS and the same HAProxy. It needs `haproxy`, and skips
 * etcd unless that is on the PATH too. The method is in docs/internals/benchmarking.md. The table goes to
 * stdout, and progress to stderr.
 *
 * ```
 * --redis8 PATH     a redis-server with TLS and WAITAOF
 * --against PATH    a second build of kvorum, shown as "other"
 * --lease TIME      also kvorum with this read-lease
 * --match REGEX     rows by title, such as "HAProxy: SET c=50 P=16" (50 clients, pipelines of 16)
 * --rounds N        the number of rounds (5)
 * --seconds N       the duration of a measurement, doubled at a fixed rate (1)
 * --warm-up N       the most seconds that a row may take to become steady (60)
 * --keys N          the number of keys, a tenth of which a cold cluster gets (100000)
 * ```
 */
import { eachKey, type Plan, randomKeysFor, runAtRate, withClients } from '../load.ts';
import { fail, matching, optionsOf, positive, programAt, requireWaitAof } from '../options.ts';
import { CLI } from '../processes.ts';
import { short, table } from '../report/text.ts';
import { median } from '../results.ts';
import { untilSteady, WARM_UP_SECONDS_MAX } from '../steady.ts';
import { versionOf } from '../systems.ts';
import { watchUsage } from '../usage.ts';
import { KEYS, titleOf, type Workload, workloadOf } from '../workloads.ts';
import { deployEtcd, deployKvorum, type Deployment, deployRedis, type Route } from './deployments.ts';

interface Row {
  readonly route: Route;
  readonly workload: Workload;
  /** Without a rate, each client sends its next request when it has the reply. */
  readonly perSecond?: number;
  readonly isCold?: true;
}

interface System {
  readonly name: string;
  readonly deploy: () => Promise<Deployment>;
}

const FIGURES = ['per second', 'p50 ms', 'p99 ms', 'nodes µs', 'leader µs', 'entrance µs', 'generator µs'];

const options = optionsOf({
  redis8: { type: 'string' },
  against: { type: 'string' },
  lease: { type: 'string' },
  match: { type: 'string', default: '' },
  rounds: { type: 'string', default: '5' },
  seconds: { type: 'string', default: '1' },
  'warm-up': { type: 'string', default: WARM_UP_SECONDS_MAX },
  keys: { type: 'string', default: `${KEYS}` },
});
const countOf = (flag: 'rounds' | 'keys'): number => Math.ceil(positive(flag, options[flag]));
const [rounds, keys] = [countOf('rounds'), countOf('keys')];
const [seconds, warmUpSeconds] = [
  positive('seconds', options.seconds),
  positive('warm-up', options['warm-up']),
];
const haproxyVersion =
  versionOf('haproxy', ['-v']) ?? fail('haproxy is not on the PATH; install it, or add /usr/sbin');
const systems = chosenSystems();
const rows = matching<Row>(
  options.match,
  [
    ...[{}, { clients: 1 }, { pipeline: 16 }].flatMap((shape) => [
      ...rowsOf('HAProxy', shape),
      ...rowsOf('gateway', shape),
    ]),
    ...[500, 2000].flatMap((perSecond) => rowsOf('HAProxy').map((row) => ({ ...row, perSecond }))),
    ...rowsOf('leader'),
    { route: 'leader', workload: workloadOf('GET', { keys, clients: 1 }) },
    ...rowsOf('follower'),
    { route: 'HAProxy', workload: workloadOf('SET', { keys: Math.ceil(keys / 10) }), isCold: true },
  ],
  rowTitle,
);
const samples: { row: Row; system: System; figures: number[] }[] = [];

await measureWarm(rows.filter(({ isCold }) => !isCold));
// Last, so that the load generator itself is warm.
for (const row of rows.filter(({ isCold }) => isCold)) await measureCold(row);
console.log(
  `Node ${process.versions.node}, HAProxy ${haproxyVersion}; medians of ${rounds} round(s). The last four columns are CPU time per request; the entrance is the gateway or HAProxy.\n`,
);
console.log(table(['load', 'system', ...FIGURES], rows.flatMap(linesOf)));

function chosenSystems(): System[] {
  const { redis8, against } = options;
  const build = (name: string, program: string, readLease?: string): System => ({
    name,
    deploy: () => deployKvorum(program, readLease),
  });
  const all = [build('kvorum', programAt(CLI))];
  if (options.lease !== undefined) all.push(build('with a lease', programAt(CLI), options.lease));
  if (against !== undefined) all.push(build('other', programAt(against)));
  if (redis8 === undefined) console.error('Redis is skipped; see --redis8');
  else all.push({ name: `Redis ${requireWaitAof(redis8)}`, deploy: () => deployRedis(redis8) });
  const etcdVersion = versionOf('etcd', ['--version']);
  if (etcdVersion === null) console.error('etcd is skipped, because it is not on the PATH');
  else all.push({ name: `etcd ${etcdVersion}`, deploy: deployEtcd });
  return all;
}

function rowsOf(route: Route, shape: Partial<Workload> = {}): Row[] {
  return (['SET', 'GET'] as const).map((verb) => ({ route, workload: workloadOf(verb, { keys, ...shape }) }));
}

function rowTitle({ route, workload, perSecond, isCold }: Row): string {
  return `${route}: ${titleOf(workload)}${perSecond ? `, ${perSecond} per second` : ''}${isCold ? ', cold' : ''}`;
}

async function measureWarm(warmRows: readonly Row[]): Promise<void> {
  if (warmRows.length === 0) return;
  const running: { system: System; deployment: Deployment }[] = [];
  for (const system of systems) {
    showProgress(`starting ${system.name}`);
    const deployment = await system.deploy();
    running.push({ system, deployment });
    await deployment.fillKeys(workloadOf('SET', { keys }));
    for (const row of warmRows) if (deployment.ports[row.route] !== undefined) await warmUp(deployment, row);
  }
  for (let round = 1; round <= rounds; round++, running.reverse()) {
    showProgress(`round ${round} of ${rounds}`);
    for (const row of warmRows)
      for (const { system, deployment } of running) {
        if (deployment.ports[row.route] === undefined) continue;
        const figures = await measure(
          deployment,
          row,
          randomKeysFor(keys, row.perSecond === undefined ? seconds : 2 * seconds),
          randomKeysFor(keys, seconds / 5),
        );
        samples.push({ row, system, figures });
      }
  }
  for (const { deployment } of running) await deployment.stop();
}

function warmUp(deployment: Deployment, row: Row): Promise<void> {
  const costOf = async (window: number): Promise<number> =>
    (await measure(deployment, row, randomKeysFor(keys, window)))[FIGURES.indexOf('nodes µs')] ?? Number.NaN;
  return untilSteady(costOf, seconds, warmUpSeconds);
}

async function measureCold(row: Row): Promise<void> {
  for (let round = 1; round <= rounds; round++) {
    showProgress(`cold round ${round} of ${rounds}`);
    for (const system of round % 2 === 1 ? systems : systems.toReversed()) {
      const deployment = await system.deploy();
      samples.push({ row, system, figures: await measure(deployment, row, eachKey(0, row.workload.keys)) });
      await deployment.stop();
    }
  }
}

/** Returns the {@link FIGURES} of `plan`. `leadIn` runs before it on the same connections. */
async function measure(deployment: Deployment, row: Row, plan: Plan, leadIn?: Plan): Promise<number[]> {
  const { connect, ports, pids, haproxyPid, gatewayPid, settle } = deployment;
  const { route, workload, perSecond } = row;
  const figures = await withClients(
    workload,
    connect.bind(null, ports[route] ?? 0),
    async (run, connections) => {
      const load = perSecond === undefined ? run : (each: Plan) => runAtRate(connections, perSecond, each);
      if (leadIn !== undefined) await load(leadIn);
      const entrance = route === 'gateway' ? gatewayPid : haproxyPid;
      const groups = [pids, pids.slice(0, 1), [entrance], [process.pid]].map((group) =>
        group.map(watchUsage),
      );
      const { operations, opsPerSecond, p50Ms, p99Ms } = await load(plan);
      const cpuUs = groups.map((group) => group.reduce((sum, usage) => sum + usage(operations).cpuUs, 0));
      return [opsPerSecond, p50Ms, p99Ms, ...cpuUs];
    },
  );
  await settle();
  return figures;
}

function linesOf(row: Row): string[][] {
  const bySystem = Map.groupBy(
    samples.filter((sample) => sample.row === row),
    ({ system }) => system,
  );
  return Array.from(bySystem, ([{ name }, own]) => [
    rowTitle(row),
    name,
    ...FIGURES.map((_, at) => short(median(own.map(({ figures }) => figures[at] ?? Number.NaN)))),
  ]);
}

function showProgress(text: string): void {
  console.error(`${text}, after ${Math.round(process.uptime())} s`);
}
