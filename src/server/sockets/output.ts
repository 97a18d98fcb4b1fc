/**
 * The way of bytes into one socket: straight to the system while it takes them, otherwise through the stream.
 */
import type { Socket } from 'node:net';
import type { Sink } from '../resp/writer.ts';
import { descriptorOf, NO_DESCRIPTOR, writeNow } from './raw-socket.ts';

export class Output implements Sink {
  readonly #socket: Socket;
  readonly #fd: number;

  constructor(socket: Socket) {
    this.#socket = socket;
    this.#fd = descriptorOf(socket);
  }

  /** Whether `put` may be called: the socket has a descriptor, and the system has taken all earlier bytes. */
  get direct(): boolean {
    return this.#fd !== NO_DESCRIPTOR && this.#socket.writable && this.#socket.writableLength === 0;
  }

  put(bytes: Buffer, start: number, length: number): void {
    const written = writeNow(this.#fd, bytes, start, length);
    if (written < length) this.#socket.write(Buffer.copyBytesFrom(bytes, start + written, length - written));
  }
}
