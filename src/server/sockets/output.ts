/**
 * Keeps the bytes for one socket in order across two write paths: a direct system call, and Node's stream,
 * which waits when the socket is full. The direct path is used only while the stream is empty.
 */
import type { Socket } from 'node:net';
import { bufferPool } from '../buffer-pool.ts';
import type { Sink } from '../resp/writer.ts';
import { descriptorOf, NO_DESCRIPTOR, writeNow } from '../../transport/raw-socket.ts';

export class Output implements Sink {
  readonly #socket: Socket;
  #fd: number;
  /**
   * Whether the stream may hold bytes. Querying the stream itself would cause a CPU cache miss for each
   * reply.
   */
  #streams = false;

  constructor(socket: Socket) {
    this.#socket = socket;
    this.#fd = descriptorOf(socket, () => (this.#fd = NO_DESCRIPTOR));
  }

  /** Bytes that the stream holds. */
  get unsent(): number {
    if (!this.#streams) return 0;
    const bytes = this.#socket.writableLength;
    this.#streams = bytes > 0;
    return bytes;
  }

  /**
   * Whether `put` may avoid a copy: the socket has a descriptor, and the kernel has accepted all earlier
   * bytes.
   */
  get direct(): boolean {
    return this.#fd !== NO_DESCRIPTOR && this.unsent === 0;
  }

  put(bytes: Buffer, start: number, length: number): void {
    const written = this.direct ? writeNow(this.#fd, bytes, start, length) : 0;
    if (written < length) this.#writeCopy(bytes, start + written, start + length);
  }

  #writeCopy(bytes: Buffer, start: number, end: number): void {
    const copy = bufferPool.acquire(end - start);
    this.write(copy.subarray(0, bytes.copy(copy, 0, start, end)), (error) => {
      if (!error && !this.#socket.destroyed) bufferPool.release(copy);
    });
  }

  /** Writes through the stream, which keeps the bytes until they are sent. */
  write(bytes: Uint8Array, done?: (error?: Error | null) => void): void {
    this.#streams = true;
    this.#socket.write(bytes, done);
  }
}
