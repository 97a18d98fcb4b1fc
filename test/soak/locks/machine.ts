/** What the processes of a lock test share. */
import type * as client from '../../../src/client/index.ts';

/** The operating system's monotonic clock in ms, which is the same for all processes. */
export function machineTime(): number {
  return Number(process.hrtime.bigint() / 1000n) / 1000;
}

/** `connect()` of the build that users get. */
export const connectBuilt: typeof client.connect = async (...args) => {
  const built = new URL('../../../dist/client/index.js', import.meta.url).href;
  return ((await import(built)) as typeof client).connect(...args);
};
