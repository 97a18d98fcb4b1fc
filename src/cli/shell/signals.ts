/** The signals that are forwarded to a command, and the exit codes that stand for signals. */
import { constants } from 'node:os';

/** Signals that ask a program to end, and others that are only passed on. */
export const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM'];
export const OTHER_SIGNALS: readonly NodeJS.Signals[] = ['SIGUSR1', 'SIGUSR2', 'SIGWINCH'];

export interface ExitStatus {
  /** As a shell reports it: 128 plus the number of the signal that ended the command. */
  readonly code: number;
  readonly signal: NodeJS.Signals | null;
}

export function statusOf(signal: NodeJS.Signals): ExitStatus {
  return { code: 128 + constants.signals[signal], signal };
}

const TIMEOUT_CODE = 124;
const SIGNAL_MAX = 64;

/** Whether a signal or the program `timeout` has ended the command before it was done. */
export function isInterrupted({ code }: ExitStatus): boolean {
  return code === TIMEOUT_CODE || (code > 128 && code <= 128 + SIGNAL_MAX);
}

/**
 * Sets the exit code. After SIGINT, ends by that signal instead, because a shell continues its script
 * otherwise. Call when nothing listens for it.
 */
export function exitAs({ code, signal }: ExitStatus): void {
  process.exitCode = code;
  if (signal === 'SIGINT') process.kill(process.pid, signal);
}

/** Listens for the signals until the returned function is called. */
export function onSignals(
  signals: readonly NodeJS.Signals[],
  listener: (signal: NodeJS.Signals) => void,
): () => void {
  for (const signal of signals) process.on(signal, listener);
  return () => signals.forEach((signal) => process.off(signal, listener));
}
