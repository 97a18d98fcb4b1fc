/**
 * Counts rejected requests by reason. The reason is derived from the error reply, because every rejection
 * produces one, whichever part of this node or of its leader rejected the request.
 */
import { type ErrorReply, ERRORS, matcherOf, REJECTION_REASONS, type RejectionReason } from '../errors.ts';
import { limitOf } from './limits.ts';

/**
 * Most errors are identified by their row in the table of errors, not by their code alone: reasons share
 * codes, and scripts may return errors with any code.
 */
const ROWS = Object.values<ErrorReply>(ERRORS)
  .filter(({ reason }) => reason !== null)
  .map((row) => ({ reason: row.reason, matches: matcherOf(row) }));

function reasonOf(code: string, text: string): RejectionReason | null {
  for (const { reason, matches } of ROWS) if (matches(text)) return reason;
  // The errors of ACLs and of the store have no rows.
  if (code === 'WRONGPASS') return 'unauthenticated';
  if (code === 'NOPERM') return 'forbidden';
  if (code !== 'BUSY' && code !== 'OOM') return null;
  if (limitOf(text) === null) return null;
  return code === 'BUSY' ? 'busy' : 'memory_full';
}

export class RejectionCounts {
  readonly #counts = new Map(REJECTION_REASONS.map((reason) => [reason, 0]));

  get byReason(): ReadonlyMap<string, number> {
    return this.#counts;
  }

  /** Counts an error reply if it is a rejection. `errorCode`: the first word of `text`. */
  add(errorCode: string, text: string): void {
    const reason = reasonOf(errorCode, text);
    if (reason !== null) this.#counts.set(reason, (this.#counts.get(reason) ?? 0) + 1);
  }
}
