/**
 * `kvorum lock`. The command must be gone before the cluster can grant the lock again, so it is stopped by
 * this process's clock:
 *
 * ```
 *   last confirmed renewal was sent        SIGTERM     SIGKILL    the lease can expire
 *   0 ─────────────────────────────────────── 70 % ────── 90 % ── 100 % of the TTL
 * ```
 */
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Grant } from '../../client/index.ts';
import { CommandError } from '../command-error.ts';
import { note } from '../visible.ts';
import { EXIT, type LockFlags } from './flags.ts';
import { exitAs, exitCodeOf, Job, type JobResult, onSignals, STOP_SIGNALS } from './job.ts';
import { clusterOf } from './target.ts';

/** Shares of the TTL: between SIGTERM and SIGKILL, and after SIGKILL. */
const GRACE_SHARE = 0.2;
const MARGIN_SHARE = 0.1;
const RENEWAL_CHECK_MS = 10;

type Outcome = Pick<JobResult, 'code' | 'signal'>;

export async function lock(name: string, argv: readonly string[], flags: LockFlags): Promise<void> {
  if (name === '') throw new CommandError('the name of the lock is empty');
  const interrupt = new AbortController();
  // Stays until the lock is released, so that a second Ctrl-C does not leave it to expire.
  const stopListening = onSignals(STOP_SIGNALS, (signal) => interrupt.abort(signal));
  let outcome: Outcome;
  try {
    outcome = await acquireAndRun(name, argv, flags, interrupt.signal);
  } catch (error) {
    if (interrupt.signal.aborted) {
      const signal = interrupt.signal.reason as NodeJS.Signals;
      outcome = { code: exitCodeOf(signal), signal };
    } else if ((error as { code?: unknown }).code === 'LOCKED') {
      if (flags.conflictExitCode !== 0) note(`kvorum: ${(error as Error).message}`);
      outcome = { code: flags.conflictExitCode, signal: null };
    } else throw error;
  } finally {
    stopListening();
  }
  exitAs(outcome);
}

async function acquireAndRun(
  name: string,
  argv: readonly string[],
  flags: LockFlags,
  interrupted: AbortSignal,
): Promise<Outcome> {
  const { ttl, wait, limit } = flags;
  const { urls, ...options } = await clusterOf(flags);
  // Once the command runs, it decides what a signal means, and the lock is kept until it exits.
  const waiting = new AbortController();
  const stopWaiting = (): void => waiting.abort();
  interrupted.throwIfAborted();
  interrupted.addEventListener('abort', stopWaiting);
  const { signal } = waiting;
  const kv = await connect(urls, { ...options, signal });
  try {
    const grant = await kv.lock(name, {
      ttl,
      wait,
      limit,
      value: `${hostname()} pid ${process.pid}`,
      signal,
    });
    interrupted.removeEventListener('abort', stopWaiting);
    try {
      return await runWhileHeld(name, argv, grant, ttl, interrupted);
    } finally {
      await grant.release();
    }
  } finally {
    await kv.close();
  }
}

async function runWhileHeld(
  name: string,
  argv: readonly string[],
  grant: Grant,
  ttl: number,
  interrupted: AbortSignal,
): Promise<Outcome> {
  const graceMs = GRACE_SHARE * ttl;
  const msUntilKill = (): number => grant.validUntil - MARGIN_SHARE * ttl - performance.now();
  const isInDoubt = (): boolean => grant.signal.aborted || msUntilKill() <= graceMs;
  const lost: Outcome = { code: EXIT.lost, signal: null };
  // After an election, the grant may arrive before the next renewal is confirmed.
  while (isInDoubt() && !grant.signal.aborted) await sleep(RENEWAL_CHECK_MS);
  interrupted.throwIfAborted();
  if (grant.signal.aborted) {
    note(`kvorum: the lock ${JSON.stringify(name)} was lost before the command could start`);
    return lost;
  }
  let timer: NodeJS.Timeout | undefined;
  /** Set when the lock is lost. */
  let killAt: number | undefined;
  const check = (): void => {
    clearTimeout(timer);
    if (!isInDoubt() && killAt === undefined)
      return void (timer = setTimeout(check, msUntilKill() - graceMs));
    const now = performance.now();
    const isNew = killAt === undefined;
    killAt ??= now + Math.min(graceMs, msUntilKill());
    if (now >= killAt) job.signal('SIGKILL');
    else timer = setTimeout(check, killAt - now);
    if (!isNew) return;
    job.signal('SIGTERM');
    note(`kvorum: the lock ${JSON.stringify(name)} was lost or could not be renewed; stopping the command`);
  };
  const job = new Job(argv, {
    variables: { KVORUM_TOKEN: String(grant.token) },
    graceMs,
    beforeResume: check,
  });
  grant.signal.addEventListener('abort', check);
  check();
  const result = await job.ended;
  // This process may have been paused while the command ran on.
  check();
  clearTimeout(timer);
  grant.signal.removeEventListener('abort', check);
  return killAt === undefined ? result : lost;
}
