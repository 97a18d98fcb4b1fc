/**
 * One client of the gateway. It keeps what another node would need to continue: the unfinished input and the
 * state. `server/links/link.ts` explains the protocol.
 */
import type { Socket } from 'node:net';
import { bufferPool, POOLED_BYTES_MIN } from '../server/buffer-pool.ts';
import {
  CHECKPOINT,
  FIRST_CREDIT_BYTES,
  FRAME,
  type Frame,
  type NodeReport,
  NOT_RESUMED,
  type Opening,
  OUTPUT_REPORT_BYTES,
  type StateChanges,
  STOPS,
} from '../server/links/protocol.ts';
import { Output } from '../server/sockets/output.ts';
import { sentBytes } from '../server/sockets/sent-bytes.ts';
import { readFrom } from '../transport/raw-socket.ts';
import type { Memory, MemoryHolder } from './memory.ts';
import type { NodeLink } from './node-link.ts';

/** The client is not read while this much of its input waits for credit, or for a node. */
const UNSENT_BYTES_MAX: number = 128 * 1024;
const SINCE_AGE_MS_MAX = 60_000;
/** An attempt that has lasted this long has ended the interruption, even without a reply. */
const STABLE_MS = 10_000;
/** How long a closed client may neither read its last replies nor close its side. */
const LINGER_MS = 5000;
const STATE_ENTRY_BYTES = 128;
const LOCAL_HOST = /^(?:::ffff:)?127\.|^::1$/;

export const CLOSE_REASONS = ['no_leader', 'not_resumable', 'memory', 'new_cluster'] as const;
export type CloseReason = (typeof CLOSE_REASONS)[number];

/** Names the writes of one client after another: see `Opening.slot`. */
export interface Slot {
  readonly number: number;
  /** The end of the last client's input. */
  position: number;
}

export interface ClientOwner {
  readonly memory: Memory;
  /** The client waits for a new attempt. */
  onDetached(client: Client, attempt: number): void;
  /** The client needs no node any more. `reason`: null unless the gateway has given it up. */
  onEnded(client: Client, reason: CloseReason | null): void;
}

export class Client implements MemoryHolder {
  readonly slot: Slot;
  readonly socket: Socket;
  /** 0 while the client waits for a node. */
  attempt = 0;
  countedBytes = 0;
  /** Since when no attempt has got anywhere. */
  interruptedAt: number = performance.now();
  readonly #owner: ClientOwner;
  readonly #output: Output;
  #link: NodeLink | null = null;
  /** When the client last began a request or an attempt, or got further with one. */
  #progressAt = performance.now();
  #attachedAt = 0;
  /** Whether this attempt has finished a request. */
  #hasReplied = false;
  #lastSentBytes = 0;
  /** `ending`: no more input follows, and the node has yet to be told. */
  #phase: 'open' | 'ending' | 'ended' | 'closed' = 'open';
  #isPaused = false;
  #isStopping = false;

  /** The input from `#kept` to `#received`, as byte strings. */
  readonly #input: string[] = [];
  /** What this attempt has yet to get. */
  #unsent: string[] = [];
  #kept: number;
  #replied: number;
  #sent: number;
  #everSent: number;
  #received: number;
  #credit = 0;
  #starvedAt = -Infinity;
  #since = 0;
  /** Since when the first unfinished request has been waiting. */
  #waitingSince = 0;

  readonly #state = new Map<string, string>([['', '']]);
  #stateBytes = 0;
  #stateChanges: Buffer[] = [];
  #flags = 0;
  #messages = '';

  /** The output after the last checkpoint. */
  #held: { readonly buffer: Buffer; readonly length: number }[] = [];
  #heldBytes = 0;
  /** Whether the client has got output after the last checkpoint. */
  #isTorn = false;
  /** The output of this attempt, and how much of it the node knows to be taken. */
  #outputBytes = 0;
  #takenBytes = 0;

  constructor(owner: ClientOwner, socket: Socket, slot: Slot) {
    this.#owner = owner;
    this.socket = socket;
    this.slot = slot;
    this.#output = new Output(socket);
    this.#kept = this.#replied = this.#sent = this.#everSent = this.#received = slot.position;
    readFrom(socket, (length, bytes) => this.#onInput(bytes.latin1Slice(0, length)));
    socket.on('drain', () => this.#onOutputTaken());
    socket.on('end', () => this.#onEnd());
    socket.on('error', () => {});
    socket.on('close', () => {
      this.#end(null);
      owner.memory.count(this);
    });
    this.updateReading();
  }

  /** Whether the client would notice if nothing happened. */
  get isWaiting(): boolean {
    return this.#received > this.#replied || (this.#flags & CHECKPOINT.listens) !== 0;
  }

  get stalledSince(): number {
    const owesInput =
      this.#received === this.#starvedAt || (this.#received === this.#replied && this.#kept < this.#replied);
    return owesInput || this.#output.unsent > 0 ? this.#progressAt : Infinity;
  }

  get bytes(): number {
    const unsentBytes = this.socket.destroyed ? 0 : this.#output.unsent;
    if (this.#phase === 'closed') return unsentBytes;
    return unsentBytes + this.#received - this.#kept + this.#heldBytes + this.#stateBytes;
  }

  // --- Attempts --------------------------------------------------------------------------------------------

  attach(link: NodeLink, { term, time }: NodeReport, attempt: number): void {
    const state = [...this.#state.values()].join('');
    const { remoteAddress = '', remotePort = 0 } = this.socket;
    if (this.#everSent === this.#replied) this.#since = time;
    this.#link = link;
    this.attempt = attempt;
    this.#attachedAt = this.#progressAt = performance.now();
    this.#hasReplied = false;
    this.#unsent = state === '' ? [...this.#input] : [state, ...this.#input];
    this.#sent = this.#kept - state.length;
    this.#credit = this.#sent + FIRST_CREDIT_BYTES;
    this.#starvedAt = -Infinity;
    this.#outputBytes = this.#takenBytes = 0;
    link.frames.addJson(FRAME.open, attempt, {
      slot: this.slot.number,
      term,
      since: this.#since,
      start: this.#sent,
      replied: this.#replied,
      resent: this.#everSent,
      waitedMs: this.#received > this.#replied ? Math.round(this.#attachedAt - this.#waitingSince) : 0,
      inFailedTransaction: (this.#flags & CHECKPOINT.inFailedTransaction) !== 0,
      messages: this.#messages,
      host: LOCAL_HOST.test(remoteAddress) ? '' : remoteAddress,
      port: remotePort,
    } satisfies Opening);
    this.#send();
  }

  /** Call when the node has lost the client. `isHandedBack`: it may do so again and again. */
  detach(isHandedBack = false): void {
    const { attempt } = this;
    if (attempt === 0) return;
    const now = performance.now();
    if (!isHandedBack || this.#hasReplied || now - this.#attachedAt > STABLE_MS) this.interruptedAt = now;
    this.#link = null;
    this.#held = [];
    this.#stateChanges = [];
    this.#heldBytes = this.attempt = 0;
    this.#sent = this.#replied;
    this.#owner.onDetached(this, attempt);
    // A client that has gone may have repeated its writes elsewhere.
    if (this.#phase !== 'open') this.close(null);
    else if (this.#isTorn || (this.#flags & CHECKPOINT.isFinal) !== 0) this.close('not_resumable');
    else this.#update();
  }

  onFrame(link: NodeLink, frame: Frame): void {
    switch (frame.type) {
      case FRAME.output:
        this.#onOutput(frame, !this.#isTorn && this.#owner.memory.holdsReplies);
        break;
      case FRAME.checkpoint:
        this.#onCheckpoint(link, frame);
        break;
      case FRAME.credit:
        this.#credit = frame.first;
        if (frame.second !== this.#starvedAt) this.#progressAt = performance.now();
        this.#starvedAt = frame.second;
        this.#send();
        break;
      case FRAME.state:
        this.#stateChanges.push(Buffer.from(frame.payload));
        break;
      case FRAME.retry:
        return this.detach(true);
      case FRAME.close:
        this.#link = null;
        this.#release();
        return this.close(frame.flags === NOT_RESUMED ? 'not_resumable' : null);
    }
    this.#update();
  }

  // --- Input -----------------------------------------------------------------------------------------------

  #onInput(text: string): void {
    if (this.#phase !== 'open') return;
    if (this.#received === this.#replied) this.#onFirstInput();
    else if (this.#starvedAt === this.#received) this.#progressAt = performance.now();
    this.#input.push(text);
    this.#unsent.push(text);
    this.#received += text.length;
    this.#send();
    this.#update();
  }

  #onFirstInput(): void {
    this.#waitingSince = this.#progressAt = performance.now();
    if ((this.#flags & CHECKPOINT.listens) === 0) this.interruptedAt = this.#waitingSince;
    const time = this.#link?.report?.time ?? 0;
    if (time - this.#since > SINCE_AGE_MS_MAX)
      this.#link?.frames.add(FRAME.since, this.attempt, (this.#since = time));
  }

  #send(): void {
    const link = this.#link;
    if (link === null) return;
    for (let text; this.#sent < this.#credit && (text = this.#unsent[0]) !== undefined;) {
      const room = this.#credit - this.#sent;
      if (text.length > room) [text, this.#unsent[0]] = [text.slice(0, room), text.slice(room)];
      else this.#unsent.shift();
      this.#sent += text.length;
      this.#addInput(link, text);
    }
    this.#everSent = Math.max(this.#everSent, this.#sent);
    if (this.#phase !== 'ending' || this.#unsent.length > 0) return;
    this.#phase = 'ended';
    link.frames.add(FRAME.end, this.attempt);
  }

  #addInput(link: NodeLink, text: string): void {
    if (!this.socket.writableNeedDrain) this.#takenBytes = this.#outputBytes;
    link.frames.addInput(this.attempt, this.#replied, this.#takenBytes, text);
  }

  #onEnd(): void {
    if (this.#phase !== 'open') return;
    this.#phase = 'ending';
    if (this.#link === null) this.close(null);
    else this.#send();
  }

  /** Lets the node finish the requests that it has begun, and then close the client. */
  stop(): void {
    this.#isStopping = true;
    if (this.#link === null) return this.close(null);
    this.#phase = 'ended';
    this.#link.frames.add(FRAME.end, this.attempt, 0, 0, STOPS);
    this.updateReading();
  }

  #update(): void {
    this.#owner.memory.count(this);
    this.updateReading();
  }

  /** When memory is short, only a client whose request can't run without more input is read. */
  updateReading(): void {
    const isNeeded = this.#link !== null && this.#starvedAt === this.#received;
    const { reads } = this.#owner.memory;
    const hasRoom = this.#received - Math.max(this.#sent, this.#replied) < UNSENT_BYTES_MAX;
    const pauses = this.#phase === 'open' && (isNeeded ? reads === 'none' : reads !== 'all' || !hasRoom);
    if (pauses === this.#isPaused) return;
    this.#isPaused = pauses;
    if (pauses) this.socket.pause();
    else this.socket.resume();
  }

  // --- Output ----------------------------------------------------------------------------------------------

  /** A reply that is too long to hold is passed on, and so can't be repeated by another node. */
  #onOutput({ bytes, start, length }: Frame, holds: boolean): void {
    this.#outputBytes += length;
    if (holds) {
      const buffer = length < POOLED_BYTES_MIN ? Buffer.allocUnsafe(length) : bufferPool.acquire(length);
      this.#held.push({ buffer, length: bytes.copy(buffer, 0, start, start + length) });
      this.#heldBytes += length;
    } else {
      this.#release();
      this.#isTorn = true;
      if (length > 0) this.#output.put(bytes, start, length);
    }
    this.#reportTaken();
  }

  #release(): void {
    if (this.#heldBytes === 0) return;
    for (const { buffer, length } of this.#held.splice(0)) {
      this.#output.put(buffer, 0, length);
      bufferPool.release(buffer);
    }
    this.#heldBytes = 0;
  }

  #onOutputTaken(): void {
    this.#progressAt = performance.now();
    this.#reportTaken();
    this.#update();
  }

  #reportTaken(): void {
    const isDue =
      this.#outputBytes - this.#takenBytes >= OUTPUT_REPORT_BYTES && !this.socket.writableNeedDrain;
    if (isDue && this.#link !== null) this.#addInput(this.#link, '');
  }

  #onCheckpoint(link: NodeLink, frame: Frame): void {
    const { first: replied, second: kept, flags } = frame;
    if (replied > this.#replied) {
      this.#progressAt = this.#waitingSince = performance.now();
      this.#hasReplied = true;
    }
    this.#replied = replied;
    this.#flags = flags;
    this.#messages = (flags & CHECKPOINT.listens) === 0 ? '' : link.messages;
    this.#forgetInput(kept);
    if (this.#stateChanges.length > 0) this.#changeState();
    this.#onOutput(frame, false);
    this.#isTorn = false;
    if ((flags & CHECKPOINT.needsAcknowledgement) !== 0) this.#addInput(link, '');
  }

  #forgetInput(end: number): void {
    for (let text; this.#kept < end && (text = this.#input[0]) !== undefined;) {
      const count = Math.min(text.length, end - this.#kept);
      if (count === text.length) this.#input.shift();
      else this.#input[0] = text.slice(count);
      this.#kept += count;
    }
  }

  #changeState(): void {
    const changes = JSON.parse(Buffer.concat(this.#stateChanges.splice(0)).toString()) as StateChanges;
    const bytesOf = (name: string, text?: string | null): number =>
      text ? STATE_ENTRY_BYTES + name.length + text.length : 0;
    for (const [name, text] of changes) {
      this.#stateBytes += bytesOf(name, text) - bytesOf(name, this.#state.get(name));
      if (text === null) this.#state.delete(name);
      else this.#state.set(name, text);
    }
  }

  // --- The end ---------------------------------------------------------------------------------------------

  /** Closes the connection after the replies so far. `error`: the reply to the first unfinished request. */
  close(reason: CloseReason | null, error?: string): void {
    if (this.#phase === 'closed') return;
    const tells = error !== undefined && !this.#isTorn && this.#received > this.#replied;
    this.#end(reason);
    if (tells) this.#output.write(Buffer.from(`-${error}\r\n`));
    // Input is still read, because unread input would reset the connection, which can lose the last reply.
    const destroy = (): void => void this.socket.destroy();
    const lingerMs = this.#isStopping && this.#received === this.#replied ? 0 : LINGER_MS;
    this.socket.setTimeout(LINGER_MS, destroy).end(() => setTimeout(destroy, lingerMs).unref());
    this.#update();
  }

  /** A socket reports nothing while its client reads a long reply. */
  checkProgress(): void {
    const bytes = sentBytes(this.socket);
    if (bytes !== this.#lastSentBytes) this.#progressAt = performance.now();
    this.#lastSentBytes = bytes;
  }

  evict(error: string): void {
    const isUnread = this.#output.unsent > 0;
    this.close('memory', error);
    if (isUnread) this.socket.destroy();
    this.#owner.memory.count(this);
  }

  #end(reason: CloseReason | null): void {
    if (this.#phase === 'closed') return;
    this.#phase = 'closed';
    this.#link?.frames.add(FRAME.close, this.attempt);
    this.#link = null;
    this.#input.length = this.#unsent.length = this.#held.length = this.#heldBytes = 0;
    this.#state.clear();
    this.slot.position = this.#received;
    this.#owner.onEnded(this, reason);
  }
}
