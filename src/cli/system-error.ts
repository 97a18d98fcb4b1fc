/** File and disk errors are not bugs, so they are reported with a message and without a stack trace. */
import { dirname, resolve } from 'node:path';
import { BackupError } from '../backup/errors.ts';
import { isMissing, remedyOf } from '../wal/errors.ts';
import { CliError } from '../common/cli-error.ts';

const PERMISSION_REMEDY = 'choose another path, or run the command as a user who may access this one';

/**
 * Converts a system, library or backup error to a command error. Any other error is a bug, and is returned
 * unchanged. `reword` adds context to the message.
 */
export function toCliError(error: unknown, reword = (message: string): string => message): unknown {
  if (!(error instanceof BackupError || (error instanceof Error && 'code' in error))) return error;
  if (isMissing(error) && 'path' in error)
    return new CliError(reword(`${String(error.path)}: there is no such file or directory; check the path`), {
      cause: error,
    });
  const remedy = 'code' in error && error.code === 'EACCES' ? PERMISSION_REMEDY : remedyOf(error);
  const message = remedy === null ? error.message : `${error.message}; ${remedy}`;
  return new CliError(reword(message), { cause: error });
}

/** A handler for `catch` that throws the result of {@link toCliError}. */
export function throwCliError(error: unknown): never {
  throw toCliError(error);
}

/** Reports a failure to create the output `file` of a command that can also write to standard output. */
export function throwOutputError(file: string, error: unknown): never {
  const { code, path = file } = error as NodeJS.ErrnoException;
  if (code === 'ENOENT')
    throw new CliError(
      `${file}: the directory ${dirname(resolve(path))} does not exist; create it, or choose another path`,
      { cause: error },
    );
  if (code !== 'EACCES' && code !== 'EROFS') throwCliError(error);
  throw new CliError(
    `${file}: this user can't create files in ${dirname(resolve(path))} (${code}); choose another directory, or pass - as the file and redirect the output`,
    { cause: error },
  );
}
