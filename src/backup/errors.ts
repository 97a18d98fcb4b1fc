/** A backup can't be created, read or restored. The message gives the fix, so no stack trace is printed. */
export class BackupError extends Error {
  override readonly name = 'BackupError';
}

/** Part of the error for an empty location. `kvorum apply` looks for it in the output of any release. */
export const NO_BACKUPS = 'holds no scheduled backups';

/** The target did not respond, even to retries. That says nothing about the file. */
export class OutageError extends BackupError {}

/** The bucket has no space left, or has reached its quota. */
export class BucketFullError extends BackupError {}

/** The file exists, but its storage class does not allow reading it. */
export class ColdStorageError extends BackupError {}
