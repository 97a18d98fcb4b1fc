/** Ratios between systems and between sizes, from the medians of one run, with kvorum's goals. */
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

type Row = readonly [title: string, relation: '≤' | '≥', goal: number | null, values: readonly number[]];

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
  const rows = (columns[0] ?? []).flatMap(([title, relation, goal, values], at) => {
    if (!values.some(Number.isFinite)) return [];
    const cells = columns.map((column) => column[at]?.[3].map(short).join(' / ') ?? '');
    if (goal === null) return [[title, ...cells, '', '']];
    const met = values.map((value) => {
      if (!Number.isFinite(value)) return '–';
      return (relation === '≤' ? value <= goal : value >= goal) ? 'yes' : 'no';
    });
    return [[title, ...cells, `${relation} ${goal}`, met.join(' / ')]];
  });
  return table(['ratio', ...builds, 'goal', 'met'], rows);
}

function commandRows({ results }: Report, build: string): Row[] {
  const [one, three] = [`${build}-1`, `${build}-3`];
  const row = (
    title: string,
    relation: Row[1],
    goal: Row[2],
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
      relation,
      goal,
      workloads.map((workload) => value(above, workload) / value(below, workload)),
    ];
  };
  return [
    row('CPU, one node ÷ Redis', '≤', 2.2, [SINGLE_SET], leaderCpuOf, [one, 'redis-1']),
    row('CPU, one node ÷ Redis', '≤', 1.65, [SET], leaderCpuOf, [one, 'redis-1']),
    ...[[GET], PIPELINED].map((workloads) =>
      row('CPU, one node ÷ Redis', '≤', null, workloads, leaderCpuOf, [one, 'redis-1']),
    ),
    ...[[SINGLE_SET], PLAIN, PIPELINED].map((workloads) =>
      row('CPU, one node ÷ Redis 8', '≤', null, workloads, leaderCpuOf, [one, 'redis8-1']),
    ),
    ...[PLAIN, PIPELINED].map((workloads) =>
      row('CPU, leader ÷ one node', '≤', 1.3, workloads, leaderCpuOf, [three, one]),
    ),
    // A projected rate is the inverse of a CPU time, so numerator and denominator are swapped.
    ...(
      [
        [SET, 8],
        [GET, 12],
      ] as const
    ).flatMap(([workload, goal]) => [
      row('ops/s, three nodes ÷ etcd', '≥', goal, [workload], rateOf, [three, 'etcd-3']),
      row('… projection for a core per process', '≥', goal, [workload], busiestProcessOf, ['etcd-3', three]),
    ]),
    ...[[SINGLE_SET], PLAIN].map((workloads) =>
      row('CPU of all nodes, etcd ÷ three nodes', '≥', null, workloads, totalCpuOf, ['etcd-3', three]),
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
      [
        'resident memory ÷ Redis',
        '≤',
        scenario.includes('stream') ? 2.5 : 2,
        against('redis', 'resident MB'),
      ],
      ['resident memory when idle ÷ Redis', '≤', null, against('redis', 'resident MB when idle')],
      ['resident memory ÷ Redis 8', '≤', null, against('redis8', 'resident MB')],
      ['restart ÷ Redis', '≤', 1, against('redis', 'restart s')],
      ['restart from a snapshot ÷ Redis', '≤', 1, against('redis', 'restart from a snapshot s')],
      ['restart ÷ Redis 8', '≤', null, against('redis8', 'restart s')],
      [
        'SET p99 during a snapshot ÷ without',
        '≤',
        2,
        divided('SET p99 ms during a snapshot', 'SET p99 ms without'),
      ],
      ['SET/s at the end ÷ at a tenth', '≥', 0.8, divided('SET/s at the end', 'SET/s at a tenth')],
      ['longest wait, ms', '≤', 50, [value('longest wait ms')]],
      ['longest stall, ms', '≤', 100, [value('longest stall ms')]],
      ['accepted', '≥', 1_200_000, [value('accepted')]],
      ...(['RANDOMKEY', 'SCAN step', 'INFO'] as const).map(
        (name): Row => [`${name} ÷ at a tenth`, '≤', 1.5, divided(`${name} µs`, `${name} µs at a tenth`)],
      ),
    ];
    return rows.map(([title, ...rest]): Row => [`${scenario}: ${title}`, ...rest]);
  });
}
