/**
 * The watchdog's thread that starts commands. Node reports a child that a real-time signal has killed as
 * exiting with 0. The real status is in /proc, but only until the event loop that started the child reaps it.
 * So this thread blocks until the main thread has read the status.
 */
import { spawn } from 'node:child_process';
import { parentPort, workerData } from 'node:worker_threads';
import { statusOf } from '../signals.ts';
import type { JobSpec, SpawnerEvent } from './messages.ts';

const mayReap = workerData as Int32Array;

function emit(event: SpawnerEvent): void {
  parentPort?.postMessage(event, []);
}

function fail({ code, message }: NodeJS.ErrnoException): void {
  emit({ type: 'notStarted', code, message });
}

function start({ argv: [program = '', ...args], env, cwd, stdio, input }: JobSpec): void {
  const child = spawn(program, args, {
    detached: true,
    stdio: [input === undefined ? 'inherit' : 'pipe', ...stdio.slice(1)],
    env,
    cwd,
  }).on('error', fail);
  if (child.pid === undefined) return;
  child.on('exit', (code, signal) => {
    child.stdin?.off('finish', block);
    emit({ type: 'ended', status: signal === null ? { code: code ?? 0, signal } : statusOf(signal) });
  });
  emit({ type: 'started', pid: child.pid });
  if (child.stdin === null) return block();
  // The command need not read its input.
  child.stdin.on('error', () => {}).on('finish', block);
  child.stdin.end(input);
}

function block(): void {
  Atomics.wait(mayReap, 0, 0);
}

parentPort?.on('message', (spec: JobSpec) => {
  try {
    start(spec);
  } catch (error) {
    fail(error as Error);
  }
});
emit({ type: 'ready' });
