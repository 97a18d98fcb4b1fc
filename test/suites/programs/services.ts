/** Starts third-party programs for one test, and talks to them. */
import { networkInterfaces } from 'node:os';
import { createInterface } from 'node:readline';
import { onTestFinished } from 'vitest';
import { registerLog } from '../../support/node-logs.ts';
import { hasExited, Program, type ProgramOptions } from '../../support/processes.ts';
import { present } from '../../support/tools.ts';
import { until } from '../../support/wait.ts';

/** The programs run only where they cannot reach another host. */
export function isOffline(): boolean {
  return present('a network namespace with only loopback', Object.keys(networkInterfaces()).join() === 'lo');
}

/** The program and its children are killed after the test. Its stderr is printed if the test fails. */
export function startService(command: string, args: readonly string[], options?: ProgramOptions): Program {
  const program = new Program(command, args, { ...options, detached: true });
  const keepLog = registerLog([command, ...args].join(' '), () => program.err);
  onTestFinished(async () => {
    if (!hasExited(program.child)) process.kill(-program.child.pid!, 'SIGKILL');
    await program.ended;
    keepLog();
  });
  return program;
}

/** For a program that reads a task from each line, and prints "ok" or an error for it. */
export function submitterOf({ child }: Program): (task: number) => Promise<void> {
  const replies = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async (task) => {
    child.stdin.write(`${task}\n`);
    const { value = 'the producer has exited' } = await replies.next();
    if (value !== 'ok') throw new Error(value);
  };
}

/** Resolves to the body of a successful response, and rejects otherwise. */
export async function http(port: number, path: string, init?: RequestInit): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, init);
  const body = await response.text();
  if (!response.ok) throw new Error(`${response.status} ${body.replaceAll(/\s+/g, ' ')}`);
  return body;
}

/** Waits until `probe` succeeds. */
export function untilServing({ child }: Program, probe: () => Promise<unknown>): Promise<void> {
  return until(`${child.spawnfile} to serve`, () => {
    if (hasExited(child)) throw new Error(`${child.spawnfile} has exited`);
    return probe().then(
      () => true,
      () => false,
    );
  });
}
