/** TCP keepalive of client connections. */
import type { Socket } from 'node:net';

const PROBES = 3;

/** Node 24.19 added the last two parameters. Older releases ignore them, and probe 10 times in 10 seconds. */
interface KeepAliveSocket {
  setKeepAlive(enable: boolean, idleMs: number, intervalMs: number, probes: number): Socket;
}

/**
 * Probes a connection after `idleMs` without traffic, and then three times within `idleMs`, as Redis does.
 */
export function keepAlive(socket: KeepAliveSocket, idleMs: number): void {
  socket.setKeepAlive(true, idleMs, idleMs / PROBES, PROBES);
}
