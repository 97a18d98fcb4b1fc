import { hostname } from 'node:os';

/** Names this process for an operator who looks for the holder of a lock. */
export function processName(): string {
  // Deno would stop the program to ask for a permission to read the host name.
  return `${'Deno' in globalThis ? '' : `${hostname()} `}pid ${process.pid}`;
}
