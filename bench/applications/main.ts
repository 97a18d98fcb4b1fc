/**
 * The command `npm run bench -- applications` runs BullMQ, a list queue, a rate limiter and sessions on three
 * proxies, and on Redis with two replicas. It needs `npm ci --prefix test/suites/libraries`. The method is in
 * docs/internals/benchmarking.md. The tables go to stdout, and progress to stderr.
 *
 * ```
 * --redis8 PATH          a redis-server with WAITAOF; without it, only kvorum runs
 * --match REGEX          applications by name
 * --callers N            operations in flight (50)
 * --round-trips a,b      ms added between the nodes, with one table for each (0,2)
 * --long-round-trip N    ms added to count sequential round trips; 0 skips that table (100)
 * --rounds N             the number of rounds (3)
 * --seconds N            the duration of a measurement (1)
 * --warm-up N            the most seconds that a row may take to become steady (60)
 * ```
 */
import { fail, matching, optionsOf, positive, requireWaitAof } from '../options.ts';
import { untilSteady, WARM_UP_SECONDS_MAX } from '../steady.ts';
import { deploy, roundTripsOf, type Sample, type Target, underLoad } from './measure.ts';
import { loadTable, roundTripTable, type Row } from './report.ts';
import { type Application, APPLICATIONS, type Instance } from './workloads.ts';

const options = optionsOf({
  redis8: { type: 'string' },
  match: { type: 'string', default: '' },
  callers: { type: 'string', default: '50' },
  'round-trips': { type: 'string', default: '0,2' },
  'long-round-trip': { type: 'string', default: '100' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '1' },
  'warm-up': { type: 'string', default: WARM_UP_SECONDS_MAX },
});
const applications = matching(options.match, APPLICATIONS, ({ name }) => name);
const [callers, rounds] = [
  Math.ceil(positive('callers', options.callers)),
  Math.ceil(positive('rounds', options.rounds)),
];
const [seconds, warmUpSeconds] = [
  positive('seconds', options.seconds),
  positive('warm-up', options['warm-up']),
];
const roundTrips = options['round-trips'].split(',').map((text) => delayOf('round-trips', text));
const longRoundTripMs = delayOf('long-round-trip', options['long-round-trip']);

console.log(
  `Node ${process.versions.node}, ${describeRedis()}; ${callers} callers; medians of ${rounds} round(s) of ${seconds} s.`,
);
for (const roundTripMs of roundTrips) await reportLoad(roundTripMs);
if (longRoundTripMs > 0) await reportRoundTrips(longRoundTripMs);

async function reportLoad(roundTripMs: number): Promise<void> {
  const deployment = await deploy(roundTripMs, options.redis8);
  const results = new Map<string, Row[]>();
  for (const application of applications) {
    showProgress(application, roundTripMs);
    results.set(application.name, await measureRounds(application, deployment.targets));
  }
  await deployment.stop();
  console.log(`\n${captionOf(roundTripMs, deployment.measuredRoundTripMs)}\n\n${loadTable(results)}`);
}

async function measureRounds(application: Application, targets: readonly Target[]): Promise<Row[]> {
  const rows: (Target & { instance: Instance; samples: Sample[] })[] = [];
  for (const target of supported(application, targets)) {
    const instance = await open(application, target, callers);
    await untilSteady(
      async (window) => (await underLoad(target, instance, window)).cpuUs,
      seconds,
      warmUpSeconds,
    );
    rows.push({ ...target, instance, samples: [] });
  }
  for (let round = 0; round < rounds; round++)
    for (const row of round % 2 === 0 ? rows : rows.toReversed())
      row.samples.push(await underLoad(row, row.instance, seconds));
  for (const { instance } of rows) await instance.finish();
  return rows;
}

async function reportRoundTrips(roundTripMs: number): Promise<void> {
  const deployment = await deploy(roundTripMs, options.redis8);
  const { targets, measuredRoundTripMs } = deployment;
  const results = new Map<string, Map<Target, number>>();
  for (const application of applications) {
    showProgress(application, roundTripMs);
    const counts = new Map<Target, number>();
    for (const target of supported(application, targets)) {
      const instance = await open(application, target, 1);
      counts.set(target, await roundTripsOf(target, instance, measuredRoundTripMs));
      await instance.finish();
    }
    results.set(application.name, counts);
  }
  await deployment.stop();
  console.log(`\n${captionOf(roundTripMs, measuredRoundTripMs)}\n\n${roundTripTable(targets, results)}`);
}

function supported({ canWaitForReplica }: Application, targets: readonly Target[]): Target[] {
  return targets.filter(({ name }) => canWaitForReplica || name !== 'waitaof');
}

function open(application: Application, { name, port }: Target, callers: number): Promise<Instance> {
  const prefix = `${name.charAt(0)}-${application.name}`;
  return application.open({ port, callers, prefix, waitsForReplica: name === 'waitaof' });
}

function captionOf(roundTripMs: number, measuredMs: number): string {
  return roundTripMs === 0
    ? 'Without delay between the nodes:'
    : `With a round trip of ${roundTripMs} ms between the nodes (measured: ${measuredMs.toFixed(1)} ms):`;
}

function showProgress({ name }: Application, roundTripMs: number): void {
  console.error(`${name}, round trip +${roundTripMs} ms, after ${Math.round(process.uptime())} s`);
}

function describeRedis(): string {
  if (options.redis8 === undefined) return 'no Redis (see --redis8)';
  return `Redis ${requireWaitAof(options.redis8)}`;
}

/** Each direction takes half, and timers count whole milliseconds. */
function delayOf(flag: string, text: string): number {
  return /^\d*[02468]$/.test(text) ? Number(text) : fail(`--${flag}: ${text} is not an even number of ms`);
}
