/**
 * Exits even if a file system hangs. `process.exit` waits for the threads that run file operations, so on a
 * dead network mount it never returns. `execve` terminates those threads and keeps the process id, so the
 * process is replaced by one that only exits with the same code.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isAnyThreadWriting } from '../wal/write-thread.ts';

/** The names of file operations in `process.getActiveResourcesInfo()`. */
const FILE_OPERATION = /^(?:FSReq|CloseReq)/;
/** Time for operations that do not hang, such as the write of the last log line. */
const GRACE_MS = 250;

function hasFileOperations(): boolean {
  return isAnyThreadWriting() || process.getActiveResourcesInfo().some((name) => FILE_OPERATION.test(name));
}

/** Call before an orderly {@link exit}, which is then immediate unless an operation hangs. */
export async function finishFileOperations(): Promise<void> {
  const deadline = performance.now() + GRACE_MS;
  while (hasFileOperations() && performance.now() < deadline) await sleep(1);
}

export function exit(code: number): never {
  // Registered as the last listener, so that the others still release their locks.
  process.once('exit', () => {
    if (!hasFileOperations()) return;
    // The event loop has ended, so there is no way to see whether the threads finish.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, GRACE_MS);
    const { execPath, env } = process;
    const args = [execPath, '-e', `process.exitCode = ${code}`];
    try {
      process.execve?.(execPath, args, { ...env, NODE_OPTIONS: '' });
    } catch {
      // If the process can't be replaced, it waits for its threads.
    }
  });
  process.exit(code);
}
