/** File and disk errors are not bugs, so they are reported with a message and without a stack trace. */
import { BackupError } from '../backup/errors.ts';
import { remedyOf } from '../wal/errors.ts';
import { CommandError } from '../common/command-error.ts';

/**
 * Converts a system, library or backup error to a command error. Any other error is a bug, and is returned
 * unchanged. `reword` adds context to the message.
 */
export function toCommandError(error: unknown, reword = (message: string): string => message): unknown {
  if (!(error instanceof BackupError || (error instanceof Error && 'code' in error))) return error;
  const remedy = remedyOf(error);
  const message = remedy === null ? error.message : `${error.message}; ${remedy}`;
  return new CommandError(reword(message), { cause: error });
}

/** A handler for `catch` that throws the result of {@link toCommandError}. */
export function throwCommandError(error: unknown): never {
  throw toCommandError(error);
}
