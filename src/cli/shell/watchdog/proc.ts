/** Reads processes from Linux's /proc; see proc_pid_stat(5). */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

export interface ProcessStat {
  readonly pid: number;
  /** The first 15 bytes of the program's name or of its title. */
  readonly name: string;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** In clock ticks since the boot. */
  readonly startedAt: number;
  readonly hasExited: boolean;
  /** The number of the signal that has ended the process; 0 for none, or if it belongs to another user. */
  readonly exitSignal: number;
}

/** Returns `null` instead of throwing: files in /proc vanish at any time, or belong to other users. */
export function tryRead<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

/** Also false if /proc belongs to another PID namespace, whose ids mean other processes. */
export const HAS_PROC: boolean = tryRead(() => readlinkSync('/proc/self')) === String(process.pid);

export function statOf(pid: number): ProcessStat | null {
  const text = HAS_PROC ? tryRead(() => readFileSync(`/proc/${pid}/stat`, 'latin1')) : null;
  if (text === null) return null;
  // The second field is the program's name in parentheses, and may contain any character.
  const nameEnd = text.lastIndexOf(')');
  const fields = text.slice(nameEnd + 2).split(' ');
  const field = (number: number): number => Number(fields[number - 3]);
  const threads = field(20);
  return {
    pid,
    name: text.slice(text.indexOf('(') + 1, nameEnd),
    parent: field(4),
    group: field(5),
    session: field(6),
    startedAt: field(22),
    hasExited: fields[0] === 'Z' && threads <= 1,
    exitSignal: field(52) & 0x7f,
  };
}

export function liveProcesses(): ProcessStat[] {
  return (HAS_PROC ? readdirSync('/proc') : [])
    .flatMap((name) => (/^\d+$/.test(name) ? (statOf(Number(name)) ?? []) : []))
    .filter(({ hasExited }) => !hasExited);
}
