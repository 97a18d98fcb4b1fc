/** Limits the CPU time of a process as a container runtime does, with a cgroup below that of this process. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The default of Linux, Docker and Kubernetes. */
const PERIOD_US = 100_000;

export class CpuQuota {
  readonly #directory: string;

  /** Throws without permission to create a cgroup. */
  constructor(name: string) {
    const own = readFileSync('/proc/self/cgroup', 'utf8');
    const v1 = /^\d+:cpu(?:,cpuacct)?:(.*)$/m.exec(own)?.[1];
    const parent = v1 === undefined ? (/^0::(.*)$/m.exec(own)?.[1] ?? '') : join('cpu', v1);
    this.#directory = join('/sys/fs/cgroup', parent, `kvorum-${process.pid}-${name}`);
    mkdirSync(this.#directory);
  }

  limit(pid: number, cores: number): void {
    const file = ['cpu.max', 'cpu.cfs_quota_us'].map((name) => join(this.#directory, name)).find(existsSync);
    if (file === undefined) throw new Error(`the cpu controller is not enabled for ${this.#directory}`);
    writeFileSync(file, `${Math.round(cores * PERIOD_US)}`);
    writeFileSync(join(this.#directory, 'cgroup.procs'), `${pid}`);
  }

  /** The share of periods in which the process used up its quota. */
  throttledShare(): number {
    const stat = readFileSync(join(this.#directory, 'cpu.stat'), 'utf8');
    const count = (name: string) => Number(new RegExp(`^${name} (\\d+)`, 'm').exec(stat)?.[1]);
    return count('nr_throttled') / count('nr_periods');
  }

  /** Call after the process has exited. */
  remove(): void {
    rmdirSync(this.#directory);
  }
}
