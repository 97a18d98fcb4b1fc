/** The sending end of a stream: the response to a peer's long-lived `GET`, into which frames are written. */
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { descriptorOf, NO_DESCRIPTOR, writeNow } from './raw-socket.ts';

/** A stream whose queued bytes don't move for this many milliseconds is closed, to free its memory. */
const STALL_MS_MAX = 30_000;
/** Longer output goes through Node's stream, which does not need it in one buffer. */
const DIRECT_BYTES_MAX: number = 64 * 1024;

/**
 * The frames of one event loop turn are sent in one socket write, by {@link flush}. It writes directly to the
 * socket's descriptor, unless Node's stream still holds earlier bytes or the socket uses TLS. Frames that the
 * socket hasn't accepted are queued up to a limit in bytes. Frames beyond that are dropped.
 */
export class OutgoingStream {
  readonly #response: ServerResponse;
  readonly #queueBytesMax: number;
  readonly #linkHeartbeat: () => Buffer;
  readonly #carriesHealth: boolean;
  /** `null` if the frames have to pass through the response. */
  readonly #socket: Socket | null = null;
  #fd = NO_DESCRIPTOR;
  /** The frames of this event loop turn, and their size. */
  #chunks: Uint8Array[] = [];
  #bytes = 0;
  #idle = false;
  #stalledSince = 0;
  #stalledAt = 0;

  /**
   * Takes over a response whose headers have not been sent yet. `onClose` is called once, unless {@link
   * close} came first.
   */
  constructor(options: {
    readonly response: ServerResponse;
    readonly headers: Record<string, string>;
    /** Limit of the queue in bytes. An empty queue takes one frame of any size. */
    readonly queueBytesMax: number;
    readonly linkHeartbeat: () => Buffer;
    /**
     * Whether link heartbeats carry this node's health report, in which case they are also sent on a busy
     * stream.
     */
    readonly carriesHealth: boolean;
    readonly onClose: () => void;
  }) {
    const { response, headers, linkHeartbeat } = options;
    this.#response = response;
    this.#queueBytesMax = options.queueBytesMax;
    this.#linkHeartbeat = linkHeartbeat;
    this.#carriesHealth = options.carriesHealth;
    response.on('close', options.onClose);
    // A connection reset needs no handling here, because 'close' follows.
    response.on('error', () => {});
    response.socket?.setNoDelay(true);
    response.socket?.setTimeout(0);
    // No Content-Length and no chunked encoding: the body ends with the connection, so frames are not framed
    // twice.
    response.removeHeader('transfer-encoding');
    // `x-accel-buffering` keeps a reverse proxy such as nginx from holding frames back.
    response.writeHead(200, {
      ...headers,
      'content-type': 'application/octet-stream',
      'x-accel-buffering': 'no',
    });
    response.write(linkHeartbeat());
    if (response.socket === null || response.chunkedEncoding) return;
    this.#socket = response.socket;
    this.#fd = descriptorOf(response.socket, () => (this.#fd = NO_DESCRIPTOR));
  }

  /** Queues a frame; `false`: the queue is full or the stream closed, and the frame is dropped. */
  write(frame: readonly Uint8Array[]): boolean {
    const queued = this.#bytes + this.#response.writableLength;
    let bytes = 0;
    for (const chunk of frame) bytes += chunk.length;
    if (this.#response.destroyed || (queued > 0 && queued + bytes > this.#queueBytesMax)) return false;
    for (const chunk of frame) this.#chunks.push(chunk);
    this.#bytes += bytes;
    this.#idle = false;
    return true;
  }

  get isEncrypted(): boolean {
    return 'encrypted' in (this.#response.socket ?? {});
  }

  /** Writes the frames of this event loop turn to the socket. */
  flush(): void {
    const bytes = this.#bytes;
    if (bytes === 0) return;
    const chunks = this.#chunks;
    const response = this.#response;
    this.#chunks = [];
    this.#bytes = 0;
    if (this.#socket?.writable === true && bytes <= DIRECT_BYTES_MAX && response.writableLength === 0) {
      const whole = chunks[0]?.length === bytes ? chunks[0] : Buffer.concat(chunks, bytes);
      if (this.#fd === NO_DESCRIPTOR) return void this.#socket.write(whole);
      const written = writeNow(this.#fd, whole, 0, bytes);
      if (written < bytes) response.write(whole.subarray(written));
      return;
    }
    response.cork();
    for (const chunk of chunks) response.write(chunk);
    response.uncork();
  }

  /** Call once per link heartbeat interval, and {@link flush} later. `now`: monotonic time in ms. */
  beat(now: number): void {
    const queued = this.#response.writableLength;
    if (queued > 0) {
      // No heartbeat, because it couldn't overtake the queued frames.
      this.#checkStall(now, (this.#response.socket?.bytesWritten ?? 0) - queued);
      return;
    }
    this.#stalledSince = 0;
    if (this.#idle || this.#carriesHealth) this.write([this.#linkHeartbeat()]);
    this.#idle = true;
  }

  /** Ends the stream immediately, without calling `onClose`. */
  close(): void {
    this.#response.removeAllListeners('close');
    this.#response.destroy();
  }

  #checkStall(now: number, taken: number): void {
    if (this.#stalledSince === 0 || taken !== this.#stalledAt) {
      this.#stalledSince = now;
      this.#stalledAt = taken;
    } else if (now - this.#stalledSince > STALL_MS_MAX) {
      this.#response.destroy();
    }
  }
}
