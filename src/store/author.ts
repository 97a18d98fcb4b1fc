/** Longer names of users and clients are truncated in the log. */
export const AUTHOR_NAME_BYTES_MAX = 128;

/** Who has sent a write. Only `kvorum history` and `kvorum undo` read it; it changes no result. */
export interface Author {
  readonly user: string;
  /** The name of the client; empty if it has none. */
  readonly client: string;
}
