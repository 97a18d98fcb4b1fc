import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished } from 'vitest';

const PAUSE_MS = 20;

/** Repeats `work` in the background until the test finishes. */
export function repeatDuringTest(work: () => Promise<unknown>): void {
  const finished = new AbortController();
  const running = (async () => {
    while (!finished.signal.aborted) await Promise.all([work(), sleep(PAUSE_MS)]);
  })();
  onTestFinished(() => {
    finished.abort();
    return running;
  });
}
