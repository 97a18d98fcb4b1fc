/**
 * One attempt of a gateway's client: decides where its checkpoints are, and makes sure that another attempt
 * can continue from each. The client has an ordinary `Connection`, which calls the methods of `ClientLink`.
 *
 * - **A request that may change the state, or wait, runs alone.** So there is one state for all requests in
 *   progress, and a checkpoint can follow any reply.
 * - **A write gets an idempotency id**, and so its reply is *kept*: see `store/replicated/linked-writes.ts`.
 * - **A read that runs again must not see a later write of its client.** So that write waits until the
 *   gateway has acknowledged the read's reply. If both arrive together, the read's reply is kept instead, and
 *   they share a commit.
 * - **A rejection is not kept.** So if an earlier attempt may have had the request, its outcome is unknown.
 */
import { hash } from 'node:crypto';
import { mayWait, mayWrite } from '../../store/command.ts';
import { runsScript } from '../../store/commands/on-behalf.ts';
import type { Wait } from '../../store/context.ts';
import { keepsReply, loggedCommand } from '../../store/encoding/logged.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { audienceOf, type LinkedWrite, NO_RECEIVERS } from '../../store/replicated/linked-writes.ts';
import type { Login } from '../access/login-queue.ts';
import type { ClientLink } from '../clients/client-socket.ts';
import type { ClientPort } from '../clients/client-port.ts';
import type { Connection } from '../clients/connection.ts';
import type { Command } from '../commands/context.ts';
import { resolve } from '../commands/table.ts';
import { callsOf, type CommandRequest, isWrite, type Request } from '../engine/request.ts';
import { errorCodeOf, ERRORS, errorText, outcomeUnknown } from '../errors.ts';
import type { Space } from '../pubsub/subscriptions.ts';
import { ClientState, isCount } from './client-state.ts';
import { InputMarks } from './input-marks.ts';
import { LinkedSocket } from './linked-socket.ts';
import {
  CHECKPOINT,
  FIRST_CREDIT_BYTES,
  FRAME,
  type Frame,
  type FrameWriter,
  type Opening,
  STOPS,
} from './protocol.ts';
import type { RecentMessages } from './recent-messages.ts';

/** The unfinished input of a client that has logged in, besides one request. */
const CREDIT_BYTES: number = 1024 * 1024;
/** The codes of errors that say that a request has not run, although another attempt might have. */
const REJECTION_CODES: ReadonlySet<string> = new Set(
  'BUSY CLUSTERDOWN EXECABORT LOADING NOAUTH NOPERM OOM READONLY TRYAGAIN'.split(' '),
);
const IN_FAILED_TRANSACTION = -1;
const INVALIDATIONS = '__redis__:invalidate';
const SENDER_HASH_CHARS = 16;
const DISCARD = { put(): void {} };

/** The part of a link that its clients use. */
export interface LinkContext {
  readonly port: ClientPort;
  readonly frames: FrameWriter;
  readonly messages: RecentMessages;
  readonly gatewayId: string;
  readonly remoteAddress: string;
  readonly secure: boolean;
  /** Whether any client has logged in. */
  hasLogin: boolean;
  /** Tells the gateway how far subscribers have got, unless it knows. */
  reportMessages(): void;
}

export class LinkedClient implements ClientLink {
  readonly socket: LinkedSocket;
  readonly remoteAddress: string;
  readonly connection: Connection;
  readonly #link: LinkContext;
  readonly #attempt: number;
  readonly #opening: Opening;
  readonly #state: ClientState;
  readonly #marks = new InputMarks();
  /** Whether the requests are still those whose replies the client has. */
  #isRestoring = true;
  #isDropped = false;
  #isFinal = false;
  #since: number;
  #sender = '';
  #senderUser: string | null = null;

  // Positions in the input.
  #received: number;
  #credit: number;
  #starvedAt = -Infinity;
  /** Of the latest request. */
  #start: number;
  #end: number;
  #transactionStart = 0;
  #reported: number;
  #acknowledged: number;
  /** The end of the last request whose reply is not kept. */
  #unkeptEnd = 0;
  /** The end that the gateway was asked to acknowledge. */
  #askedEnd = 0;

  #reportedFlags = 0;
  #awaitsAcknowledgement = false;
  /** Whether the latest request runs alone. */
  #isAlone = false;
  /** Whether it is a local command that writes. Its reply then precedes its end. */
  #isProposal = false;
  #mustInvalidate = false;
  #hasRejectedAgain = false;
  /** The reads that can still be kept, because they are not submitted, and their ends. */
  readonly #reads: CommandRequest[] = [];
  readonly #readEnds: number[] = [];

  constructor(link: LinkContext, attempt: number, opening: Opening, remoteAddress: string) {
    this.#link = link;
    this.#attempt = attempt;
    this.#opening = opening;
    this.remoteAddress = remoteAddress;
    this.#since = this.#limitedTime(opening.since);
    this.#received = this.#start = this.#end = opening.start;
    this.#credit = opening.start + FIRST_CREDIT_BYTES;
    this.#reported = this.#acknowledged = opening.replied;
    this.socket = new LinkedSocket(link.frames, attempt);
    this.connection = link.port.addLinked(this);
    this.#state = new ClientState(this.connection);
  }

  get localAddress(): string {
    return this.#link.remoteAddress;
  }

  get secure(): boolean {
    return this.#link.secure;
  }

  get isFenced(): boolean {
    return this.#isDropped || this.#link.port.engine.term !== this.#opening.term;
  }

  /** Ends the attempt. */
  drop(): void {
    this.#isDropped = true;
    this.socket.handBack();
    this.connection.destroy();
  }

  /** Makes the next turn send a checkpoint. */
  requestCheckpoint(): void {
    this.socket.hasNewOutput = true;
    this.#link.port.touch(this.connection);
  }

  /** Returns false if the frame breaks the protocol. */
  onFrame(frame: Frame): boolean {
    const { type, first, length } = frame;
    if (type === FRAME.end && frame.flags === STOPS) this.connection.quit();
    else if (type === FRAME.end) this.socket.emit('end');
    else if (type === FRAME.close) this.connection.destroy();
    else if (!isCount(first)) return false;
    else if (type === FRAME.since) this.#since = this.#limitedTime(first);
    else if (type !== FRAME.input || first > this.#reported || this.#received + length > this.#credit)
      return false;
    else {
      this.#acknowledged = first;
      this.#received += length;
      this.socket.onTaken(frame.second);
      if (this.#awaitsAcknowledgement) this.#link.port.touch(this.connection);
      if (length > 0) this.connection.receive(frame.payload, length);
    }
    return true;
  }

  /** A time in the future would raise the horizon for all gateways. */
  #limitedTime(time: number): number {
    return Math.min(time, this.#link.port.engine.now());
  }

  // --- Requests --------------------------------------------------------------------------------------------

  onParsed(args: readonly string[], unparsedBytes: number): readonly string[] | null {
    const { pipeline, transaction } = this.connection;
    this.#updateState();
    this.#start = this.#end;
    this.#end = this.#received - unparsedBytes;
    if (this.#isRestoring && this.#start >= this.#opening.replied && !this.#endRestore()) return null;
    if (!transaction.open) this.#transactionStart = this.#start;
    if (this.#isRestoring) return this.#restore(args);
    if (pipeline.idle) this.#marks.clear();
    this.#marks.add(this.#start, this.#resumeAt(this.#start), pipeline.replyCount);
    // The request after CLIENT REPLY SKIP ends that state.
    this.#isAlone = pipeline.muted === 'next';
    const wait = this.#state.restoredWait;
    return wait?.position === this.#start ? wait.args : args;
  }

  postpones(command: Command, args: readonly string[]): boolean {
    if (!this.connection.pipeline.idle && this.#runsAlone(command, args)) return true;
    this.#awaitsAcknowledgement = this.#unkeptEnd > this.#acknowledged && this.#writes(command, args);
    return this.#awaitsAcknowledgement;
  }

  onStart(command: Command, args: readonly string[]): string | null {
    if (this.#isRestoring) return null;
    this.#isAlone ||= this.#runsAlone(command, args);
    this.#isProposal = command.kind === 'local' && command.proposal !== undefined;
    if (command.kind !== 'local' || this.#isProposal) return null;
    this.#unkeptEnd = this.#end;
    // Otherwise SHUTDOWN would stop one leader after the other.
    return command.actsOnNode === true && this.#isResent(this.#end) ? errorText(ERRORS.notRepeated) : null;
  }

  onDispatched(): void {
    const { pipeline, backPressure } = this.connection;
    if (this.#isAlone && !pipeline.idle) backPressure.hold();
  }

  #runsAlone(command: Command, args: readonly string[]): boolean {
    const { transaction } = this.connection;
    if (command.kind === 'local') return true;
    if (command.kind === 'transaction')
      return command.name === 'watch' || (command.name !== 'multi' && transaction.changesConnection);
    if (transaction.open) return false;
    return command.kind === 'data' ? mayWait(command, args) : command.name === 'select';
  }

  #writes(command: Command, args: readonly string[]): boolean {
    const { transaction } = this.connection;
    if (transaction.open) return command.name === 'exec' && transaction.calls.some(mayWrite);
    if (command.kind === 'local') return command.proposal !== undefined;
    return command.kind === 'data' && mayWrite({ command, args });
  }

  identify(request: Request): void {
    const isData = request.kind === 'command' || request.kind === 'transaction';
    // A client with a session of its own retries its writes itself.
    if (isData && request.once !== null) return;
    if (isData && isWrite(request) && !waitsForLock(request)) {
      for (let read; (read = this.#reads.pop()) !== undefined;)
        read.once = this.#idOf(this.#readEnds.pop() ?? 0);
      request.once = this.#idOf(this.#end, this.#receiversOf(request));
    } else if (request.kind !== 'command' || !this.#mayKeep(request)) this.#unkeptEnd = this.#end;
    // An earlier attempt may have kept its reply, and then run a later write.
    else if (this.#end < this.#opening.resent) request.once = this.#idOf(this.#end);
    else {
      this.#reads.push(request);
      this.#readEnds.push(this.#end);
    }
  }

  /** A repeated reply would not tell the node which keys the client has cached. */
  #mayKeep(read: CommandRequest): boolean {
    if (read.waits !== undefined || read.command.write || this.connection.tracker !== null) return false;
    return !runsScript(read) && isKeptRead(read);
  }

  onSubmit(): void {
    for (let end; (end = this.#readEnds.pop()) !== undefined; this.#reads.pop())
      this.#unkeptEnd = Math.max(this.#unkeptEnd, end);
  }

  #receiversOf(request: Request): LinkedWrite['receivers'] {
    if (request.kind === 'command' && request.command.channels === undefined) return NO_RECEIVERS;
    const { subscriptions, subscriberCounts } = this.#link.port;
    return callsOf(request).flatMap(({ command, args }) => {
      if (command.channels === undefined) return [];
      const [channel = '', sharded] = [args[1], command.keys.first > 0];
      const count =
        subscriptions.receivers(channel, sharded) + subscriberCounts.remote.receivers(channel, sharded);
      return [[audienceOf(channel, sharded), count] as const];
    });
  }

  #idOf(position: number, receivers: LinkedWrite['receivers'] = NO_RECEIVERS): LinkedWrite {
    const { userName } = this.connection;
    if (userName !== this.#senderUser) {
      // Only this user, at this gateway, can get the kept replies.
      const secret = hash('sha256', `${this.#link.gatewayId} ${userName}`, 'base64url');
      this.#sender = secret.slice(0, SENDER_HASH_CHARS) + this.#opening.slot.toString(36);
      this.#senderUser = userName;
    }
    return {
      kind: 'link',
      sender: this.#sender,
      attempt: this.#attempt,
      position,
      acknowledged: this.#acknowledged,
      since: this.#since,
      isResent: this.#isResent(position),
      receivers,
    };
  }

  #isResent(end: number): boolean {
    return end <= this.#opening.resent;
  }

  onBlocked({ command, args }: CommandRequest, wait: Wait): Wait {
    // `$` must keep its meaning.
    if (!command.write && wait.retry.some((arg, at) => arg !== args[at])) {
      this.#state.setWait(this.#start, wait.retry);
      this.requestCheckpoint();
    }
    if (wait.timeoutMs === 0 || this.#start !== this.#opening.replied) return wait;
    return { ...wait, timeoutMs: Math.max(1, wait.timeoutMs - this.#opening.waitedMs) };
  }

  onError(text: string): string {
    if (this.#isRestoring) {
      this.#close(text);
      return text;
    }
    // Commands for all shards report this as an error, instead of an outcome.
    if (text === outcomeUnknown()) this.connection.disconnect();
    const code = errorCodeOf(text);
    if (!REJECTION_CODES.has(code) || this.#repliedPosition() >= this.#opening.resent) return text;
    // Other errors would have failed the transaction in every attempt.
    if (text === errorText(ERRORS.execAbort) && !this.#hasRejectedAgain) return text;
    this.#hasRejectedAgain = true;
    return errorText(ERRORS.rejectedAgain, { error: text });
  }

  // --- State -----------------------------------------------------------------------------------------------

  onLogin(login: Login | null): void {
    this.#state.login = login;
    this.#link.hasLogin ||= login !== null;
  }

  onSubscription(space: Space, name: string, isSubscribed: boolean): void {
    if (!this.#isRestoring && !this.socket.isClosed) this.#state.setSubscription(space, name, isSubscribed);
  }

  /** Call when the latest request is finished, or does not run alone. */
  #updateState(): void {
    if (!this.#isAlone) return;
    this.#isAlone = this.#isProposal = false;
    this.#state.update();
    const { monitors, tracker, writeNumbers, subscribed } = this.connection;
    // Client ids differ on another node.
    const usesRedirect = (tracker?.options.redirect ?? 0) !== 0 || subscribed.channels.has(INVALIDATIONS);
    this.#isFinal = monitors || writeNumbers.inSession || usesRedirect;
  }

  /** Returns the request if it is an ordinary command. Those of the state neither read nor write keys. */
  #restore(args: readonly string[]): readonly string[] | null {
    const isRestored = this.#state.restore(args);
    const command = resolve(args);
    const usesKeys =
      typeof command !== 'string' &&
      (['exec', 'watch'].includes(command.name) ||
        (!this.connection.transaction.open &&
          (command.kind === 'data' || (command.kind === 'local' && command.proposal !== undefined))));
    if (isRestored === false || usesKeys) this.#close('it is invalid, or no longer permitted');
    return isRestored === null && !usesKeys ? args : null;
  }

  /** Returns false if the attempt has ended instead. */
  #endRestore(): boolean {
    const { connection, socket } = this;
    const { inFailedTransaction, messages } = this.#opening;
    connection.pushes.drop();
    connection.writer.moveTo(DISCARD, Infinity);
    this.#isRestoring = socket.isMuted = false;
    this.#state.endRestore();
    this.#state.update();
    if (inFailedTransaction) {
      connection.transaction.begin();
      connection.transaction.fail();
    }
    if (this.#opening.resent > 0) this.#assumeEarlierWrites();
    this.#mustInvalidate = connection.tracker !== null;
    this.#invalidate();
    const missed = connection.listens ? this.#link.messages.deliverAfter(messages, connection) : 'delivered';
    if (missed === 'behind') this.drop();
    else if (missed === 'lost')
      this.#close('it is a subscriber, and this node may lack some of its messages');
    return !socket.isClosed;
  }

  /** WAIT must cover the writes of earlier attempts, in any shard. */
  #assumeEarlierWrites(): void {
    const { pipeline, identity, port } = this.connection;
    pipeline.lastWriteIndex = null;
    for (const { name } of port.engine.store.shard.state?.shards ?? [])
      port.shards?.replicaCounts.onWrite(identity, name);
  }

  /** This node knows neither what the client has cached, nor the keys in the kept replies of its writes. */
  #invalidate(): void {
    const { tracker, port } = this.connection;
    if (tracker !== null) port.tracking.invalidateAllKeys(tracker);
    this.#mustInvalidate &&= this.#reported < this.#opening.resent;
  }

  #close(reason: string): void {
    if (this.socket.isClosed) return;
    this.#link.port.warn(
      this.connection,
      `closed a gateway's client whose state can't be restored: ${reason}`,
    );
    this.socket.reject();
    this.connection.destroy();
  }

  // --- Checkpoints -----------------------------------------------------------------------------------------

  get #isIdle(): boolean {
    const { pipeline, backPressure } = this.connection;
    return pipeline.idle && !backPressure.blocked;
  }

  #repliedPosition(): number {
    const { pipeline } = this.connection;
    this.#marks.advance(pipeline.replyCount - pipeline.length);
    return this.#marks.start;
  }

  #resumeAt(position: number): number {
    const { open, failed } = this.connection.transaction;
    return open ? (failed ? IN_FAILED_TRANSACTION : this.#transactionStart) : position;
  }

  report(isBetweenReplies: boolean): void {
    if (this.socket.isClosed) return;
    const isIdle = this.#isIdle;
    if (this.#isRestoring) {
      if (!isIdle || this.#end < this.#opening.replied) return this.#grantCredit(this.#start, isIdle);
      if (this.#endRestore()) this.requestCheckpoint();
      return;
    }
    const replied = isIdle ? this.#end : this.#repliedPosition();
    if (isIdle) this.#updateState();
    if (isBetweenReplies && !this.#isProposal)
      this.#addCheckpoint(replied, isIdle ? this.#resumeAt(replied) : this.#marks.resume);
    this.#grantCredit(replied, isIdle);
  }

  #addCheckpoint(replied: number, resume: number): void {
    const { socket, connection } = this;
    const { frames } = this.#link;
    const asks =
      this.#awaitsAcknowledgement && replied >= this.#unkeptEnd && this.#askedEnd < this.#unkeptEnd;
    const flags =
      (connection.listens || connection.tracker !== null ? CHECKPOINT.listens : 0) |
      (this.#isFinal || socket.hasRawOutput ? CHECKPOINT.isFinal : 0) |
      (resume === IN_FAILED_TRANSACTION ? CHECKPOINT.inFailedTransaction : 0);
    if (!asks && !socket.hasNewOutput && replied === this.#reported && flags === this.#reportedFlags) return;
    if (connection.listens) this.#link.reportMessages();
    if (this.#state.hasChanges) frames.addJson(FRAME.state, this.#attempt, this.#state.takeChanges());
    const kept = resume === IN_FAILED_TRANSACTION ? replied : resume;
    frames.addCheckpoint(
      this.#attempt,
      replied,
      kept,
      asks ? flags | CHECKPOINT.needsAcknowledgement : flags,
    );
    if (asks) this.#askedEnd = this.#unkeptEnd;
    socket.hasNewOutput = false;
    this.#reported = replied;
    this.#reportedFlags = flags;
    if (this.#mustInvalidate && replied >= this.#opening.resent) this.#invalidate();
  }

  /** A request that is longer than the credit gets more as long as the connection parses it. */
  #grantCredit(replied: number, isIdle: boolean): void {
    const { identity, backPressure } = this.connection;
    const isStarved = isIdle && !backPressure.congested && this.#received > this.#end;
    const from = isStarved ? this.#received : replied;
    const credit = from + (identity.needsAuthentication ? FIRST_CREDIT_BYTES : CREDIT_BYTES);
    if (isStarved ? this.#starvedAt === from : credit - this.#credit < FIRST_CREDIT_BYTES / 2) return;
    if (isStarved) this.#starvedAt = from;
    this.#credit = Math.max(this.#credit, credit);
    this.#link.frames.add(FRAME.credit, this.#attempt, this.#credit, this.#starvedAt);
  }
}

/** Asking for a lock again changes nothing, whether its lease waits for it or holds it. */
function waitsForLock(request: Request): boolean {
  return request.kind === 'command' && request.waits !== undefined && request.command.group === 'lock';
}

const keptReads = new WeakMap<object, boolean>();

/** Whether every node can run the read from the log, and gets the same reply. */
function isKeptRead(read: CommandRequest): boolean {
  let isKept = keptReads.get(read.command);
  if (isKept === undefined) {
    isKept = keepsReply([read], FORMAT_MAX) && loggedCommand(read.args, true) === read.command;
    keptReads.set(read.command, isKept);
  }
  return isKept;
}
