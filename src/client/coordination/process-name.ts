import { hostname } from 'node:os';

/** Names this process for an operator who looks for the holder of a lock. */
export function processName(): string {
  try {
    return `${hostname()} pid ${process.pid}`;
  } catch {
    // Deno needs a permission for the host name.
    return `pid ${process.pid}`;
  }
}
