/** The Markdown tables of the applications. */
import { short } from '../report/text.ts';
import { median } from '../results.ts';
import { isKvorum, type Sample, type Target, TITLES } from './measure.ts';

export interface Row {
  readonly name: Target['name'];
  readonly samples: readonly Sample[];
}

const UNEQUAL = '†';
const FIGURES = [
  'opsPerSecond',
  'p50Ms',
  'p99Ms',
  'cpuUs',
  'leaderCpuUs',
  'leaderMainThreadUs',
  'generatorCpuUs',
  'entries',
] as const;

/** `results` has the rows of each application. */
export function loadTable(results: ReadonlyMap<string, readonly Row[]>): string {
  const lines = [
    '| application | clients of | synced on | ops/s | p50, ms | p99, ms | CPU, µs | of which the leader | its main thread | generator, µs | log entries | ops/s ÷ Redis | CPU ÷ Redis |',
    `|---|---|${'--:|'.repeat(11)}`,
  ];
  for (const [application, rows] of results) {
    const equal = rows.find(({ name }) => name === 'waitaof');
    const redis = equal ?? rows.find(({ name }) => name === 'asynchronous');
    for (const row of rows) {
      const ratio = (field: keyof Sample): string =>
        redis === undefined || !isKvorum(row)
          ? ''
          : short(medianOf(row, field) / medianOf(redis, field)) + (equal === undefined ? ` ${UNEQUAL}` : '');
      lines.push(
        lineOf([
          row === rows[0] ? application : '',
          TITLES[row.name],
          row.name === 'asynchronous' ? '1' : '2',
          ...FIGURES.map((field) => short(medianOf(row, field))),
          ratio('opsPerSecond'),
          ratio('cpuUs'),
        ]),
      );
    }
  }
  if (lines.some((line) => line.includes(UNEQUAL)))
    lines.push(
      '',
      `${UNEQUAL} Durability is not equal: this ratio is to asynchronous Redis, which waits for no replica.`,
    );
  return lines.join('\n');
}

/** `results` has a figure for each application and target. */
export function roundTripTable(
  targets: readonly Target[],
  results: ReadonlyMap<string, ReadonlyMap<Target, number>>,
): string {
  return [
    lineOf(['round trips per operation', ...targets.map(({ name }) => TITLES[name])]),
    `|---|${'--:|'.repeat(targets.length)}`,
    ...[...results].map(([application, counts]) =>
      lineOf([application, ...targets.map((target) => counts.get(target)?.toFixed(1) ?? '–')]),
    ),
  ].join('\n');
}

function medianOf({ samples }: Row, field: keyof Sample): number {
  return median(samples.map((sample) => sample[field]));
}

function lineOf(cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |`;
}
