/** What the runner, the watchdog and its spawner thread send to each other. */
import type { ExitStatus } from '../signals.ts';

/** In ms. Unlike `performance.now()`, it is the same in all processes, so a late message extends nothing. */
export function monotonicNow(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** When a job gets SIGTERM and SIGKILL, as values of {@link monotonicNow}. */
export interface Deadline {
  readonly terminateAt: number;
  readonly killAt: number;
}

export interface JobSpec {
  readonly id: string;
  readonly argv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly cwd: string | undefined;
  readonly stdio: readonly ('inherit' | 'ignore')[];
  /** Replaces the standard input. */
  readonly input: string | undefined;
  /** After a stop signal: how long other processes of the job may outlive the command. */
  readonly graceMs: number;
  readonly deadline: Deadline | undefined;
}

export type WatchdogRequest =
  | { readonly type: 'run'; readonly spec: JobSpec }
  | { readonly type: 'signal'; readonly signal: NodeJS.Signals }
  | { readonly type: 'deadline'; readonly deadline: Deadline };

export type SpawnerEvent =
  | { readonly type: 'ready' }
  | { readonly type: 'started'; readonly pid: number }
  | { readonly type: 'notStarted'; readonly code: string | undefined; readonly message: string }
  | { readonly type: 'ended'; readonly status: ExitStatus };

export type WatchdogEvent =
  SpawnerEvent | { readonly type: 'expired' } | { readonly type: 'unkillable'; readonly pid: number };
