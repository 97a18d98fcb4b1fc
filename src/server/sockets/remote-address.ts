import type { Socket } from 'node:net';

/** Returns the peer's address as `CLIENT LIST` shows it. */
export function remoteAddressOf({ remoteAddress = '?', remotePort = 0 }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}
