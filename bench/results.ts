/**
 * Everything that a run has measured, which is also the format of its JSON. Every list of samples has one per
 * round.
 */
import type { Timing } from './load.ts';
import type { Usage } from './usage.ts';
import type { Workload } from './workloads.ts';

export interface Sample extends Timing {
  /** The leader first. */
  readonly servers: readonly Usage[];
  readonly generator: Usage;
}

export interface Result {
  readonly system: string;
  readonly workload: Workload;
  readonly samples: Sample[];
}

export type Figure =
  | 'resident MB'
  | `resident MB ${'when empty' | 'at the peak' | 'when idle'}`
  | `restart${'' | ' from a snapshot'}${'' | ' CPU'} s`
  | 'resident MB after the restart'
  | 'snapshot s'
  | 'SET p99 ms during a snapshot'
  | 'SET p99 ms without'
  | 'catch-up s'
  | 'SET/s at a tenth'
  | 'SET/s at the end'
  | 'longest wait ms'
  | 'resident MB at the end'
  | 'longest stall ms'
  | `${'RANDOMKEY' | 'SCAN step' | 'INFO'} µs${'' | ' at a tenth'}`
  | `${'SORT LIMIT' | 'SINTERSTORE'} ms${'' | ' at a tenth'}`
  | 'first page ms'
  | 'first page CPU ms'
  | '% of a core per node';

/** A figure of a scenario. */
export interface SizeResult {
  readonly system: string;
  /** The scenario's title, such as `1M keys`. */
  readonly scenario: string;
  readonly figure: Figure;
  readonly samples: number[];
}

export interface Report {
  readonly machine: string;
  readonly seconds: number;
  readonly rounds: number;
  /** Whether the systems got their load at the same time, on one core. */
  readonly together?: boolean;
  readonly systems: readonly { readonly name: string; readonly version: string; readonly promise: string }[];
  readonly results: Result[];
  readonly sizes: SizeResult[];
}

/** Returns NaN for no values. */
export function median(values: readonly number[] = []): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return ((sorted[Math.floor(middle)] ?? Number.NaN) + (sorted[Math.ceil(middle)] ?? Number.NaN)) / 2;
}

export function sizeResult(
  { sizes }: Report,
  system: string,
  scenario: string,
  figure: Figure,
): SizeResult | undefined {
  return sizes.find((size) => size.system === system && size.scenario === scenario && size.figure === figure);
}

export const rateOf = ({ opsPerSecond }: Sample): number => opsPerSecond;
export const leaderCpuOf = ({ servers }: Sample): number => servers[0]?.cpuUs ?? Number.NaN;
export const totalCpuOf = ({ servers }: Sample): number => servers.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
export const mainThreadOf = ({ servers }: Sample): number => servers[0]?.mainThreadUs ?? Number.NaN;
export const leaderUserTimeOf = ({ servers }: Sample): number => servers[0]?.userUs ?? Number.NaN;
export const busiestProcessOf = ({ servers }: Sample): number =>
  Math.max(...servers.map(({ cpuUs }) => cpuUs));
export const busiestThreadOf = ({ servers }: Sample): number =>
  Math.max(...servers.map(({ busiestThreadUs }) => busiestThreadUs));
