/** Injects faults into this process's writes to the real disk, in the thread pool and in the log's thread. */
import { existsSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import threads, { type WorkerOptions } from 'node:worker_threads';

/**
 * Replaces the direct writes of log threads that start from now on. `body`: the source text of a function
 * body, which can use `fs`, `sleep(ms)`, and `write(length?)` for the real write. Returns a function that
 * removes the hook.
 */
export function hookDirectWrites(body: string): () => void {
  const hook = `{
    const fs = process.getBuiltinModule('node:fs');
    const { writeSync } = fs;
    const sleep = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    fs.writeSync = (fd, bytes, offset, whole, position) => {
      const write = (length = whole) => writeSync(fd, bytes, offset, length, position);
      ${body}
    };
  }`;
  const { Worker } = threads;
  threads.Worker = class extends Worker {
    constructor(program: string | URL, options?: WorkerOptions) {
      super(options?.eval === true ? `${hook}\n${String(program)}` : program, options);
    }
  };
  syncBuiltinESMExports();
  return () => {
    threads.Worker = Worker;
    syncBuiltinESMExports();
  };
}

/**
 * Makes every sync and direct write take `extraMs` longer, for as long as there is a file at `path`. While
 * there is also one at `<path>.hung`, they do not complete.
 */
export async function slowDownDisk(extraMs: number, path: string = '/'): Promise<void> {
  const hung = `${path}.hung`;
  hookDirectWrites(`
    const written = write();
    if (fs.existsSync(${JSON.stringify(path)}))
      do sleep(${extraMs}); while (fs.existsSync(${JSON.stringify(hung)}));
    return written;`);
  const handle = await open(import.meta.dirname);
  const prototype = Object.getPrototypeOf(handle) as Pick<FileHandle, 'sync' | 'datasync'>;
  await handle.close();
  for (const name of ['sync', 'datasync'] as const) {
    const sync = prototype[name];
    prototype[name] = async function (): Promise<void> {
      await sync.call(this);
      if (!existsSync(path)) return;
      do await sleep(extraMs);
      while (existsSync(hung));
    };
  }
}
