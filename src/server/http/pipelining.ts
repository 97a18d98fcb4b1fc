/**
 * Back-pressure for HTTP pipelining. Left alone, Node parses up to 2 MiB of a connection in one turn of the
 * event loop, and starts every request in it. That takes a second for short requests, and some of them are
 * rejected before any hook runs.
 *
 * So the input is handed to Node's parser in pieces, none of which extends beyond the end of a request. The
 * next request is parsed only when the response before it has been sent, and in a later turn.
 */
import type { ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import { readFrom } from '../../transport/raw-socket.ts';
import type { ClientMemory } from '../client-memory.ts';
import { HttpClient } from './memory.ts';
import type { LimitLog } from '../activity/limit-log.ts';

/** A socket is read until this much of its input waits, so that a disconnect is usually noticed. */
const HELD_BYTES_MAX: number = 16 * 1024;
/**
 * Bytes of headers or of a chunked body that one connection may have parsed in one turn. A chunk can be as
 * short as six bytes.
 */
export const PARSED_BYTES_PER_TURN: number = 16 * 1024;
/** A piece counts as at least this long, for the cost of calling the parser. */
const PIECE_BYTES_MIN = 256;
/** Ends the head of a request, and a chunked body. */
const BLANK_LINE = Buffer.from('\r\n\r\n');
const [CR, LF] = BLANK_LINE;

/** Node has no public form of these fields. Without them, requests are not paced. */
interface HttpSocket extends Socket {
  /** The response that is being sent. Node creates some that no listener of the server sees. */
  readonly _httpMessage?: ServerResponse | null;
  /** Node accepts no input while output is queued, and resumes the socket afterwards. */
  readonly _paused?: boolean;
}

/**
 * Whether a socket names its response. The field exists only after the first request, so this makes one up.
 */
function exposesResponse(): boolean {
  // An import would load Node's own copy of undici.
  const http = process.getBuiltinModule('node:http');
  try {
    const socket: HttpSocket = new Socket();
    const response = new http.ServerResponse(new http.IncomingMessage(socket));
    response.assignSocket(socket);
    return socket._httpMessage === response;
  } catch {
    return false;
  }
}

/** Call before the server listens. */
export function paceRequests(app: FastifyInstance, memory: ClientMemory, limits: LimitLog): void {
  const hasResponseField = exposesResponse();
  let hasWarned = false;
  app.server.on('connection', (socket: HttpSocket) => {
    const [parse] = socket.listeners('data') as ((bytes: Buffer) => void)[];
    if (parse === undefined || !hasResponseField || typeof socket._paused !== 'boolean') {
      if (!hasWarned)
        app.log.warn(
          `pipelined HTTP requests cannot be paced on this runtime (Node ${process.version}), so one client can delay the others; use a version of Node that docs/guides/install.md lists`,
        );
      hasWarned = true;
      return;
    }
    socket.off('data', parse);
    const input = new PacedInput(socket, parse, new HttpClient(memory, socket, limits));
    // Adding a listener for `data` makes Node's parser stop reading the socket itself.
    readFrom(socket, (length, bytes) => input.receive(bytes.subarray(0, length)));
  });
}

class PacedInput {
  readonly #socket: HttpSocket;
  readonly #parse: (bytes: Buffer) => void;
  readonly #client: HttpClient;
  /** Input that waits for a response to be sent, or for the next turn. */
  #held: Buffer | null = null;
  #hasPaused = false;
  /** The rest of a body with a Content-Length. */
  #bodyBytes = 0;
  /** Counts towards {@link PARSED_BYTES_PER_TURN}. */
  #parsedBytes = 0;

  constructor(socket: Socket, parse: (bytes: Buffer) => void, client: HttpClient) {
    this.#socket = socket;
    this.#parse = parse;
    this.#client = client;
    // Node resumes the socket for each request, which would add to the held input every time.
    socket.on('resume', () => this.#pauseIfFull());
    socket.once('close', () => this.#hold(null));
  }

  /** `bytes` are valid only during the call. */
  receive(bytes: Buffer): void {
    if (this.#held !== null) return this.#hold(Buffer.concat([this.#held, bytes]));
    const parsed = this.#parseSome(bytes);
    if (parsed < bytes.length) this.#hold(Buffer.copyBytesFrom(bytes, parsed));
  }

  readonly #continue = (): void => {
    const held = this.#held;
    if (held === null) return;
    this.#parsedBytes = 0;
    const parsed = this.#parseSome(held);
    this.#hold(parsed < held.length ? held.subarray(parsed) : null);
  };

  readonly #continueSoon = (): void => void setImmediate(this.#continue);

  /** Returns how many bytes it has consumed. If some are left, {@link #continue} is called later. */
  #parseSome(bytes: Buffer): number {
    const socket = this.#socket;
    let at = 0;
    while (at < bytes.length) {
      // No response could be sent.
      if (!socket.writable) return bytes.length;
      if (this.#pauseBefore(bytes[at])) return at;
      const before = socket._httpMessage;
      const end = this.#takePiece(bytes, at);
      this.#parse(bytes.subarray(at, end));
      at = end;
      const response = socket._httpMessage;
      if (response === before || !response) continue;
      this.#bodyBytes = Number(response.req.headers['content-length'] ?? 0);
      this.#parsedBytes = 0;
    }
    return at;
  }

  /** Whether the next byte has to wait. If so, arranges for {@link #continue} to be called. */
  #pauseBefore(byte: number | undefined): boolean {
    const { _httpMessage: response, _paused: isCongested } = this.#socket;
    // Some clients send a line break after a body, which does not start a request.
    if (response?.req.complete === true && !isLineBreak(byte)) response.once('finish', this.#continueSoon);
    else if (isCongested === true) this.#socket.once('resume', this.#continueSoon);
    else if (this.#parsedBytes >= PARSED_BYTES_PER_TURN) this.#continueSoon();
    else return false;
    return true;
  }

  /** Returns the end of the piece that starts at `from`, and counts it. */
  #takePiece(bytes: Buffer, from: number): number {
    if (this.#bodyBytes > 0) {
      const length = Math.min(this.#bodyBytes, bytes.length - from);
      this.#bodyBytes -= length;
      return from + length;
    }
    const rest = bytes.subarray(from, from + PARSED_BYTES_PER_TURN);
    // A line break may complete a blank line that began in the previous piece.
    const length = isLineBreak(rest[0]) ? 1 : lengthToBlankLine(rest);
    this.#parsedBytes += Math.max(length, PIECE_BYTES_MIN);
    return from + length;
  }

  #hold(bytes: Buffer | null): void {
    this.#held = bytes;
    this.#client.hold(bytes?.buffer.byteLength ?? 0);
    if (this.#pauseIfFull() || !this.#hasPaused) return;
    this.#hasPaused = false;
    this.#socket.resume();
  }

  #pauseIfFull(): boolean {
    if ((this.#held?.length ?? 0) < HELD_BYTES_MAX) return false;
    this.#hasPaused = true;
    this.#socket.pause();
    return true;
  }
}

function isLineBreak(byte: number | undefined): boolean {
  return byte === CR || byte === LF;
}

/** Includes the blank line. Without one, returns the whole length. */
function lengthToBlankLine(bytes: Buffer): number {
  const at = bytes.indexOf(BLANK_LINE);
  return at === -1 ? bytes.length : at + BLANK_LINE.length;
}
