/** What the cases of the benchmark of interfaces have in common. */
import { watchUsage } from '../usage.ts';

/** Resolves to the CPU time per item, in µs. */
export type Measurement = () => Promise<number>;

export interface Subjects {
  readonly kvorum: Measurement;
  readonly peer?: Measurement | undefined;
  close?(): Promise<unknown>;
}

export interface Case {
  readonly name: string;
  /** What the sizes count. The large size is 100 times the small one. */
  readonly unit: string;
  readonly smallSize: number;
  open(size: number): Promise<Subjects>;
}

/** Repeats `work` for at least `seconds`, and measures the given processes. */
export function repeated(
  pids: readonly (number | undefined)[],
  seconds: number,
  items: number,
  work: () => Promise<unknown>,
): Measurement {
  return async () => {
    const watches = pids.map(watchUsage);
    const end = performance.now() + 1000 * seconds;
    let count = 0;
    do {
      await work();
      count += items;
    } while (performance.now() < end);
    return watches.reduce((sum, since) => sum + since(count).cpuUs, 0);
  };
}

export function concurrently<T>(count: number, each: (at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => each(at)));
}
