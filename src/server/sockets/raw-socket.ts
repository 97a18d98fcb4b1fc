/**
 * Reads and writes a plain socket without Node's streams, which cost as much as a whole GET. Node documents
 * neither way for accepted sockets. So both are looked for at run time, and a socket without them stays a
 * stream.
 */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';

/** In place of a file descriptor. */
export const NO_DESCRIPTOR = -1;

/** All connections read into this buffer, one after the other. */
const READ_BUFFER: Buffer = Buffer.allocUnsafeSlow(64 * 1024);

/** The fields in which a socket keeps the option `onread` of `net.connect`. */
const [BUFFER, CALLBACK] = ['kBuffer', 'kBufferCb'].map((name) =>
  Object.getOwnPropertySymbols(new Socket()).find(({ description }) => description === name),
);

interface Handle {
  readonly fd?: unknown;
  readonly useUserBuffer?: (buffer: Uint8Array) => void;
}

function plainHandle(socket: Socket): Handle | null {
  return 'encrypted' in socket ? null : ((Reflect.get(socket, '_handle') as Handle | undefined) ?? null);
}

/** Calls `onBytes` with all that arrives. The first `length` bytes are valid until the call returns. */
export function readFrom(socket: Socket, onBytes: (length: number, bytes: Buffer) => void): void {
  // Also for the bytes that the stream has read already.
  socket.on('data', (chunk: Buffer) => onBytes(chunk.length, chunk));
  const handle = plainHandle(socket);
  if (BUFFER === undefined || CALLBACK === undefined || typeof handle?.useUserBuffer !== 'function') return;
  Object.assign(socket, { [BUFFER]: READ_BUFFER, [CALLBACK]: onBytes });
  handle.useUserBuffer(READ_BUFFER);
}

/**
 * Returns the descriptor to write to, which is valid until the socket is destroyed. TLS and Windows have
 * none.
 */
export function descriptorOf(socket: Socket): number {
  const fd = plainHandle(socket)?.fd;
  return typeof fd === 'number' && fd >= 0 ? fd : NO_DESCRIPTOR;
}

/** Writes without waiting. Returns how many bytes the system took. */
export function writeNow(fd: number, bytes: Uint8Array, start: number, length: number): number {
  try {
    return writeSync(fd, bytes, start, length);
  } catch {
    // The socket is full or broken. The stream gets the bytes, and finds out which.
    return 0;
  }
}
