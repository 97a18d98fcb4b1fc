/**
 * The watchdog: a process that runs the commands of `kvorum lock` and `kvorum watch`, one at a time. It stops
 * a job at its deadline unless the runner extends that, and kills it when the runner dies.
 *
 * ```
 * runner ── run, signal, deadline ──▶ watchdog ── spawner.ts ──▶ command
 * ```
 *
 * Each of the three has its own session, so job control never stops the watchdog. It prints nothing and uses
 * no network, so neither can block it. Its argument is the path of the spawner.
 */
import { Worker } from 'node:worker_threads';
import {
  type ExitStatus,
  isInterrupted,
  onSignals,
  OTHER_SIGNALS,
  statusOf,
  STOP_SIGNALS,
} from '../signals.ts';
import { Job } from './job.ts';
import { WATCHDOG_TITLE } from './job-processes.ts';
import type { JobSpec, SpawnerEvent, WatchdogEvent, WatchdogRequest } from './messages.ts';
import { statOf } from './proc.ts';

/** V8's default reserves more address space than `ulimit -v` may allow. */
const SPAWNER_CODE_RANGE_MB = 8;

// Signals that are sent by name, to `node` or `kvorum`, must not hit both the runner and the watchdog.
process.title = WATCHDOG_TITLE;

const mayReap = new Int32Array(new SharedArrayBuffer(4));
const spawner = new Worker(process.argv[2] ?? '', {
  workerData: mayReap,
  resourceLimits: { codeRangeSizeMb: SPAWNER_CODE_RANGE_MB },
  // Otherwise Node opens the standard streams, which makes them non-blocking for all who share them.
  stdout: true,
  stderr: true,
});
let job: Job | undefined;
let exitSignal = 0;

function emit(event: WatchdogEvent): void {
  process.send?.(event, () => {});
}

function run(spec: JobSpec): void {
  job = new Job(spec, emit);
  if (job.isExpired) return void finish({ type: 'ended', status: statusOf('SIGTERM') });
  exitSignal = 0;
  Atomics.store(mayReap, 0, 0);
  spawner.postMessage(spec, []);
}

/** Unblocks the spawner if the command has exited, or if /proc does not show it. */
function checkExit(): void {
  if (job?.pid === undefined) return;
  const stat = statOf(job.pid);
  if (stat?.hasExited === false) return;
  exitSignal ||= stat?.exitSignal ?? 0;
  Atomics.store(mayReap, 0, 1);
  Atomics.notify(mayReap, 0);
}

function withExitSignal(status: ExitStatus): ExitStatus {
  return status.code === 0 && exitSignal !== 0 ? { code: 128 + exitSignal, signal: null } : status;
}

async function finish(event: WatchdogEvent): Promise<void> {
  await job?.finish(event.type === 'ended' && isInterrupted(event.status));
  job = undefined;
  emit(event);
}

async function shutDown(): Promise<void> {
  await job?.kill();
  // A normal exit would wait for blocked threads, and reset the modes of the terminal.
  process.kill(process.pid, 'SIGKILL');
}

spawner.on('message', (event: SpawnerEvent) => {
  switch (event.type) {
    case 'ready':
      return emit(event);
    case 'started':
      job?.started(event.pid);
      emit(event);
      return checkExit();
    case 'notStarted':
      return void finish(event);
    case 'ended':
      return void finish({ type: 'ended', status: withExitSignal(event.status) });
  }
});
process.on('message', (request: WatchdogRequest) => {
  switch (request.type) {
    case 'run':
      return run(request.spec);
    case 'signal':
      return job?.signal(request.signal);
    case 'deadline':
      return job?.setDeadline(request.deadline);
  }
});
onSignals([...STOP_SIGNALS, ...OTHER_SIGNALS], (signal) => job?.signal(signal));
process.on('SIGCHLD', checkExit).on('disconnect', () => void shutDown());
if (!process.connected) void shutDown();
