/** Gives error replies the codes of the API, so that they are the same for every backend. */
import { CommandError, StoreError, type StoreErrorCode } from '../files/errors.ts';

/** For a cluster that cannot be reached at the start. */
export const UNREACHABLE_ADVICE =
  'check that a majority of the nodes is running, and that these are their HTTP ports (by default the client port plus 1000)';

const CODES: readonly (readonly [reply: RegExp, code: StoreErrorCode])[] = [
  [/^NOLEASE\b/, 'NOLEASE'],
  [/^NOTHELD\b/, 'NOTHELD'],
  [/^NOAUTH\b/, 'NOAUTH'],
  [/^NOPERM\b/, 'NOPERM'],
  [/^OOM\b/, 'MEMORY'],
  [/^ERR (?:unknown command|'.*' needs a client connection)/, 'INVALID_ARGUMENT'],
];

/** Returns the error with its own code, if it is an error reply that has one. */
export function typed(error: unknown): unknown {
  if (!(error instanceof CommandError)) return error;
  const code = CODES.find(([reply]) => reply.test(error.reply))?.[1];
  return code === undefined ? error : new StoreError(code, error.message, error);
}

export function hasCode(error: unknown, code: StoreErrorCode): boolean {
  const known = typed(error);
  return known instanceof StoreError && known.code === code;
}

export function closedError(): StoreError {
  return new StoreError('CLOSED', 'the connection is closed');
}
