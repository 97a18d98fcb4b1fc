/** The Markdown tables of the memory benchmark. */
import { short, table } from '../report/text.ts';
import type { Result } from './measure.ts';

/** The results of all systems, by the name of the shape. */
export type Results = ReadonlyMap<string, readonly Result[]>;

export function reportOf(results: Results, memoryBytes: number): string {
  const failures = [...results].flatMap(([shape, all]) =>
    all.flatMap(({ system, failure }) =>
      failure === undefined ? [] : [`Failed: ${system.name}, ${shape}, ${failure}`],
    ),
  );
  return [capacityTable(results, memoryBytes), costTable(results), upgradeTable(results), ...failures]
    .filter((part) => part !== '')
    .join('\n\n');
}

function capacityTable(results: Results, memoryBytes: number): string {
  const rows = [...results].flatMap(([shape, all]) =>
    all.map(({ system, levels, peakBytes, stallMs, restart }, at) => {
      const full = levels.at(-1);
      const own = system.kind === 'kvorum' ? full : undefined;
      const inRedis = resultOf(all, 'redis')?.levels.find(({ keys }) => keys === own?.keys);
      return [
        at === 0 ? shape : '',
        system.name,
        full?.keys.toLocaleString('en') ?? '–',
        figure(inRedis && memoryBytes / inRedis.used),
        ...[full?.used, own?.data, own?.limit, peakBytes].map(mebibytes),
        ...[stallMs, restart?.seconds, restart?.cpuSeconds].map(figure),
      ];
    }),
  );
  const memory = ['`--memory` ÷ Redis', 'used, MiB', 'data, MiB', 'limit, MiB', 'peak, MiB'];
  return table(['data', 'system', 'keys', ...memory, 'stall, ms', 'restart, s', 'restart CPU, s'], rows);
}

function costTable(results: Results): string {
  const systems = [...new Set([...results.values()].flat().map(({ system }) => system.name))];
  const peers = systems.includes('kvorum') ? systems.filter((name) => name !== 'kvorum') : [];
  const rows = [...results].flatMap(([shape, all]) =>
    [...new Set(all.flatMap(({ costs }) => [...costs.keys()]))].map((operation, at) => {
      const cost = (name: string): number => resultOf(all, name)?.costs.get(operation) ?? Number.NaN;
      const figures = [...systems.map(cost), ...peers.map((name) => cost('kvorum') / cost(name))];
      return [at === 0 ? shape : '', operation, ...figures.map(figure)];
    }),
  );
  return table(['CPU, µs', 'operation', ...systems, ...peers.map((name) => `÷ ${name}`)], rows);
}

function upgradeTable(results: Results): string {
  const rows = [...results].flatMap(([shape, all]) => {
    const upgrade = resultOf(all, 'other')?.upgrade;
    if (upgrade === undefined) return [];
    const { data, limit, peakBytes, seconds, cpuSeconds } = upgrade;
    return [[shape, ...[data, limit, peakBytes].map(mebibytes), figure(seconds), figure(cpuSeconds)]];
  });
  return table(
    ['after the upgrade', 'data, MiB', 'limit, MiB', 'peak, MiB', 'start, s', 'start CPU, s'],
    rows,
  );
}

function resultOf(results: readonly Result[], name: string): Result | undefined {
  return results.find(({ system }) => system.name === name);
}

function figure(value = Number.NaN): string {
  return short(value);
}

function mebibytes(bytes = Number.NaN): string {
  return short(bytes / 2 ** 20);
}
