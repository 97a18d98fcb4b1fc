/**
 * Runs a command through the watchdog (`watchdog/main.ts`), and forwards signals to it. If either of the two
 * processes dies, the other kills the job.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { programFile } from '../../server/package-files.ts';
import { CliError } from '../../common/cli-error.ts';
import { note } from '../visible.ts';
import { EXIT } from './flags.ts';
import { deletedWorkingDirectory, inheritedStdio, inheritedVariables, requireUtf8 } from './inheritance.ts';
import { type ExitStatus, onSignals, OTHER_SIGNALS, statusOf, STOP_SIGNALS } from './signals.ts';
import { JOB_VARIABLE, JobProcesses } from './watchdog/job-processes.ts';
import type { Deadline, WatchdogEvent, WatchdogRequest } from './watchdog/messages.ts';

export interface JobOptions {
  /** Added to the environment. */
  readonly variables?: Readonly<Record<string, string>>;
  /** All of the standard input. Default: that of this process. */
  readonly input?: string;
  /** After a stop signal: how long other processes of the job may outlive the command. */
  readonly graceMs: number;
  readonly deadline?: Deadline;
  /** Called when the deadline has passed. */
  readonly onExpired?: () => void;
}

export interface JobResult extends ExitStatus {
  /** False if the command could not be started, or the watchdog has died. The reason has been printed. */
  readonly canRunAgain: boolean;
}

export class Runner {
  readonly program: string;
  readonly #argv: readonly string[];
  readonly #stdio = inheritedStdio();
  readonly #variables = inheritedVariables();
  readonly #cwd = deletedWorkingDirectory();
  readonly #watchdog: ChildProcess;
  /** Why the watchdog is gone. */
  #failure: string | undefined;
  #onEvent: (event: WatchdogEvent | { readonly type: 'died' }) => void = () => {};

  /** Calls `use` with a runner for the command. */
  static async with<T>(argv: readonly string[], use: (runner: Runner) => Promise<T>): Promise<T> {
    if (process.platform === 'win32')
      throw new CliError(
        "on Windows, kvorum can't stop a command, so it starts none; use WSL 2, or connect() of kvorum/client",
      );
    requireUtf8(argv);
    const runner = new Runner(argv);
    try {
      await new Promise((resolve) => (runner.#onEvent = resolve));
      if (runner.#failure !== undefined) throw new CliError(runner.#failure);
      return await use(runner);
    } finally {
      runner.#watchdog.kill('SIGKILL');
    }
  }

  private constructor(argv: readonly string[]) {
    this.#argv = argv;
    this.program = argv[0] ?? '';
    // Never removed: without a listener, these signals would end this process while no command runs.
    onSignals(OTHER_SIGNALS, (signal) => this.#send({ type: 'signal', signal }));
    // The channel gets the first free descriptor. Node would leave a high one open for the command.
    const stdio: ('inherit' | 'ignore' | 'ipc')[] = [...this.#stdio, 'ignore'];
    stdio[stdio.indexOf('ignore')] = 'ipc';
    const files = [programFile('cli/shell/watchdog/main'), programFile('cli/shell/watchdog/spawner')];
    const fail = (cause: string): void => {
      this.#failure ??= `the watchdog process has failed (${cause}); check the limits on memory and processes`;
      this.#onEvent({ type: 'died' });
    };
    const env = { ...process.env, NODE_OPTIONS: undefined, NODE_EXTRA_CA_CERTS: undefined };
    // Node cannot start a thread in a deleted directory.
    const cwd = this.#cwd === undefined ? undefined : '/';
    this.#watchdog = spawn(process.execPath, files, { detached: true, stdio, env, cwd })
      .on('message', (event) => this.#onEvent(event as WatchdogEvent))
      .on('error', ({ message }) => fail(message))
      .on('close', (code, signal) => fail(signal ?? `exit code ${code}`));
  }

  /** Resolves when the command has exited; after a stop signal or the deadline, when the whole job has. */
  async run(options: JobOptions): Promise<JobResult> {
    if (this.#failure !== undefined) return failed(EXIT.failed, this.#failure);
    const { variables, input, graceMs, deadline, onExpired } = options;
    const id = randomUUID();
    const ids = `${process.env[JOB_VARIABLE] ?? ''} ${id}`.trim();
    const env = { ...this.#variables, ...variables, [JOB_VARIABLE]: ids };
    const stopForwarding = onSignals([...STOP_SIGNALS, 'SIGTSTP'], (signal) => {
      if (signal !== 'SIGTSTP') return this.#send({ type: 'signal', signal });
      // Ctrl-Z reaches only this process. `kill` returns when it is continued.
      this.#send({ type: 'signal', signal: 'SIGSTOP' }, () => {
        process.kill(process.pid, 'SIGSTOP');
        this.#send({ type: 'signal', signal: 'SIGCONT' });
      });
    });
    this.#send({
      type: 'run',
      spec: { id, argv: this.#argv, env, cwd: this.#cwd, stdio: this.#stdio, input, graceMs, deadline },
    });
    const result = await this.#resultOf(new JobProcesses(id), onExpired);
    stopForwarding();
    return result;
  }

  setDeadline(deadline: Deadline): void {
    this.#send({ type: 'deadline', deadline });
  }

  #send(request: WatchdogRequest, onSent = (): void => {}): void {
    // In case someone has stopped the watchdog by its id.
    this.#watchdog.kill('SIGCONT');
    this.#watchdog.send(request, onSent);
  }

  #resultOf(processes: JobProcesses, onExpired: (() => void) | undefined): Promise<JobResult> {
    const { promise, resolve } = Promise.withResolvers<JobResult>();
    const end = (result: JobResult | Promise<JobResult>): void => {
      this.#onEvent = () => {};
      resolve(result);
    };
    this.#onEvent = (event) => {
      switch (event.type) {
        case 'ready':
          return;
        case 'started':
          return void (processes.leader = event.pid);
        case 'expired':
          return onExpired?.();
        case 'unkillable':
          return noteUnkillable(event.pid);
        case 'notStarted':
          return end(notStarted(this.program, event.code, event.message));
        case 'ended':
          return end({ ...event.status, canRunAgain: true });
        case 'died':
          return end(this.#killOrphans(processes));
      }
    };
    return promise;
  }

  async #killOrphans(processes: JobProcesses): Promise<JobResult> {
    // Printing may block, so it comes after the signals.
    await processes.kill((pid) => setImmediate(noteUnkillable, pid));
    return failed(statusOf('SIGKILL').code, `the command was killed, because ${this.#failure}`);
  }
}

function noteUnkillable(pid: number): void {
  note(
    `kvorum: cannot kill process ${pid} of the command (EPERM), so it is still running; kill it yourself, and run kvorum as the user of that process`,
  );
}

function notStarted(program: string, code: string | undefined, message: string): JobResult {
  const what = `cannot run ${JSON.stringify(program)}`;
  if (program !== '' && code !== 'ENOENT') return failed(EXIT.notExecutable, `${what}: ${message}`);
  const advice = program.includes(' ') ? "; for a shell command, use -- sh -c '…'" : '';
  return failed(EXIT.notFound, `${what}: not found${advice}`);
}

function failed(code: number, message: string): JobResult {
  note(`kvorum: ${message}`);
  return { code, signal: null, canRunAgain: false };
}
