/**
 * The frames between a gateway and a node. `link.ts` explains how they work together. The gateway sends
 * `KVORUM.LINK <version> <id>` to the client port, and gets an error reply, or frames from then on:
 *
 * ```
 * frame := type:u8  flags:u8  length:u16  attempt:f64  first:f64  second:f64  payload
 * ```
 *
 * A frame names its client by the *attempt*, a number that is new each time the gateway opens or resumes a
 * client. A *position* counts the bytes of a client's input.
 */
import { ByteWriter } from '../../store/base/bytes.ts';

export const LINK_VERSION = 1;
export const LINK_COMMAND = 'kvorum.link';

export const FRAME = {
  /** From the gateway: asks for `status`. */
  ping: 1,
  /** Payload: an {@link Opening} as JSON. */
  open: 2,
  /** `first`: the position whose replies the gateway has. `second`: all output that it has taken. */
  input: 3,
  /** `first`: see `LinkedWrite.since`. Sent only while all input has its replies. */
  since: 4,
  /** The client has closed its side. */
  end: 5,
  /** From either side: the client is gone for good. */
  close: 6,
  /** From the node. Payload: a {@link NodeReport} as JSON. */
  status: 7,
  /** Replies that the gateway holds until the next checkpoint. */
  output: 8,
  /**
   * Like `output`, and the output so far is that of the input up to `first`. A later attempt needs the input
   * from `second` on, which is earlier within a transaction.
   */
  checkpoint: 9,
  /**
   * `first`: the position up to which input may be sent. `second`: nothing can run without input after it.
   */
  credit: 10,
  /** {@link StateChanges} as JSON, in as many frames as it takes. They apply with the next checkpoint. */
  state: 11,
  /** Payload: how far the subscribers of the next checkpoints have got. See `recent-messages.ts`. */
  messages: 12,
  /** The node has dropped the client, and the gateway must resume it from its last checkpoint. */
  retry: 13,
} as const;

/** The flags of a checkpoint. */
export const CHECKPOINT = {
  /** A write waits until the gateway has acknowledged this checkpoint. */
  needsAcknowledgement: 1,
  /** The client waits for messages or invalidations. */
  listens: 2,
  /** No other attempt could continue where this one is. */
  isFinal: 4,
  inFailedTransaction: 8,
} as const;

/** The flag of an `end` that the gateway's own stop has caused. The node starts no further request. */
export const STOPS = 1;

/** The flag of a `close` for a client that the node could not continue. */
export const NOT_RESUMED = 1;

/** The input that may be sent before the first credit. */
export const FIRST_CREDIT_BYTES: number = 128 * 1024;
/** The gateway reports the output that it has taken at least after this many bytes. */
export const OUTPUT_REPORT_BYTES: number = 32 * 1024;

const HEADER_BYTES = 28;
const PAYLOAD_BYTES_MAX: number = 32 * 1024;
const BUFFER_BYTES = 1024;
/** More is sent before the scheduled flush, so that one buffer serves replies of any size. */
const BUFFERED_BYTES_MAX: number = 192 * 1024;
const NO_BYTES: Buffer = Buffer.alloc(0);

/** Starts an attempt. Its input begins with the requests that restore the client's state. */
export interface Opening {
  /** The gateway reuses it for another client, whose positions continue those of the last. */
  readonly slot: number;
  /** The attempt ends with this Raft term. */
  readonly term: number;
  readonly since: number;
  /** The position of the first byte. It is negative if the state is longer than the input so far. */
  readonly start: number;
  /** The client has the replies up to this position. */
  readonly replied: number;
  /** Earlier attempts may have had the input up to this position. */
  readonly resent: number;
  /** For how long the first request after `replied` has waited. */
  readonly waitedMs: number;
  readonly inFailedTransaction: boolean;
  /** The payload of the `messages` frame before the last checkpoint; empty if there was none. */
  readonly messages: string;
  /** The client's address. `host` is empty for a client on the gateway's own machine. */
  readonly host: string;
  readonly port: number;
}

/** Anyone who reaches the client port can read this. */
export interface NodeReport {
  /** Hashes of the ids of the whole cluster, and of the node's shard. */
  readonly cluster: string;
  readonly shard: string;
  readonly term: number;
  /** `follower`: only while it has a leader and keeps up with it. */
  readonly role: 'leader' | 'follower' | 'none';
  readonly time: number;
  /** The client addresses of the shard's other members; null until a client of the link has logged in. */
  readonly members: readonly { readonly host: string; readonly port: number }[] | null;
}

/**
 * A client's state is a table of requests, as byte strings. The one with the empty name comes first. Null
 * removes an entry.
 */
export type StateChanges = readonly (readonly [name: string, requests: string | null])[];

/** A received frame. It is valid only during the callback. */
export class Frame {
  type = 0;
  flags = 0;
  attempt = 0;
  first = 0;
  second = 0;
  bytes: Buffer = NO_BYTES;
  start = 0;
  length = 0;

  get payload(): Buffer {
    return this.bytes.subarray(this.start, this.start + this.length);
  }
}

export class FrameReader {
  readonly #onFrame: (frame: Frame) => void;
  readonly #frame = new Frame();
  /** The beginning of a frame whose rest has not arrived. */
  readonly #partial = new ByteWriter(HEADER_BYTES);

  constructor(onFrame: (frame: Frame) => void) {
    this.#onFrame = onFrame;
  }

  /** Keeps no reference to the bytes. */
  push(bytes: Buffer, length: number): void {
    const partial = this.#partial;
    let at = 0;
    while (partial.length > 0 && at < length) {
      const count = Math.min(sizeAt(partial.view(), 0, partial.length) - partial.length, length - at);
      partial.range(bytes, at, count);
      at += count;
      if (this.#read(partial.view(), 0, partial.length) > 0) partial.truncate(0);
    }
    at = this.#read(bytes, at, length);
    if (at < length) partial.range(bytes, at, length - at);
  }

  /** Returns where the first incomplete frame starts. */
  #read(bytes: Buffer, from: number, end: number): number {
    const frame = this.#frame;
    let at = from;
    for (let size; at + (size = sizeAt(bytes, at, end)) <= end; at += size) {
      frame.type = bytes.readUInt8(at);
      frame.flags = bytes.readUInt8(at + 1);
      frame.attempt = bytes.readDoubleLE(at + 4);
      frame.first = bytes.readDoubleLE(at + 12);
      frame.second = bytes.readDoubleLE(at + 20);
      frame.bytes = bytes;
      frame.start = at + HEADER_BYTES;
      frame.length = size - HEADER_BYTES;
      this.#onFrame(frame);
    }
    return at;
  }
}

/** Returns the size of a frame, or of its header while that is incomplete. */
function sizeAt(bytes: Buffer, at: number, end: number): number {
  return end - at < HEADER_BYTES ? HEADER_BYTES : HEADER_BYTES + bytes.readUInt16LE(at + 2);
}

/** Collects the frames of one turn of the event loop, and passes them on in one piece. */
export class FrameWriter {
  readonly #schedule: (flush: () => void) => void;
  readonly #send: (bytes: Buffer) => void;
  readonly #writer = new ByteWriter(BUFFER_BYTES);
  /** Where the last frame starts, and its attempt if it is `output`; otherwise 0. */
  #last = 0;
  #outputOf = 0;

  /** `send` must keep no reference to the bytes. */
  constructor(schedule: (flush: () => void) => void, send: (bytes: Buffer) => void) {
    this.#schedule = schedule;
    this.#send = send;
  }

  add(type: number, attempt = 0, first = 0, second = 0, flags = 0, length = 0): void {
    const writer = this.#writer;
    if (writer.length === 0) this.#schedule(this.flush);
    else if (writer.length > BUFFERED_BYTES_MAX) this.flush();
    this.#last = writer.length;
    this.#outputOf = type === FRAME.output ? attempt : 0;
    writer.byte(type);
    writer.byte(flags);
    writer.byte(length & 0xff);
    writer.byte(length >>> 8);
    writer.double(attempt);
    writer.double(first);
    writer.double(second);
  }

  /** Adds as many frames as the bytes take. */
  addBytes(type: number, attempt: number, bytes: Buffer, start = 0, length: number = bytes.length): void {
    for (let at = 0; at < length; at += PAYLOAD_BYTES_MAX) {
      const count = Math.min(PAYLOAD_BYTES_MAX, length - at);
      this.add(type, attempt, 0, 0, 0, count);
      this.#writer.range(bytes, start + at, count);
    }
  }

  addJson(type: number, attempt: number, value: unknown): void {
    this.addBytes(type, attempt, Buffer.from(JSON.stringify(value)));
  }

  addInput(attempt: number, replied: number, taken: number, text: string): void {
    for (let at = 0; at === 0 || at < text.length; at += PAYLOAD_BYTES_MAX) {
      const part = text.slice(at, at + PAYLOAD_BYTES_MAX);
      this.add(FRAME.input, attempt, replied, taken, 0, part.length);
      this.#writer.characters(part);
    }
  }

  /**
   * Shares a frame with the client's output if that comes directly before, so the gateway need not copy it.
   */
  addCheckpoint(attempt: number, replied: number, resume: number, flags: number): void {
    if (this.#outputOf !== attempt) return this.add(FRAME.checkpoint, attempt, replied, resume, flags);
    const bytes = this.#writer.view();
    bytes[this.#last] = FRAME.checkpoint;
    bytes[this.#last + 1] = flags;
    bytes.writeDoubleLE(replied, this.#last + 12);
    bytes.writeDoubleLE(resume, this.#last + 20);
    this.#outputOf = 0;
  }

  readonly flush = (): void => {
    const writer = this.#writer;
    if (writer.length === 0) return;
    this.#send(writer.view());
    writer.truncate(0);
    this.#outputOf = 0;
  };
}
