/** How a node that stops waits for its replies to be read, by clients and by other nodes. */
import type { Clock } from '../clock.ts';

/** The wait ends once nothing has been read for this long. */
export const DRAIN_STALL_MS = 5000;
/** Time for short replies, even if earlier steps of the stop have used up the time until the deadline. */
const DRAIN_MS_MIN = 500;
const CHECK_MS = 20;

export interface Backlog {
  isEmpty(): boolean;
  /** Changes whenever a part is read. */
  progress(): number;
  /** The time between two checks. */
  readonly checkMs?: number;
}

/** The caller must admit nothing new to the backlog. `deadline`: a time of the monotonic clock. */
export async function drain(
  backlog: Backlog,
  clock: Pick<Clock, 'after' | 'monotonic'>,
  deadline: number,
): Promise<void> {
  let [progress, progressAt] = [backlog.progress(), clock.monotonic()];
  const end = Math.max(deadline, progressAt + DRAIN_MS_MIN);
  while (!backlog.isEmpty() && clock.monotonic() < Math.min(end, progressAt + DRAIN_STALL_MS)) {
    await new Promise<void>((resolve) => void clock.after(backlog.checkMs ?? CHECK_MS, resolve));
    const current = backlog.progress();
    if (current !== progress) [progress, progressAt] = [current, clock.monotonic()];
  }
}
