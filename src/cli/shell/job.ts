/**
 * A command that runs in a process group of its own, so that signals reach everything that it has started.
 * The group is killed if this process dies, even by SIGKILL.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { note } from '../visible.ts';
import { EXIT } from './flags.ts';

/** Signals that ask a program to end, and others that are only passed on. */
export const STOP_SIGNALS = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM'] as const;
const OTHER_SIGNALS = ['SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const;
const GROUP_CHECK_MS = 10;
/** Identifies the command in its environment. */
const JOB_VARIABLE = '_KVORUM_JOB';
/**
 * Reads a process group, and kills it when the input ends. If this process has died between starting the
 * command and writing its group, finds the command by its environment instead.
 */
const WATCHDOG = `
  if read -r groups; then read -r _
  else groups=$(grep -lF "${JOB_VARIABLE}=$0" /proc/[0-9]*/environ | cut -d / -f 3); fi
  for group in $groups; do kill -s KILL -- "-$group"; done`;

export interface JobOptions {
  /** Added to the environment. */
  readonly variables?: Readonly<Record<string, string>>;
  /** All of the standard input. Default: that of this process. */
  readonly input?: string;
  /** After a stop signal: how long other processes of the group may outlive the command, in ms. */
  readonly graceMs: number;
  /** Called before a suspended command continues. */
  readonly beforeResume?: () => void;
}

export interface JobResult {
  /** As a shell reports it: 128 plus the number of the signal that ended the command. */
  readonly code: number;
  readonly signal: NodeJS.Signals | null;
  readonly hasStarted: boolean;
}

export function exitCodeOf(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/**
 * Sets the exit code. After SIGINT, ends by that signal instead, because a shell continues its script
 * otherwise. Call when nothing listens for it.
 */
export function exitAs({ code, signal }: Pick<JobResult, 'code' | 'signal'>): void {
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

export class Job {
  /** Resolves when the command has exited; after a stop signal, when its whole group has. */
  readonly ended: Promise<JobResult>;
  #group: number | undefined;
  #isStopping = false;
  #isKilled = false;

  constructor(argv: readonly string[], options: JobOptions) {
    this.ended = this.#run(argv, options);
  }

  /** Signals the group. Returns false if it has no processes. */
  signal(signal: NodeJS.Signals | 0): boolean {
    this.#isStopping ||= STOP_SIGNALS.some((each) => each === signal);
    this.#isKilled ||= signal === 'SIGKILL';
    try {
      return this.#group !== undefined && process.kill(-this.#group, signal);
    } catch {
      return false;
    }
  }

  async #run([program = '', ...args]: readonly string[], options: JobOptions): Promise<JobResult> {
    const { variables, input, graceMs, beforeResume } = options;
    const id = randomUUID();
    const watchdog = startWatchdog(id);
    const stopForwarding = onSignals([...STOP_SIGNALS, ...OTHER_SIGNALS, 'SIGTSTP'], (signal) => {
      if (signal !== 'SIGTSTP') return void this.signal(signal);
      // Ctrl-Z reaches only this process. The second call returns when it is continued.
      this.signal('SIGSTOP');
      process.kill(process.pid, 'SIGSTOP');
      beforeResume?.();
      this.signal('SIGCONT');
    });
    try {
      const child = spawn(program, args, {
        detached: true,
        stdio: [input === undefined ? 'inherit' : 'pipe', 'inherit', 'inherit'],
        env: { ...process.env, ...variables, [JOB_VARIABLE]: id },
      });
      this.#group = child.pid;
      watchdog.stdin?.write(child.pid === undefined ? '' : `${child.pid}\n`);
      // The command need not read its input.
      child.stdin?.on('error', () => {}).end(input);
      const result = await resultOf(child);
      if (this.#isStopping) await this.#endGroup(graceMs);
      return result;
    } catch (error) {
      const isMissing = program === '' || (error as NodeJS.ErrnoException).code === 'ENOENT';
      const missing = program.includes(' ')
        ? "not found; for a shell command, use -- sh -c '…'"
        : 'not found';
      note(
        `kvorum: cannot run ${JSON.stringify(program)}: ${isMissing ? missing : (error as Error).message}`,
      );
      return { code: isMissing ? EXIT.notFound : EXIT.notExecutable, signal: null, hasStarted: false };
    } finally {
      stopForwarding();
      watchdog.kill('SIGKILL');
      this.#group = undefined;
    }
  }

  async #endGroup(graceMs: number): Promise<void> {
    const until = performance.now() + graceMs;
    while (!this.#isKilled && this.signal(0) && performance.now() < until) await sleep(GROUP_CHECK_MS);
    this.signal('SIGKILL');
  }
}

function resultOf(child: ChildProcess): Promise<JobResult> {
  return new Promise((resolve, reject) => {
    child.on('error', reject).on('exit', (code, signal) => {
      resolve({ code: signal === null ? (code ?? 0) : exitCodeOf(signal), signal, hasStarted: true });
    });
  });
}

/**
 * The input of the watchdog ends when this process does. An image without a shell runs without a watchdog.
 */
function startWatchdog(id: string): ChildProcess {
  const watchdog = spawn('/bin/sh', ['-c', WATCHDOG, id], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  watchdog.on('error', () => {}).stdin.on('error', () => {});
  return watchdog;
}
