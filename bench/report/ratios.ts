/** Ratios between systems and between sizes, from the medians of one run. */
import {
  busiestProcessOf,
  type Figure,
  leaderCpuOf,
  median,
  rateOf,
  type Report,
  type Sample,
  sizeResult,
  totalCpuOf,
} from '../results.ts';
import { titleOf, type Workload, workloadOf } from '../workloads.ts';
import { short, table } from './text.ts';

type Row = readonly [title: string, values: readonly number[]];

const [SET, GET] = [workloadOf('SET'), workloadOf('GET')];
const SINGLE_SET = workloadOf('SET', { clients: 1 });
const PLAIN = [SET, GET];
const PIPELINED = (['SET', 'GET', 'LPUSH', 'ZADD', 'HSET'] as const).map((verb) =>
  workloadOf(verb, { pipeline: 16 }),
);

/** Returns a table with a column for each build of kvorum, without the rows that the run has not measured. */
export function ratiosOf(report: Report): string {
  const builds = ['kvorum', 'other'].filter((build) =>
    report.systems.some(({ name }) => name.startsWith(build)),
  );
  const columns = builds.map((build) => [...commandRows(report, build), ...sizeRows(report, build)]);
  const rows = (columns[0] ?? []).flatMap(([title, values], at) => {
    const cells = columns.map((column) => column[at]?.[1].map(short).join(' / ') ?? '');
    return values.some(Number.isFinite) ? [[title, ...cells]] : [];
  });
  return table(['ratio', ...builds], rows);
}

function commandRows({ results }: Report, build: string): Row[] {
  const [one, three] = [`${build}-1`, `${build}-3`];
  const row = (
    title: string,
    workloads: readonly Workload[],
    of: (sample: Sample) => number,
    [above, below]: readonly [string, string],
  ): Row => {
    const value = (system: string, workload: Workload): number =>
      median(
        results
          .find((result) => result.system === system && titleOf(result.workload) === titleOf(workload))
          ?.samples.map(of),
      );
    return [
      `${title}: ${workloads.map(({ verb }) => verb).join(' / ')} c=${workloads[0]?.clients} P=${workloads[0]?.pipeline}`,
      workloads.map((workload) => value(above, workload) / value(below, workload)),
    ];
  };
  return [
    row('CPU, one node ÷ Redis', [SINGLE_SET], leaderCpuOf, [one, 'redis-1']),
    row('CPU, one node ÷ Redis', [SET], leaderCpuOf, [one, 'redis-1']),
    ...[[GET], PIPELINED].map((workloads) =>
      row('CPU, one node ÷ Redis', workloads, leaderCpuOf, [one, 'redis-1']),
    ),
    ...[[SINGLE_SET], PLAIN, PIPELINED].map((workloads) =>
      row('CPU, one node ÷ Redis 8', workloads, leaderCpuOf, [one, 'redis8-1']),
    ),
    ...[PLAIN, PIPELINED].map((workloads) =>
      row('CPU, leader ÷ one node', workloads, leaderCpuOf, [three, one]),
    ),
    // A projected rate is the inverse of a CPU time, so numerator and denominator are swapped.
    ...PLAIN.flatMap((workload) => [
      row('ops/s, three nodes ÷ etcd', [workload], rateOf, [three, 'etcd-3']),
      row('… projection for a core per process', [workload], busiestProcessOf, ['etcd-3', three]),
    ]),
    ...[SINGLE_SET, SET, workloadOf('SET', { pipeline: 16 })].map((workload) =>
      row('ops/s, three nodes ÷ Redis 8 with WAITAOF', [workload], rateOf, [three, 'redis8-3']),
    ),
    ...[[SINGLE_SET], PLAIN].map((workloads) =>
      row('CPU of all nodes, etcd ÷ three nodes', workloads, totalCpuOf, ['etcd-3', three]),
    ),
  ];
}

function sizeRows(report: Report, build: string): Row[] {
  return [...new Set(report.sizes.map(({ scenario }) => scenario))].flatMap((scenario) => {
    const value = (figure: Figure, name = build): number =>
      median(
        (
          sizeResult(report, `${name}-1`, scenario, figure) ??
          sizeResult(report, `${name}-3`, scenario, figure)
        )?.samples,
      );
    const against = (name: string, figure: Figure): number[] => [value(figure) / value(figure, name)];
    const divided = (above: Figure, below: Figure): number[] => [value(above) / value(below)];
    const rows: Row[] = [
      ['resident memory ÷ Redis', against('redis', 'resident MB')],
      ['resident memory when idle ÷ Redis', against('redis', 'resident MB when idle')],
      ['resident memory ÷ Redis 8', against('redis8', 'resident MB')],
      ['restart ÷ Redis', against('redis', 'restart s')],
      ['restart from a snapshot ÷ Redis', against('redis', 'restart from a snapshot s')],
      ['restart ÷ Redis 8', against('redis8', 'restart s')],
      ['SET p99 during a snapshot ÷ without', divided('SET p99 ms during a snapshot', 'SET p99 ms without')],
      ['SET/s at the end ÷ at a tenth', divided('SET/s at the end', 'SET/s at a tenth')],
      ['longest wait, ms', [value('longest wait ms')]],
      ['longest stall, ms', [value('longest stall ms')]],
      ...(['RANDOMKEY', 'SCAN step', 'INFO'] as const).map(
        (name): Row => [`${name} ÷ at a tenth`, divided(`${name} µs`, `${name} µs at a tenth`)],
      ),
    ];
    return rows.map(([title, ...rest]): Row => [`${scenario}: ${title}`, ...rest]);
  });
}
