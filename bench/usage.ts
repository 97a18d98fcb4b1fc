/** CPU time and memory of a process, from Linux's /proc. Without /proc every figure is NaN. */
import { readdirSync, readFileSync } from 'node:fs';

/** Unit of the times in /proc/PID/stat. */
const TICK_US = 10_000;

/** CPU times are for one operation, user and system together. */
export interface Usage {
  readonly cpuUs: number;
  readonly busiestThreadUs: number;
  readonly mainThreadUs: number;
  /** Only user time, of all threads. The kernel samples it, so it needs a measurement of several seconds. */
  readonly userUs: number;
  readonly residentMb: number;
}

/** Starts to measure a process. The returned function gives the usage since then. */
export function watchUsage(pid: number | undefined): (operations: number) => Usage {
  // Tick counts are not used for the load generator: the servers are its children, so its count would include
  // theirs.
  const isGenerator = pid === process.pid;
  const [threads, ticks, userTicks] = [threadTimes(pid), ticksOf(pid), userTicksOf(pid)];
  return (operations) => {
    const byThread = new Map([...threadTimes(pid)].map(([id, us]) => [id, us - (threads.get(id) ?? 0)]));
    const spent = [...byThread.values()];
    // Ticks are coarse, but include threads and children that have exited, such as the fork in which Redis
    // rewrites its log. Rounding adds up to one tick each of user and system time.
    const atLeast = isGenerator ? 0 : (ticksOf(pid) - ticks - 2) * TICK_US;
    return {
      cpuUs: spent.length === 0 ? Number.NaN : Math.max(sum(spent), atLeast) / operations,
      busiestThreadUs: spent.length === 0 ? Number.NaN : Math.max(...spent) / operations,
      mainThreadUs: (byThread.get(String(pid)) ?? Number.NaN) / operations,
      userUs: ((userTicksOf(pid) - userTicks) * TICK_US) / operations,
      residentMb: residentMb(pid),
    };
  };
}

/** The CPU time of this process's children that have exited, in µs. */
export function childrenUs(): number {
  return sum(statTimes(process.pid).slice(2)) * TICK_US;
}

/** `VmHWM`: the peak since the process started. `RssFile`: mapped files, such as the executable. */
export function residentMb(pid: number | undefined, field: 'VmRSS' | 'VmHWM' | 'RssFile' = 'VmRSS'): number {
  return (Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(read(`${pid}/status`))?.[1]) * 1024) / 1e6;
}

/** Returns the CPU time of each live thread, in µs. */
function threadTimes(pid: number | undefined): Map<string, number> {
  const times = new Map<string, number>();
  for (const id of process.platform === 'linux' ? readdirSync(`/proc/${pid}/task`) : []) {
    const ns = Number.parseInt(read(`${pid}/task/${id}/schedstat`), 10);
    if (!Number.isNaN(ns)) times.set(id, ns / 1000);
  }
  return times;
}

/** Returns utime, stime, cutime and cstime. */
function statTimes(pid: number | string | undefined): number[] {
  const stat = read(`${pid}/stat`);
  return stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15)
    .map(Number);
}

function userTicksOf(pid: number | undefined): number {
  return statTimes(pid)[0] ?? Number.NaN;
}

function ticksOf(pid: number | string | undefined): number {
  const children = read(`${pid}/task/${pid}/children`).match(/\d+/g) ?? [];
  return sum(statTimes(pid)) + sum(children.map(ticksOf));
}

/** Reads a file in /proc. Returns '' for a thread or child that has just exited. */
function read(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'latin1');
  } catch {
    return '';
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
