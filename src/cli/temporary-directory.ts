/** The data directory of `--temporary`, which is removed however the process ends. */
import { spawn } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import type { Logger } from 'pino';
import { ConfigError } from '../server/config/values.ts';

/** `read` returns when the shell's input closes, which the kernel does when the node has ended. */
const REMOVE_AFTER_EXIT = 'read -r line; exec rm -rf -- "$1"';

/** `path` must be absolute. Throws if it exists, so only a directory of this process is ever removed. */
export function createTemporaryDirectory(path: string, log: Pick<Logger, 'warn'>): void {
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    throw new ConfigError(
      `--temporary: ${(error as Error).message}; set TMPDIR to a directory that this user can write to`,
    );
  }
  process.once('exit', () => {
    try {
      rmSync(path, { recursive: true, force: true });
    } catch {
      // A thread may have created a file meanwhile. The shell removes the rest.
    }
  });
  // Detached, so that it survives a SIGKILL for the node's process group.
  spawn('/bin/sh', ['-c', REMOVE_AFTER_EXIT, 'kvorum-cleanup', path], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
    .on('error', ({ message }) => log.warn(`--temporary: ${path} remains if the node is killed: ${message}`))
    .unref();
}
