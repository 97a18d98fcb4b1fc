/** Measures how long a server takes to load its data. */
import { hasExited } from '../test/support/processes.ts';
import { tolerateExit, until } from './processes.ts';
import { ask, expectKeys, type Server } from './systems.ts';
import { watchUsage } from './usage.ts';

export interface StartTimes {
  readonly seconds: number;
  readonly cpuSeconds: number;
}

/** Starts a stopped server, measures until its first successful read, and checks the number of its keys. */
export async function timeStart(server: Server, keys: number, program?: string): Promise<StartTimes> {
  const start = performance.now();
  server.restart(program);
  tolerateExit(server.process);
  const usage = watchUsage(server.process.pid);
  await until('the server reads again', async () => hasExited(server.process) || ask(server, 'GET', 'probe'));
  if (hasExited(server.process)) throw new Error('the server exited while it started');
  const times = { seconds: (performance.now() - start) / 1000, cpuSeconds: usage(1).cpuUs / 1e6 };
  await expectKeys(server, keys);
  return times;
}
