/**
 * A *link* carries the clients of one gateway (`src/gateway`) to this node. The gateway parses nothing: it is
 * a pipe that can resume, and the node tells it what to keep.
 *
 * ```
 *   client ──bytes──▶ gateway ──── input ─────▶ node: a `Connection` for each client
 *                        │ keeps the input          │ gives each write an id from its position
 *   client ◀─replies── holds the output ◀─ output, checkpoint
 * ```
 *
 * A *checkpoint* says that the output so far answers the input up to a position, and brings the client's
 * state up to date (`client-state.ts`). Only then does the gateway pass the output on, and forget that input.
 * When it changes to another node, it opens each client there as a new *attempt*, and sends the state and the
 * remaining input again. `linked-client.ts` has the rules that make this exact.
 *
 * An attempt is fenced twice. It ends with the Raft term in which it was opened, so a deposed or frozen node
 * forwards none of its writes. And in each shard, its first write ends all earlier attempts.
 *
 * Opening a link needs no login, and gives no rights: each client logs in, and counts towards all limits.
 */
import { isIP, type Socket } from 'node:net';
import { atCallbackEnd } from '../../transport/callback-end.ts';
import type { ClientPort } from '../clients/client-port.ts';
import { Output } from '../sockets/output.ts';
import { remoteAddressOf } from '../sockets/remote-address.ts';
import { sentBytes } from '../sockets/sent-bytes.ts';
import { isCount } from './client-state.ts';
import { type LinkContext, LinkedClient } from './linked-client.ts';
import {
  FRAME,
  type Frame,
  FrameReader,
  FrameWriter,
  type NodeReport,
  NOT_RESUMED,
  type Opening,
} from './protocol.ts';
import type { RecentMessages } from './recent-messages.ts';

/** Beyond this, the link is not read until the gateway has read. */
const UNSENT_BYTES_MAX: number = 1024 * 1024;
/** Leaves room for all later input, below the highest number that a log entry can hold. */
const POSITION_MAX: number = 2 ** 52;
/** A gateway that has died must not keep blocked clients, which would swallow elements. */
const SILENT_TICKS_MAX = 10;

export class Link implements LinkContext {
  readonly port: ClientPort;
  readonly messages: RecentMessages;
  readonly gatewayId: string;
  readonly frames: FrameWriter;
  readonly remoteAddress: string;
  readonly secure: boolean;
  hasLogin = false;
  readonly #socket: Socket;
  readonly #output: Output;
  readonly #reader = new FrameReader((frame) => this.#onFrame(frame));
  readonly #report: (secure: boolean) => NodeReport;
  /** By attempt. */
  readonly #clients = new Map<number, LinkedClient>();
  #term: number;
  #owesStatus = true;
  #silentTicks = 0;
  #sentBytes = 0;
  #reportedMessages = '';
  #refreshedMessages = '';

  constructor(
    port: ClientPort,
    messages: RecentMessages,
    socket: Socket,
    gatewayId: string,
    report: (secure: boolean) => NodeReport,
  ) {
    this.port = port;
    this.messages = messages;
    this.gatewayId = gatewayId;
    this.remoteAddress = remoteAddressOf(socket);
    this.secure = 'encrypted' in socket;
    this.#socket = socket;
    this.#report = report;
    this.#term = port.engine.term;
    this.#output = new Output(socket);
    this.frames = new FrameWriter(atCallbackEnd, (bytes) => {
      if (socket.writable) this.#output.put(bytes, 0, bytes.length);
    });
    socket.on('drain', () => socket.resume());
    for (const event of ['end', 'close']) socket.on(event, () => this.close());
    this.#sendStatus();
  }

  close(): void {
    this.frames.flush();
    this.#socket.destroy();
    this.#dropClients();
  }

  receive(bytes: Buffer, length: number): void {
    this.#silentTicks = 0;
    this.#checkTerm();
    this.#reader.push(bytes, length);
    this.#sendStatus();
    if (this.#output.unsent > UNSENT_BYTES_MAX) this.#socket.pause();
  }

  /** Call every second. Counting calls, unlike time, blames no pause of this node on the gateway. */
  tick(): void {
    // A link that is not read for a long reply is silent, although its gateway reads.
    const sent = sentBytes(this.#socket);
    if (this.#output.unsent > UNSENT_BYTES_MAX && sent !== this.#sentBytes) this.#silentTicks = 0;
    this.#sentBytes = sent;
    if (++this.#silentTicks > SILENT_TICKS_MAX) return this.close();
    this.#checkTerm();
    // A subscriber without messages must keep up too, because other nodes forget old ones.
    if (this.messages.position === this.#refreshedMessages) return;
    this.#refreshedMessages = this.messages.position;
    for (const client of this.#clients.values()) if (client.connection.listens) client.requestCheckpoint();
  }

  reportMessages(): void {
    const { position } = this.messages;
    if (position === this.#reportedMessages) return;
    this.#reportedMessages = position;
    this.frames.addBytes(FRAME.messages, 0, Buffer.from(position));
  }

  #checkTerm(): void {
    const { term } = this.port.engine;
    if (term === this.#term) return;
    this.#term = term;
    this.#owesStatus = true;
    this.#sendStatus();
    this.#dropClients();
  }

  #dropClients(): void {
    for (const client of this.#clients.values()) client.drop();
  }

  #sendStatus(): void {
    if (!this.#owesStatus) return;
    this.#owesStatus = false;
    const report = this.#report(this.secure);
    const { open, isOpenInDoubt } = this.port.users;
    const mayListMembers = this.hasLogin || (open && !isOpenInDoubt);
    this.frames.addJson(FRAME.status, 0, mayListMembers ? report : { ...report, members: null });
  }

  #onFrame(frame: Frame): void {
    if (this.#socket.destroyed) return;
    if (frame.type === FRAME.ping) this.#owesStatus = true;
    else if (frame.type === FRAME.open) this.#open(frame.attempt, openingOf(frame.payload));
    else {
      // The gateway may not know yet that the client was closed.
      const client = this.#clients.get(frame.attempt);
      if (client?.socket.isClosed === false && !client.onFrame(frame)) this.#reject();
    }
  }

  #open(attempt: number, opening: Opening | null): void {
    if (opening === null || !isCount(attempt) || attempt === 0 || this.#clients.has(attempt))
      return this.#reject();
    if (opening.term !== this.#term) {
      this.#owesStatus = true;
      return this.frames.add(FRAME.retry, attempt);
    }
    const host = opening.host || this.remoteAddress.slice(0, this.remoteAddress.lastIndexOf(':'));
    const address = `${host}:${opening.port}`;
    const error = this.port.admit(address);
    if (error !== null) {
      // The error would be taken for the reply to a request that may have run.
      if (opening.resent > opening.replied) return this.frames.add(FRAME.close, attempt, 0, 0, NOT_RESUMED);
      this.frames.addBytes(FRAME.output, attempt, Buffer.from(`-${error}\r\n`));
      return this.frames.add(FRAME.close, attempt);
    }
    const client = new LinkedClient(this, attempt, opening, address);
    this.#clients.set(attempt, client);
    client.socket.on('close', () => this.#clients.delete(attempt));
  }

  #reject(): void {
    this.port.logger.warn({ address: this.remoteAddress }, 'closed the link of a gateway: invalid frame');
    this.close();
  }
}

function openingOf(json: Buffer): Opening | null {
  let opening: Opening;
  try {
    opening = { ...(JSON.parse(json.toString()) as Opening) };
  } catch {
    return null;
  }
  const { slot, term, since, start, replied, resent, waitedMs, messages, host, port } = opening;
  const counts = [slot, term, since, replied, replied - start, resent, waitedMs, port];
  const isValid =
    Number.isSafeInteger(start) &&
    counts.every((count) => isCount(count) && count < POSITION_MAX) &&
    typeof messages === 'string' &&
    typeof host === 'string' &&
    (host === '' || isIP(host) !== 0);
  return isValid ? opening : null;
}
