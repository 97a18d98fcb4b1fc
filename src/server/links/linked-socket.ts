/** Stands in for the socket of a gateway's client: its bytes travel in the frames of a link. */
import { EventEmitter } from 'node:events';
import type { ClientOutput, ClientSocket } from '../clients/client-socket.ts';
import { FRAME, type FrameWriter, NOT_RESUMED, OUTPUT_REPORT_BYTES } from './protocol.ts';

export class LinkedSocket extends EventEmitter implements ClientSocket, ClientOutput {
  readonly writableHighWaterMark: number = 2 * OUTPUT_REPORT_BYTES;
  readonly writableFinished = false;
  readonly direct = true;
  isClosed = false;
  /** While set, output is discarded. */
  isMuted = true;
  /** Whether there is output that no checkpoint covers. */
  hasNewOutput = false;
  /** Whether bytes have been sent that belong to no finished reply. */
  hasRawOutput = false;
  readonly #frames: FrameWriter;
  readonly #attempt: number;
  #sentBytes = 0;
  #takenBytes = 0;
  #onDrained: ((error?: Error) => void)[] = [];

  constructor(frames: FrameWriter, attempt: number) {
    super();
    this.#frames = frames;
    this.#attempt = attempt;
  }

  /** The gateway does not report small amounts, so they count as sent. */
  get unsent(): number {
    const bytes = this.#sentBytes - this.#takenBytes;
    return bytes < OUTPUT_REPORT_BYTES ? 0 : bytes;
  }

  put(bytes: Buffer, start: number, length: number): void {
    if (this.isClosed || this.isMuted) return;
    this.hasNewOutput = true;
    this.#sentBytes += length;
    this.#frames.addBytes(FRAME.output, this.#attempt, bytes, start, length);
  }

  write(bytes: Uint8Array, done: (error?: Error) => void = () => {}): void {
    this.hasRawOutput = true;
    this.put(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), 0, bytes.length);
    this.#onDrained.push(done);
    if (this.unsent === 0 || this.isClosed) this.#endWrites();
  }

  /** `bytes`: all the output that the gateway has taken. */
  onTaken(bytes: number): void {
    const wasFull = this.unsent > 0;
    if (bytes > this.#takenBytes) this.#takenBytes = Math.min(bytes, this.#sentBytes);
    if (!wasFull || this.unsent > 0) return;
    this.#endWrites();
    this.emit('drain');
  }

  #endWrites(): void {
    const error = this.isClosed ? new Error('the client has gone') : undefined;
    for (const done of this.#onDrained.splice(0)) done(error);
  }

  /** Credits limit the input instead. */
  pause(): void {}

  resume(): void {}

  end(): void {
    this.destroy();
  }

  destroy(): void {
    this.#close(FRAME.close);
  }

  destroySoon(): void {
    this.destroy();
  }

  /** Closes this side only. The gateway resumes the client from its last checkpoint. */
  handBack(): void {
    this.#close(FRAME.retry);
  }

  /** Closes a client that can't be continued on this node. */
  reject(): void {
    this.#close(FRAME.close, NOT_RESUMED);
  }

  #close(type: number, flags = 0): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#frames.add(type, this.#attempt, 0, 0, flags);
    this.#endWrites();
    process.nextTick(() => this.emit('close'));
  }
}
