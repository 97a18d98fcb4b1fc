/**
 * Ends the process even if a file system hangs. `process.exit` waits for the threads that run file
 * operations, so on a dead network mount it never returns. `execve` ends those threads and keeps the process
 * id, so the process is replaced by one that only exits with the same code.
 */

/** The names of file operations in `process.getActiveResourcesInfo()`. */
const FILE_OPERATION = /^(?:FSReq|CloseReq|FileHandle)/;

export function exit(code: number): never {
  // As the last listener, so that the others still release their locks.
  process.once('exit', () => {
    if (!process.getActiveResourcesInfo().some((name) => FILE_OPERATION.test(name))) return;
    const { execPath, env } = process;
    try {
      process.execve?.(execPath, [execPath, '-e', `process.exitCode = ${code}`], {
        ...env,
        NODE_OPTIONS: '',
      });
    } catch {
      // Where the process can't be replaced, it waits for its threads.
    }
  });
  process.exit(code);
}
