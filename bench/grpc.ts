/**
 * gRPC calls, with HTTP/2 written directly to a socket. With `node:http2`, a call costs the load
 * generator nearly as much CPU time as it costs an etcd node, which lowers etcd's rate on a shared machine.
 *
 * Response headers are not decoded: a unary call has succeeded if it returns a message.
 */
import type { Socket } from 'node:net';
import { connected, dial, type TlsLogin } from './dial.ts';

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const FRAME = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7, windowUpdate: 8 } as const;
const [END_STREAM, ACK, END_HEADERS] = [1, 1, 4];
const INITIAL_WINDOW_SETTING = 4;
const FRAME_HEAD_BYTES = 9;
/** The largest frame payload that every server accepts. */
const PAYLOAD_BYTES_MAX = 2 ** 14;
const DEFAULT_WINDOW_BYTES = 2 ** 16 - 1;
/** The receive window. It is replenished when half of it is used, so the server never waits for it. */
const WINDOW_BYTES = 2 ** 30;
/** A message is preceded by a compression flag and its length. */
const MESSAGE_HEAD_BYTES = 5;
/** HPACK's indexes of `:method: POST` and `:scheme: http`, and of the newest entry of the dynamic table. */
const [POST, HTTP, NEWEST] = [3, 6, 62];
const EMPTY = Buffer.alloc(0);
/** All connections share this buffer: whatever outlives a read is copied. */
const READ_BUFFER = Buffer.allocUnsafe(2 ** 18);

export type Reply = (message: Buffer | Error) => void;

interface Call {
  readonly stream: number;
  readonly reply: Reply;
  unsent: Buffer;
  /** The stream's send window, less the server's initial window, which can change during a call. */
  credit: number;
  received: Buffer;
  /** Neither side ends its stream of messages. */
  readonly isStreaming: boolean;
}

/** A connection for calls of one method. */
export class GrpcConnection {
  readonly #socket: Socket;
  readonly #path: string;
  readonly #calls = new Map<number, Call>();
  /** The first call adds its headers to the server's HPACK table, and later ones refer to them. */
  #headers: Buffer;
  readonly #indexedHeaders: Buffer;
  #nextStream = 1;
  #output: Buffer[] = [Buffer.from(PREFACE)];
  /** The start of a frame that has not arrived completely. */
  #input: Buffer = EMPTY;
  #sendWindow = DEFAULT_WINDOW_BYTES;
  #initialWindow = DEFAULT_WINDOW_BYTES;
  #receivedBytes = 0;
  #waitsForWindow = false;

  private constructor(host: string, port: number, path: string, login?: TlsLogin) {
    const headers = [
      [':path', path],
      [':authority', `${host}:${port}`],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
    ];
    const fixed = [0x80 | POST, 0x80 | HTTP];
    const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
    this.#headers = Buffer.from([...fixed, ...headers.flatMap((each) => [0x40, ...each.flatMap(literal)])]);
    this.#indexedHeaders = Buffer.from([...fixed, ...headers.map((_, at) => 0x80 | (NEWEST + at)).reverse()]);
    this.#path = path;
    this.#queue(FRAME.settings, 0, 0, Buffer.from([0, INITIAL_WINDOW_SETTING, ...uint32(WINDOW_BYTES)]));
    this.#queue(FRAME.windowUpdate, 0, 0, uint32(WINDOW_BYTES - DEFAULT_WINDOW_BYTES));
    const onread = { buffer: READ_BUFFER, callback: (length: number) => this.#read(length) };
    this.#socket = dial({ host, port, onread, ALPNProtocols: ['h2'] }, login)
      .on('error', (error) => this.#fail(error))
      .on('close', () => this.#fail(new Error(`the connection for ${path} is closed`)));
  }

  /** `path` is the method, such as `/etcdserverpb.KV/Put`, in at most 126 ASCII characters. */
  static async open(host: string, port: number, path: string, login?: TlsLogin): Promise<GrpcConnection> {
    const connection = new GrpcConnection(host, port, path, login);
    await connected(connection.#socket);
    return connection;
  }

  /** Makes a call for each message, concurrently. `reply` is called once for each. */
  call(messages: readonly Buffer[], reply: Reply): void {
    for (const message of messages) this.#start(framed(message), reply, false);
    if (this.#socket.destroyed) this.#fail(new Error(`the connection for ${this.#path} is closed`));
    else this.#flush();
  }

  /** Starts a streaming call. Returns a function that sends a message; `reply` gets each of the server's. */
  stream(reply: Reply): (message: Buffer) => void {
    const call = this.#start(EMPTY, reply, true);
    return (message) => {
      call.unsent = Buffer.concat([call.unsent, framed(message)]);
      this.#flush();
    };
  }

  close(): void {
    this.#socket.destroy();
  }

  #start(unsent: Buffer, reply: Reply, isStreaming: boolean): Call {
    const call = { stream: this.#nextStream, reply, unsent, credit: 0, received: EMPTY, isStreaming };
    this.#nextStream += 2;
    this.#calls.set(call.stream, call);
    this.#queue(FRAME.headers, END_HEADERS, call.stream, this.#headers);
    this.#headers = this.#indexedHeaders;
    return call;
  }

  /**
   * Queues a frame. Acknowledgements thus wait for the next request, which saves both sides a system call.
   */
  #queue(type: number, flags: number, stream: number, payload: Buffer): void {
    const head = Buffer.allocUnsafe(FRAME_HEAD_BYTES);
    head.writeUIntBE(payload.length, 0, 3);
    head[3] = type;
    head[4] = flags;
    head.writeUInt32BE(stream, 5);
    this.#output.push(head, payload);
  }

  /** Writes the queued frames, and as much of the requests as flow control allows. */
  #flush(): void {
    this.#waitsForWindow = false;
    for (const call of this.#calls.values()) {
      while (call.unsent.length > 0) {
        const { stream, unsent, credit } = call;
        const window = Math.min(this.#sendWindow, this.#initialWindow + credit);
        const length = Math.min(unsent.length, PAYLOAD_BYTES_MAX, window);
        if (length <= 0) {
          this.#waitsForWindow = true;
          break;
        }
        this.#queue(
          FRAME.data,
          length === unsent.length && !call.isStreaming ? END_STREAM : 0,
          stream,
          unsent.subarray(0, length),
        );
        call.unsent = unsent.subarray(length);
        call.credit -= length;
        this.#sendWindow -= length;
      }
    }
    if (this.#output.length > 0) this.#socket.write(Buffer.concat(this.#output));
    this.#output = [];
  }

  #read(length: number): boolean {
    const input = Buffer.concat([this.#input, READ_BUFFER.subarray(0, length)]);
    let at = 0;
    while (at + FRAME_HEAD_BYTES <= input.length) {
      const end = at + FRAME_HEAD_BYTES + input.readUIntBE(at, 3);
      if (end > input.length) break;
      const payload = input.subarray(at + FRAME_HEAD_BYTES, end);
      this.#receive(input.readUInt8(at + 3), input.readUInt8(at + 4), input.readUInt32BE(at + 5), payload);
      at = end;
    }
    this.#input = input.subarray(at);
    if (this.#waitsForWindow) this.#flush();
    return true;
  }

  #receive(type: number, flags: number, stream: number, payload: Buffer): void {
    const call = this.#calls.get(stream);
    switch (type) {
      case FRAME.data:
        if (call !== undefined)
          call.received = call.received.length === 0 ? payload : Buffer.concat([call.received, payload]);
        if (call?.isStreaming === true) deliverMessages(call);
        this.#receivedBytes += payload.length;
        if (this.#receivedBytes < WINDOW_BYTES / 2) return;
        this.#queue(FRAME.windowUpdate, 0, 0, uint32(this.#receivedBytes));
        this.#receivedBytes = 0;
        return;
      case FRAME.headers:
      case FRAME.reset:
        if (call === undefined || (type === FRAME.headers && (flags & END_STREAM) === 0)) return;
        this.#calls.delete(stream);
        if (type === FRAME.reset || call.received.length === 0) call.reply(new Error(`${this.#path} failed`));
        else call.reply(call.received.subarray(MESSAGE_HEAD_BYTES));
        return;
      case FRAME.settings:
      case FRAME.ping:
        if ((flags & ACK) !== 0) return;
        if (type === FRAME.settings) this.#applySettings(payload);
        this.#queue(type, ACK, 0, type === FRAME.ping ? payload : EMPTY);
        return;
      case FRAME.windowUpdate:
        if (stream === 0) this.#sendWindow += payload.readUInt32BE();
        else if (call !== undefined) call.credit += payload.readUInt32BE();
        return;
      case FRAME.goAway:
        this.#socket.destroy(new Error(`the server sent GOAWAY with error ${payload.readUInt32BE(4)}`));
    }
  }

  /** Each setting is an identifier of two bytes and a value of four. */
  #applySettings(settings: Buffer): void {
    for (let at = 0; at < settings.length; at += 6)
      if (settings.readUInt16BE(at) === INITIAL_WINDOW_SETTING)
        this.#initialWindow = settings.readUInt32BE(at + 2);
  }

  #fail(error: Error): void {
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    for (const { reply } of calls) reply(error);
  }
}

function framed(message: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(MESSAGE_HEAD_BYTES + message.length);
  bytes[0] = 0;
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, MESSAGE_HEAD_BYTES);
  return bytes;
}

function deliverMessages(call: Call): void {
  while (call.received.length >= MESSAGE_HEAD_BYTES) {
    const end = MESSAGE_HEAD_BYTES + call.received.readUInt32BE(1);
    if (end > call.received.length) return;
    call.reply(call.received.subarray(MESSAGE_HEAD_BYTES, end));
    call.received = call.received.subarray(end);
  }
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}
