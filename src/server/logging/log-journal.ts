/** Tells systemd's journal the priority of each line, for `journalctl -p`: see sd-daemon(3). */
import { fstatSync } from 'node:fs';

/** The syslog priority for each level of pino from `info` upwards. */
const PRIORITIES: Readonly<Record<number, number>> = { 30: 6, 40: 4, 50: 3, 60: 2 };
const DEBUG_PRIORITY = 7;

/**
 * Whether the journal reads `fd`. The variable alone does not tell, because redirected children inherit it.
 */
export function isJournal(fd: number): boolean {
  const { dev, ino } = fstatSync(fd, { bigint: true });
  return process.env['JOURNAL_STREAM'] === `${dev}:${ino}`;
}

/** Starts each line with the prefix for a level of pino. The journal removes it. */
export function withPriority(level: number, lines: string): string {
  return lines.replaceAll(/[^\n]+/g, `<${PRIORITIES[level] ?? DEBUG_PRIORITY}>$&`);
}
