/** Waiting for conditions by polling. A timeout only detects a hang. */
import { setTimeout as sleep } from 'node:timers/promises';

const TIMEOUT_MS = 90_000;
const POLL_MS = 25;

type Missing = false | null | undefined;

/**
 * Polls until `find` returns a value, and resolves to it. On timeout, throws an error that includes `what`.
 */
export async function waitFor<Value>(
  what: string,
  find: () => Value | Missing | Promise<Value | Missing>,
  timeoutMs: number = TIMEOUT_MS,
): Promise<Value> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(POLL_MS)) {
    const found = await find();
    if (found !== false && found !== null && found !== undefined) return found;
    if (performance.now() > deadline) throw new Error(`waited ${timeoutMs} ms for ${what}`);
  }
}

/** Polls until `condition` holds. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs?: number,
): Promise<void> {
  await waitFor(what, condition, timeoutMs);
}

/**
 * Retries a command until it succeeds, so the command may run twice. If the machine stalls for a second, the
 * leader changes and clients get transient errors: for a write with an unknown outcome, for a read that no
 * leader confirms, or from a node that is still starting.
 */
export async function retryTransient<T>(send: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await send();
    } catch (error) {
      if (!isTransient(error) || performance.now() > deadline) throw error;
      await sleep(POLL_MS);
    }
  }
}

/** Whether a change of leader explains this error reply. */
export function isTransient(error: unknown): boolean {
  return /^(?:UNKNOWN|CLUSTERDOWN|MOVED|LOADING) /.test((error as Error).message);
}
