/** One run of a command, in the watchdog: its deadline, its signals and its end. */
import { setTimeout as sleep } from 'node:timers/promises';
import { OTHER_SIGNALS, STOP_SIGNALS } from '../signals.ts';
import { JobProcesses, PROCESS_CHECK_MS } from './job-processes.ts';
import { type Deadline, type JobSpec, monotonicNow, type WatchdogEvent } from './messages.ts';

export class Job {
  readonly #processes: JobProcesses;
  readonly #graceMs: number;
  readonly #emit: (event: WatchdogEvent) => void;
  readonly #spawned = Promise.withResolvers<void>();
  /** Keeps the signals in order, and holds them until the command exists. */
  #signalsSent = this.#spawned.promise;
  #deadline: Deadline | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isExpired = false;
  #isStopping = false;
  #killing: Promise<void> | undefined;

  constructor({ id, graceMs, deadline }: JobSpec, emit: (event: WatchdogEvent) => void) {
    this.#processes = new JobProcesses(id);
    this.#graceMs = graceMs;
    this.#emit = emit;
    this.setDeadline(deadline);
  }

  get pid(): number | undefined {
    return this.#processes.leader;
  }

  get isExpired(): boolean {
    return this.#isExpired;
  }

  started(pid: number): void {
    this.#processes.leader = pid;
    this.#spawned.resolve();
  }

  /** Has no effect once a deadline has passed. */
  setDeadline(deadline: Deadline | undefined): void {
    if (!this.#isExpired) this.#deadline = deadline;
    this.#checkDeadline();
  }

  signal(signal: NodeJS.Signals): void {
    this.#isStopping ||= STOP_SIGNALS.includes(signal);
    this.#signalsSent = this.#signalsSent.then(async () => {
      if (OTHER_SIGNALS.includes(signal)) this.#processes.signalGroup(signal);
      else await this.#processes.signalAll(signal);
    });
  }

  kill(): Promise<void> {
    return (this.#killing ??= this.#spawned.promise.then(() =>
      this.#processes.kill((pid) => this.#emit({ type: 'unkillable', pid })),
    ));
  }

  /**
   * Call when the command has exited or failed to start. After a stop signal, or if the command was
   * interrupted, ends the job's other processes.
   */
  async finish(wasInterrupted: boolean): Promise<void> {
    this.#spawned.resolve();
    // The whole machine may have been paused.
    this.#checkDeadline();
    if (wasInterrupted && !this.#isStopping) this.signal('SIGTERM');
    await this.#signalsSent;
    if (this.#isStopping) {
      const until = monotonicNow() + this.#graceMs;
      while (monotonicNow() < until && (await this.#processes.isRunning())) await sleep(PROCESS_CHECK_MS);
      await this.kill();
    }
    clearTimeout(this.#timer);
  }

  #checkDeadline(): void {
    clearTimeout(this.#timer);
    if (this.#deadline === undefined) return;
    const { terminateAt, killAt } = this.#deadline;
    const now = monotonicNow();
    if (now >= terminateAt && !this.#isExpired) {
      this.#isExpired = true;
      this.signal('SIGTERM');
      this.#emit({ type: 'expired' });
    }
    if (now >= killAt) void this.kill();
    else
      this.#timer = setTimeout(() => this.#checkDeadline(), (this.#isExpired ? killAt : terminateAt) - now);
  }
}
