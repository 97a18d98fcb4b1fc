/** Writes keys without overwriting what another client has written meanwhile. */
import { ApiError, ask } from '../base/api.ts';
import { jsonOf } from '../base/bytes.ts';
import { type Call, cellOf } from './types.ts';

const CHANGED =
  'Another client has changed this key meanwhile; nothing was written. Copy what you typed, and cancel to see the new value.';
export const GONE = 'The key does not exist any more; nothing was written.';
/**
 * Maximum number of attempts to change an element. An attempt fails if another client changes any element of
 * the collection at the same time.
 */
const TRIES_MAX = 30;

interface Outcome {
  readonly results: readonly unknown[];
  readonly versions: readonly unknown[];
}

/**
 * Runs the commands in `calls` as a transaction if the condition holds for the key. If it does not, rejects
 * with the message `otherwise`.
 */
export function runIf(
  key: string,
  condition: object,
  calls: readonly Call[],
  otherwise: string = CHANGED,
): Promise<Outcome> {
  return transaction({ if: [{ key: jsonOf(key), ...condition }] }, calls, otherwise);
}

/** Like {@link runIf}. `fields`: those of `/v1/transaction` other than the commands. */
export async function transaction(
  fields: object,
  calls: readonly Call[],
  otherwise: string = CHANGED,
): Promise<Outcome> {
  // oxlint-disable-next-line unicorn/no-thenable -- the field of the API
  const body = { ...fields, then: calls.map((call) => call.map(jsonOf)) };
  const outcome = await ask<Outcome & { succeeded: boolean }>('v1/transaction', { body });
  if (!outcome.succeeded) throw new Error(otherwise);
  for (const result of outcome.results) {
    const { error } = (result ?? {}) as { error?: { code: string; message: string } };
    if (error !== undefined) throw new ApiError(error.code, error.message);
  }
  return outcome;
}

/**
 * Runs the commands in `calls` if the command `read` still returns `seen`, the value that the page has shown.
 * Changes to other elements of the collection do not prevent this.
 */
export async function runIfStill(
  key: string,
  read: Call,
  seen: string,
  calls: readonly Call[],
): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    const { results, versions } = await runIf(key, { exists: true }, [read], GONE);
    if (results[0] === null || cellOf(results[0]) !== seen) throw new Error(CHANGED);
    try {
      return void (await runIf(key, { version: versions[0] }, calls));
    } catch (error) {
      if (error instanceof ApiError || tries === TRIES_MAX) throw error;
    }
  }
}
