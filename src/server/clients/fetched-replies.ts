/** Makes a connection wait for memory when a leader has withheld a reply: see `../reply-limit.ts`. */
import { ReplyReservation } from '../reply-limit.ts';
import type { PipelinedConnection } from './pipeline.ts';

export class FetchedReplies extends ReplyReservation {
  readonly #connection: PipelinedConnection;

  constructor(connection: PipelinedConnection) {
    super(connection.port.memory);
    this.#connection = connection;
  }

  override withheld(bytes: number): void {
    super.withheld(bytes);
    this.#connection.backPressure.awaitReservation(true);
  }

  /**
   * Call after replies were written to the socket. A client that has yet to read its earlier replies reserves
   * nothing, because it could hold the reservation for ever.
   */
  flushed(): void {
    const { backPressure, pipeline, writer } = this.#connection;
    if (!this.isGranted) this.release();
    if (this.withheldBytes === 0 || pipeline.hasPending) return;
    if (writer.length === 0 && !backPressure.draining) void this.#resume();
  }

  async #resume(): Promise<void> {
    const connection = this.#connection;
    await this.reserve();
    connection.backPressure.awaitReservation(false);
    if (!connection.closed) connection.pipeline.submit();
    connection.port.touch(connection);
    // Otherwise the reservation lasts until the first response counts as a buffer.
    if (!connection.pipeline.hasPending) this.release();
  }
}
