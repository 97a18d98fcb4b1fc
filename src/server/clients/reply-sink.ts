/** Paces the long replies that a proxy fetches for a connection: see `../routing/reply-fetcher.ts`. */
import type { ReplySink } from '../engine/request.ts';
import type { ReplyReservation } from '../reply-limit.ts';
import type { RespWriter } from '../resp/writer.ts';
import type { ConnectionCore } from './connection-core.ts';

type Connection = ConnectionCore & { readonly replyLimit: ReplyReservation; onOutcome(): void };

export class ConnectionSink implements ReplySink {
  readonly writer: RespWriter;
  isWithinReply = false;
  readonly #connection: Connection;
  #drained: PromiseWithResolvers<void> | null = null;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.writer = connection.writer;
  }

  async whenReady(bytes: number): Promise<boolean> {
    const connection = this.#connection;
    // A reservation for the whole reply is no longer needed, and this one would wait for it.
    connection.replyLimit.release();
    if (!this.#isDrained) {
      connection.port.touch(connection);
      await (this.#drained ??= Promise.withResolvers()).promise;
    }
    await connection.port.memory.reserve(bytes);
    return !connection.closed;
  }

  written(reservedBytes: number): void {
    const connection = this.#connection;
    connection.port.memory.count(connection);
    connection.port.memory.countReserved(-reservedBytes);
    connection.onOutcome();
  }

  disconnect(): void {
    this.#connection.disconnect();
  }

  /** Call after replies were written to the socket, and when it has closed. */
  flushed(): void {
    if (!this.#isDrained) return;
    this.#drained?.resolve();
    this.#drained = null;
  }

  get #isDrained(): boolean {
    const { closed, backPressure } = this.#connection;
    return closed || (this.writer.length === 0 && !backPressure.draining);
  }
}
