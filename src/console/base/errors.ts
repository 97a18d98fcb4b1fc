/** How a request can fail. */

export class ApiError extends Error {
  readonly code: string;
  /** The HTTP status; 0 without a complete response. */
  readonly status: number;

  constructor(code: string, message: string, status: number) {
    super(message);
    this.code = code;
    this.status = status;
  }

  /** Whether a change may have been applied. A reverse proxy's errors have no code of their own. */
  get isUndecided(): boolean {
    return this.code.toUpperCase() === 'UNKNOWN' || (this.code === 'failed' && this.status >= 500);
  }
}

export class NoResponse extends ApiError {
  /** The message for a request that changes nothing. */
  readonly reason: string;

  constructor(reason: string) {
    super('UNKNOWN', `${reason} If you sent a change, it may have been applied.`, 0);
    this.reason = reason;
  }
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof ApiError && codes.includes(error.code);
}

/** Whether the request was rejected because the serving or the owning shard has not finalized an upgrade. */
export function isTooNew(error: unknown): boolean {
  return (
    hasCode(error, 'version') ||
    (error instanceof ApiError && /needs version \d+ of the cluster/.test(error.message))
  );
}
