/** Repeats a request while the cluster is unreachable. */
import { isTransient } from '../errors.ts';
import { onAbort } from '../signals.ts';
import type { Clock } from './service.ts';

/** The pause doubles from the first to the second value. */
const PAUSE_MS_MIN = 1;
const PAUSE_MS_MAX = 200;

/** Resolves after `ms`, when the signal aborts or when `event` resolves, whichever is first. */
export async function pause(
  clock: Clock,
  ms: number,
  signal?: AbortSignal,
  event?: Promise<unknown>,
): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const cleanUps = [clock.after(ms, resolve), onAbort(signal, resolve), clock.keepAlive()];
  void event?.then(() => resolve());
  await promise;
  for (const cleanUp of cleanUps) cleanUp();
}

/**
 * Calls `attempt` again after the errors `UNAVAILABLE` and `UNKNOWN`, as long as the clock is before `until`.
 * Rejects with the last error, or with the reason of the signal.
 */
export async function retry<T>(
  clock: Clock,
  until: number,
  signal: AbortSignal | undefined,
  attempt: () => Promise<T>,
): Promise<T> {
  for (let ms = PAUSE_MS_MIN; ; ms = Math.min(2 * ms, PAUSE_MS_MAX)) {
    signal?.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      signal?.throwIfAborted();
      if (!isTransient(error) || clock.now() + ms >= until) throw error;
    }
    await pause(clock, ms, signal);
  }
}
