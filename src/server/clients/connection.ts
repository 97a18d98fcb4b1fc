/**
 * One client connection: its socket from the first byte to the last, and the interfaces that commands, the
 * engine and the client port use.
 *
 * ```
 *  chunk ─▶ parser ─▶ dispatch ─┬─▶ pipeline ─one route a chunk──▶ engine ─▶ writer ─┐
 *                               └─▶ immediate reply if none is pending ───▶ writer ─┴─ one write per turn ─▶
 * ```
 *
 * | question | file |
 * |---|---|
 * | why is the next request not parsed, or the socket not read? | `back-pressure.ts` |
 * | how is a request handled? | `dispatch.ts` |
 * | in which order are requests submitted and replies sent? | `pipeline.ts` |
 * | when does a follower wait for its own store? | `consistency.ts` |
 * | where do pushes go between the replies? | `../pubsub/push-queue.ts` |
 * | who is the client, and what may it do? | `identity.ts` |
 * | has the client given up on its writes? | `../abandonment/client-wait.ts` |
 * | MULTI, EXEC, WATCH | `multi.ts`, `transaction.ts`, `mixed-transaction.ts` |
 * | which shard has the keys? | `slots.ts` |
 * | SELECT | `select.ts` |
 * | BLPOP and other blocking commands | `key-wait.ts` |
 * | when is a subscription confirmed? | `../pubsub/subscriber-counts.ts` |
 * | in which order do connections close when the node stops? | `closing.ts` |
 * | WAIT | `replica-wait.ts` |
 * | when does a proxy fetch a long reply? | `fetched-replies.ts` |
 * | how do bytes get into the socket? | `../sockets/output.ts` |
 * | which sequence number does a write get in its session? | `write-numbers.ts` |
 * | what differs for a gateway's client? | `../links/linked-client.ts` |
 */
import type { Socket } from 'node:net';
import { heapBytes } from '../../memory/heap.ts';
import { type DataCommand, runCommand } from '../../store/command.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { Command, LocalCommand, ClientConnection, ReplicaRequest } from '../commands/context.ts';
import type { Ending } from '../engine/blocking/blocked-clients.ts';
import { CANCELLED, LOST, type Outcome } from '../engine/outcome.ts';
import type { Client, FlowControl, ReorderBuffer, Request, RequestGroup } from '../engine/request.ts';
import { CLIENT_REPLY_BYTES } from '../engine/request-group.ts';
import { ERRORS, errorText, outcomeUnknown } from '../errors.ts';
import { PushQueue } from '../pubsub/push-queue.ts';
import { noNames, type Subscriber } from '../pubsub/subscriptions.ts';
import type { Tracker } from '../pubsub/tracking.ts';
import { RequestParser } from '../resp/parser.ts';
import type { Push } from '../resp/push.ts';
import { OUTPUT_BYTES_MAX, RespWriter } from '../resp/writer.ts';
import { Output } from '../sockets/output.ts';
import { LONG_OUTPUT_BYTES, readingEnd } from '../sockets/reading-time.ts';
import { readFrom } from '../../transport/raw-socket.ts';
import { BackPressure, NOTHING, UNPARSED_BYTES_MAX } from './back-pressure.ts';
import { CONNECTION_BYTES, type MemoryHolder } from '../client-memory.ts';
import type { ClientLink, ClientOutput, ClientSocket } from './client-socket.ts';
import type { ConnectionOwner, LinkReceiver } from './connection-core.ts';
import { dispatch, rejectUnparsed, staysPostponed } from './dispatch.ts';
import { ConnectionSink } from './reply-sink.ts';
import { FetchedReplies } from './fetched-replies.ts';
import { Identity } from './identity.ts';
import { KeyWait } from './key-wait.ts';
import { Pipeline } from './pipeline.ts';
import { acceptTimeOf } from '../tls/acceptor.ts';
import { endReplicaWait, waitForReplicas } from './replica-wait.ts';
import { type Figures, NO_FIGURES } from './totals.ts';
import { Transaction } from './transaction.ts';
import { WriteNumbers } from './write-numbers.ts';
import { allocating } from '../../memory/garbage.ts';
import type { LimitCause } from '../activity/limits.ts';
import { LimitReport } from './limit-report.ts';
import { remoteAddressOf } from '../sockets/remote-address.ts';

/**
 * Limit on the bytes of messages that a subscriber has not read. Beyond it the subscriber is disconnected,
 * because there is no backpressure on publishers.
 */
const UNSENT_MESSAGES_MAX: number = Math.min(32 * 1024 * 1024, Math.floor(heapBytes() / 8));
/**
 * Bytes of state that a connection may always hold, so that one client cannot make ordinary commands fail for
 * all.
 */
const OWN_STATE_BYTES = 4 * 1024;
/** How long a closing connection still discards input, so that the client gets the last reply. */
const LINGER_MS = 1_000;
const LINK_NOT_FIRST =
  'ERR KVORUM.LINK must be the first command of a connection to a node; point the gateway at the nodes, not at another gateway';

export class Connection implements Client, FlowControl, ClientConnection, MemoryHolder {
  readonly id: number;
  readonly port: ConnectionOwner<Connection>;
  readonly link: ClientLink | null;
  readonly remoteAddress: string;
  readonly localAddress: string;
  readonly secure: boolean;
  readonly connectedAt: number;
  activeAt: number;
  /** Until when the connection counts as active for the `timeout` setting, although it sends nothing. */
  busyUntil = 0;
  database = 0;
  name = '';
  #libraryName = '';
  libraryVersion = '';
  lastCommand = 'NULL';
  commandCount = 0;
  receivedBytes = 0;
  noEvict = false;
  noTouch = false;
  tracker: Tracker | null = null;
  readsHere: boolean;
  readonly subscribed: Subscriber['subscribed'] = noNames();
  subscriptionCount = 0;
  subscriptionBytes = 0;
  /** Whether the port calls this connection at the end of this turn. */
  touched = false;
  countedBytes = 0;
  counted: Figures | null = NO_FIGURES;
  /** Until when the next request waits for its slot to migrate to this shard; 0 if no request waits. */
  heldUntil = 0;

  readonly writer: RespWriter;
  readonly limitReport: LimitReport;
  readonly pushes: PushQueue;
  readonly backPressure: BackPressure;
  readonly pipeline: Pipeline = new Pipeline(this);
  readonly identity: Identity;
  readonly flowControl: FlowControl = this;
  readonly transaction: Transaction;
  readonly writeNumbers: WriteNumbers = new WriteNumbers();
  readonly keyWait: KeyWait = new KeyWait(this);
  inTransaction = false;
  /** No further request is parsed. */
  closing = false;
  /** As {@link closing}, but the connection stays open for messages until {@link quit}. */
  ignoresInput = false;
  /** The client has closed its side of the connection. */
  inputEnded = false;
  closed = false;

  readonly #socket: ClientSocket;
  readonly #output: ClientOutput;
  /** Gets all input once the client has turned out to be a gateway. */
  #receiver: LinkReceiver | null = null;
  readonly #parser: RequestParser;
  /** Null until a request is sent to another node. */
  #fetched: FetchedReplies | null = null;
  /** Length and number of receivers of the latest message. */
  #lastPushLength = 0;
  #receivers = 0;
  /** At most this much of the output is messages. A long reply does not count towards their limit. */
  #unsentPushBytes = 0;
  /** The bytes currently charged to the memory budget for state, and for accepted requests. */
  #countedState = 0;
  #countedAccepted = 0;
  /** Bytes written to the socket. */
  #sentBytes = 0;
  /** See {@link readingMs}. */
  #readingEnd = 0;
  /** The last byte was handed to the socket. */
  #finished = false;
  #endsFirst = false;
  /** Reading from the socket is paused. */
  #paused = false;
  /** Whether a request was completed since the last turn. */
  #hasCompleted = false;
  #sink: ConnectionSink | null = null;

  constructor(port: ConnectionOwner<Connection>, peer: Socket | ClientLink, id: number) {
    const isLinked = 'onParsed' in peer;
    const link = (this.link = isLinked ? peer : null);
    const socket: ClientSocket = (this.#socket = isLinked ? peer.socket : peer);
    this.port = port;
    this.#output = isLinked ? peer.socket : new Output(peer);
    this.limitReport = new LimitReport(port.limits, this);
    const onError = (text: string): string => {
      port.engine.activity.errored(text);
      this.limitReport.onError(text);
      return link?.onError(text) ?? text;
    };
    this.writer = new RespWriter(OUTPUT_BYTES_MAX, onError, () => port.memory.count(this));
    this.pushes = new PushQueue(port.engine.store, this.writer);
    this.id = id;
    this.remoteAddress = isLinked ? peer.remoteAddress : remoteAddressOf(peer);
    this.localAddress = isLinked ? peer.localAddress : `${peer.localAddress ?? '?'}:${peer.localPort ?? 0}`;
    this.secure = isLinked ? peer.secure : 'encrypted' in peer;
    this.connectedAt = port.monotonic();
    this.activeAt = this.connectedAt;
    this.#parser = new RequestParser(port.settings.maxRequestBytes, (bytes, onHeap) =>
      port.memory.rejection(bytes, onHeap + this.transaction.heapBytes),
    );
    this.transaction = new Transaction(port.settings.maxRequestBytes);
    this.readsHere = port.settings.followerReads;
    this.backPressure = new BackPressure(this.writer);
    this.identity = new Identity(this);
    this.identity.wait.onConnected(isLinked ? null : acceptTimeOf(peer));
    this.countMemory();
    if (!isLinked) readFrom(peer, (length, bytes) => this.receive(bytes, length));
    socket.on('end', () => this.#onEnd());
    socket.on('drain', () => this.#onDrain());
    socket.on('close', () => {
      this.closed = true;
      this.countMemory();
      this.#sink?.flushed();
      this.keyWait.end(CANCELLED);
    });
    // There is no client left to report the error to.
    socket.on('error', () => this.destroy());
  }

  // --- For the engine --------------------------------------------------------------------------------------

  get reply(): ReplyWriter {
    return this.pipeline.reply;
  }

  get group(): RequestGroup {
    return this.pipeline.group;
  }

  get proxy(): boolean {
    return this.link !== null || this.port.proxy;
  }

  get userName(): string {
    return this.identity.userName;
  }

  complete(request: Request, outcome: Outcome): void {
    if (outcome.kind === 'blocked') return this.keyWait.block(outcome);
    this.applyOutcome(request, outcome);
    this.endPending();
  }

  applyOutcome(request: Request, outcome: Outcome): void {
    switch (outcome.kind) {
      case 'replied':
        if (outcome.allocatedBytes > 0) this.countAllocated(outcome.allocatedBytes);
        break;
      case 'watched':
        this.transaction.watch(outcome.watches, request.database ?? 0);
        break;
      case 'notRun':
        this.pipeline.replyIfNotRun(request)(this.reply);
        break;
      case 'unknown':
        if (this.port.settings.unknownOutcome === 'error' && this.link === null)
          this.reply.error(outcomeUnknown());
        else this.disconnect();
        break;
      case 'lost':
        this.disconnect();
        break;
      case 'blocked':
      case 'cancelled':
        break;
      default:
        outcome satisfies never;
    }
    this.limitReport.endReply(request);
  }

  endPending(): void {
    this.limitReport.endReply();
    this.pipeline.countCompleted();
    this.onOutcome();
  }

  onOutcome(): void {
    this.#hasCompleted = true;
    this.#fetched?.endGrant();
    this.port.touch(this);
  }

  isCongested(read: Request | null): boolean {
    return read === null ? this.backPressure.congested : this.pipeline.mustDefer(read);
  }

  get reorderBuffer(): ReorderBuffer | null {
    return this.port.settings.relaxedOrder ? this.pipeline : null;
  }

  get replySink(): ConnectionSink {
    return (this.#sink ??= new ConnectionSink(this));
  }

  get replyLimit(): FetchedReplies {
    return (this.#fetched ??= new FetchedReplies(this));
  }

  /**
   * Closes the connection partway through the replies, like a Redis server that stops: replies written so far
   * are sent, and later ones are not. Clients then know that they have to reconnect, whereas they would treat
   * an error as the command's result. A gateway resumes its client instead, unless that was closing anyway.
   */
  disconnect(): void {
    this.identity.wait.abandon();
    if (this.#finished) return;
    if (!this.closing) this.link?.socket.handBack();
    this.#flush(true);
    this.#finished = true;
    this.closing = true;
    this.#socket.destroySoon();
  }

  // --- For commands ----------------------------------------------------------------------------------------

  get isPrimary(): boolean {
    return this.link !== null || this.port.isPrimary;
  }

  get clusterEnabled(): boolean {
    return this.link === null && this.port.settings.clusterEnabled;
  }

  get peerAddress(): string {
    return this.link?.localAddress ?? this.remoteAddress;
  }

  get protocol(): 2 | 3 {
    return this.writer.protocol;
  }

  set protocol(version: 2 | 3) {
    this.writer.protocol = version;
  }

  get libraryName(): string {
    return this.#libraryName;
  }

  set libraryName(name: string) {
    this.#libraryName = name;
    this.identity.wait.onLibrary();
  }

  get authenticated(): boolean {
    return this.identity.authenticated;
  }

  /** The database of the next command: a SELECT in the open transaction counts. */
  get nextDatabase(): number {
    return this.transaction.selected ?? this.database;
  }

  get queuedCommands(): number {
    return this.transaction.length;
  }

  get watchedKeys(): number {
    return this.transaction.watchedKeys;
  }

  get queuedBytes(): number {
    return this.transaction.memoryBytes;
  }

  get inputBytes(): number {
    return this.#parser.buffered;
  }

  /** Whether there are requests, fully or partly received, that have not been submitted to the engine. */
  get hasMoreRequests(): boolean {
    return this.#parser.hasBegun || this.pipeline.hasBuffered;
  }

  get outputBytes(): number {
    return this.writer.length + this.#output.unsent;
  }

  get replyBytes(): number {
    return this.#sentBytes + this.writer.length;
  }

  get blocked(): boolean {
    return this.keyWait.possible ? this.keyWait.isBlocked : this.#isWaiting;
  }

  get isBusy(): boolean {
    return (
      this.touched || (this.keyWait.waiter === null ? this.blocked || !this.pipeline.idle : !this.blocked)
    );
  }

  get #isWaiting(): boolean {
    const { replicaWait, postponed } = this.backPressure;
    return this.keyWait.waiter !== null || replicaWait !== null || postponed !== null;
  }

  authenticate(name: string, password: string, command: string): boolean {
    const isRight = this.identity.authenticate(name, password, command);
    if (isRight) this.link?.onLogin({ name, password });
    return isRight;
  }

  becomeLink(version: string, gatewayId: string): string | null {
    if (this.link !== null || this.commandCount > 1) return LINK_NOT_FIRST;
    const link = this.port.openLink(this, this.#socket as Socket, version, gatewayId);
    if (typeof link === 'string') return link;
    this.#receiver = link;
    this.ignoresInput = true;
    return null;
  }

  submit(command: DataCommand, args: readonly string[]): void {
    this.port.engine.activity.passedOn();
    this.pipeline.add({ kind: 'command', client: this, command, args, once: null }, true);
    this.backPressure.hold(() => this.identity.consistency.whenReached('acknowledgedAfterElection', NOTHING));
  }

  reset(): void {
    this.transaction.end();
    this.port.subscriptions.forget(this);
    if (this.tracker !== null) this.port.tracking.end(this.tracker);
    this.tracker = null;
    this.writer.protocol = 2;
    this.writeNumbers.end();
    this.readsHere = this.port.settings.followerReads;
    this.pipeline.resetMute();
    this.noTouch = false;
    this.port.engine.activity.monitors.delete(this);
    this.name = '';
    this.database = 0;
    this.identity.reset();
    this.link?.onLogin(null);
  }

  muteReplies(which: 'none' | 'all' | 'next'): void {
    this.pipeline.mute(which);
  }

  resume(session: number, sequence: number): void {
    this.writeNumbers.resume(session, sequence);
  }

  push(push: Push, receivers = 1): void {
    if (this.closed) return;
    // One message may be longer than the limit.
    if (this.pushes.length > UNSENT_MESSAGES_MAX) return this.#closeSlowSubscriber();
    this.pushes.add(push, receivers);
    this.#lastPushLength = push.resp3.length;
    this.#receivers = receivers;
    this.port.memory.count(this);
    this.port.touch(this);
  }

  openPush(length: number): ReplyWriter {
    this.writer.push(length);
    return this.writer;
  }

  quit(): void {
    this.closing = true;
    this.keyWait.end(LOST);
    this.port.touch(this);
  }

  unblock(ending: Ending): boolean {
    const { replicaWait } = this.backPressure;
    if (replicaWait === null && !this.keyWait.possible) return false;
    if (replicaWait !== null) endReplicaWait(this, replicaWait, ending);
    else this.keyWait.end(ending);
    return true;
  }

  later(reply: Promise<(reply: ReplyWriter) => void>): void {
    this.pipeline.expectReply();
    void reply.then((write) => {
      write(this.reply);
      this.endPending();
    });
  }

  send(bytes: Uint8Array): Promise<void> {
    this.#flush(true);
    this.port.statistics.outputBytes += bytes.length;
    this.#sentBytes += bytes.length;
    return new Promise((resolve, reject) => {
      this.#output.write(bytes, (error) => (error ? reject(error) : resolve()));
    });
  }

  waitForReplicas(request: ReplicaRequest, reply: ReplyWriter): void {
    waitForReplicas(this, request, reply);
  }

  /** Runs a local command. No other request may be pending, because the reply is written immediately. */
  runLocal(command: LocalCommand, args: readonly string[], inTransaction: boolean = false): void {
    const { activity } = this.port.engine;
    this.inTransaction = inTransaction;
    // The user may have been deleted since the command arrived, or have lost the permission.
    const rejection =
      this.identity.known || command.flags.includes('no_auth')
        ? this.identity.checkPermissions(command, args, inTransaction)
        : errorText(ERRORS.noAuth);
    if (rejection !== null) {
      activity.rejected(command);
      this.reply.error(rejection);
      return;
    }
    if (command.unsubscribes === true && this.listens && this.identity.consistency.mayLackMessages) {
      this.port.warn(this, 'closed: the client unsubscribes, but this node may lack some of its messages');
      return this.disconnect();
    }
    const startedAt = this.port.monotonic();
    activity.begin();
    activity.starts(command, this.identity);
    const { size } = this.port.subscriptions;
    runCommand(command, this, args, this.reply);
    if (this.port.subscriptions.size !== size) this.backPressure.onSubscriptionsChanged();
    activity.ran(args, this.identity);
    activity.end();
    if (!inTransaction) this.limitReport.endReply(command.name);
    this.port.localSlices.spend(this, this.port.monotonic() - startedAt);
  }

  // --- For the client port ---------------------------------------------------------------------------------

  /**
   * Called at the end of an event-loop turn in which something happened here. Parses further requests if
   * possible, and writes replies.
   */
  turn(): void {
    if (this.#hasCompleted || this.writer.length > 0) this.#onProgress();
    if (!this.pipeline.hasPending) this.pipeline.submit();
    this.#advance();
    if (this.#sink?.isWithinReply !== true) this.#writePushes();
    this.#flush();
    this.countMemory();
    this.#fetched?.flushed();
    this.#sink?.flushed();
    this.link?.report(this.writer.length + this.pushes.length === 0 && this.#sink?.isWithinReply !== true);
    if (this.closing || (this.inputEnded && !this.backPressure.stalled)) this.#finishIfIdle();
  }

  /** For how much longer the client may be reading long replies that it can't ask for again. */
  get readingMs(): number {
    return this.closed ? 0 : Math.max(0, this.#readingEnd - this.port.monotonic());
  }

  /** Closes the connection immediately, even with pending requests. */
  destroy(): void {
    this.#socket.destroy();
    this.identity.wait.onEnd(this.pipeline.expectsReplies);
    // The `close` event would come too late: the next log entry would already serve this blocked client, or
    // run the requests that follow its blocking command.
    this.closing = true;
    this.keyWait.end(CANCELLED);
  }

  /**
   * Called when the user was deleted. Closes the connection once its pending requests have their replies, or
   * immediately if the client is blocked, subscribed or using MONITOR.
   */
  onUserDeleted(): void {
    this.identity.end();
    if (this.#isWaiting || this.listens || this.monitors) this.destroy();
    else this.quit();
  }

  get lingers(): boolean {
    return this.#endsFirst && this.#socket.writableFinished;
  }

  get listens(): boolean {
    return this.subscriptionCount > 0;
  }

  /** Whether the client is limited to subscriber commands, because in RESP2 messages look like replies. */
  get onlyListens(): boolean {
    return this.listens && this.protocol === 2;
  }

  get monitors(): boolean {
    return this.port.engine.activity.monitors.has(this);
  }

  /** Shows a command to the clients that use MONITOR, and to the traffic sample. */
  show(command: Command, args: readonly string[]): void {
    const { engine } = this.port;
    const { monitors, traffic } = engine.activity;
    traffic?.add(command, args, this.nextDatabase, this, 'RESP');
    if (!monitors.none) monitors.show(command, args, this.remoteAddress, engine.now(), this.nextDatabase);
  }

  // --- For the limit on the memory of all clients ----------------------------------------------------------

  /** Updates everything that this connection charges to the memory budget. */
  countMemory(): void {
    this.#countRequestsAndState();
    this.port.memory.count(this);
  }

  #countRequestsAndState(): void {
    const { pipeline, closed } = this;
    const { memory } = this.port;
    const requestBytes = pipeline.updateBytes();
    const state = closed ? 0 : CONNECTION_BYTES + this.#stateBytes;
    // A blocked command counts as state.
    const accepted = closed || this.keyWait.waiter !== null ? 0 : requestBytes;
    memory.countState(state - this.#countedState);
    memory.countAccepted(accepted - this.#countedAccepted);
    this.#countedState = state;
    this.#countedAccepted = accepted;
  }

  get #stateBytes(): number {
    const names = this.name.length + this.libraryName.length + this.libraryVersion.length;
    const waits = this.transaction.watchBytes + (this.keyWait.waiter?.bytes ?? 0);
    return names + waits + this.subscriptionBytes + (this.tracker?.bytes ?? 0);
  }

  stateRejection(bytes: number, what: string): string | null {
    if (bytes <= 0 || this.#stateBytes + bytes <= OWN_STATE_BYTES) return null;
    this.#countRequestsAndState();
    return this.port.memory.stateRejection(bytes, what);
  }

  get heldBytes(): number {
    if (this.closed || this.noEvict) return 0;
    const replyBytes =
      this.outputBytes - this.sharedBytes + this.writer.spentBytes + this.pipeline.earlyBytes;
    return replyBytes + this.pushes.bytes + this.inputBytes + this.queuedBytes;
  }

  countAllocated(bytes: number): void {
    this.writer.markOwn(bytes);
    this.port.memory.count(this);
  }

  get sharedBytes(): number {
    const { sharedBytes } = this.writer;
    // Unlike stored values, pub/sub messages exist only for their receivers, so each receiver is charged an
    // equal part.
    return this.#receivers === 0 ? sharedBytes : sharedBytes - Math.ceil(sharedBytes / this.#receivers);
  }

  get progress(): number {
    const { outputBytes } = this;
    return outputBytes > this.inputBytes ? this.#sentBytes - this.#output.unsent : this.activeAt;
  }

  get holds(): string {
    return this.outputBytes + this.pipeline.earlyBytes + this.pushes.bytes >
      this.inputBytes + this.queuedBytes
      ? 'replies and messages that the client does not read'
      : 'a request or transaction that the client does not finish';
  }

  reject(error: string): boolean {
    const { transaction } = this;
    if (this.#parser.incompleteBytes + transaction.memoryBytes < this.heldBytes / 2) return false;
    this.#parser.reject(error);
    if (transaction.open && !transaction.failed) transaction.error = error;
    transaction.fail();
    return true;
  }

  evict(message: string): void {
    this.#closeAtLimit('client_memory', message);
  }

  abort(message: string): void {
    this.port.warn(this, message);
    this.#discard();
  }

  #closeAtLimit(cause: LimitCause, detail: string): void {
    this.port.limits.add({ cause, detail }, this);
    this.#discard();
  }

  /** Closes the connection, and frees its output immediately. */
  #discard(): void {
    this.closed = true;
    this.pushes.drop();
    this.writer.drop();
    this.destroy();
  }

  retryRead(waited: boolean): void {
    this.pipeline.retryRead(waited);
    this.port.touch(this);
  }

  // --- Input -----------------------------------------------------------------------------------------------

  /** Takes the next `length` bytes of the input. */
  receive(bytes: Buffer, length: number): void {
    if (this.#receiver !== null) return this.#receiver.receive(bytes, length);
    allocating(length);
    if (this.closing || this.ignoresInput) return;
    this.port.statistics.inputBytes += length;
    this.receivedBytes += length;
    this.port.totals.changed(this);
    // The client's wait starts only when it has sent a whole request.
    if (!this.#owesReplies) this.#onProgress();
    this.activeAt = this.identity.wait.onInput();
    this.identity.consistency.onInput();
    this.#parser.push(bytes, length);
    if (this.backPressure.stalled) {
      this.#parser.release();
      if (this.#parser.buffered <= UNPARSED_BYTES_MAX) return;
      this.#paused = true;
      this.#socket.pause();
      return;
    }
    this.#advance();
    this.#parser.release();
    this.#countRequestsAndState();
    // Pending requests will schedule a turn when they complete.
    if (this.pipeline.hasPending && this.writer.length === 0) this.port.memory.count(this);
    else this.port.touch(this);
  }

  get #owesReplies(): boolean {
    return !this.pipeline.idle || this.backPressure.stalled;
  }

  #onProgress(): void {
    this.#hasCompleted = false;
    if (this.#owesReplies || this.#parser.hasBegun) this.identity.wait.onProgress();
    else this.identity.wait.onIdle();
  }

  #onEnd(): void {
    this.inputEnded = true;
    this.identity.wait.onEnd(this.pipeline.expectsReplies, this.pipeline.length > 1 || this.hasMoreRequests);
    // A blocked client that has closed its side is disconnected, unless it is waiting for the node to start.
    const awaitsStart = this.backPressure.postponed !== null && this.port.paused === null;
    // It sees the close only when the leader can no longer serve it.
    if (this.keyWait.waiter?.isAtLeader === true) this.quit();
    else if (this.#isWaiting && !awaitsStart) this.destroy();
    else this.port.touch(this);
  }

  /**
   * Parses and dispatches requests until one has to wait or the input runs out, then submits the buffered
   * ones.
   */
  #advance(): void {
    if (this.closed) return;
    const { backPressure, pipeline, identity } = this;
    pipeline.resume();
    // Completed requests must not count against the next one.
    if (this.#countedAccepted > 0 && (this.#parser.hasBegun || backPressure.postponed !== null))
      this.#countRequestsAndState();
    while (this.#mayDispatch) {
      this.#parser.restricted = identity.needsAuthentication;
      const { postponed } = backPressure;
      let args = postponed ?? this.#parser.next();
      if (args === null) break;
      if (postponed === null && this.link !== null) args = this.link.onParsed(args, this.#parser.unparsed);
      if (args === null) continue;
      if (postponed === null) this.#countCommand();
      else backPressure.postpone(null);
      pipeline.beginRequest(postponed === null ? this.#parser.memoryBytes : 0);
      const { rejection } = this.#parser;
      if (rejection === null) dispatch(this, args);
      else rejectUnparsed(this, args, rejection);
      pipeline.endRequest();
    }
    if (this.#parser.error !== null && !this.closing) {
      pipeline.respondWithError(this.#parser.error);
      this.closing = true;
    }
    if (backPressure.takeSubscriptionChange()) this.#reportSubscriptions();
    pipeline.submit();
    if (!this.#paused || backPressure.stalled) return;
    this.#paused = false;
    this.#socket.resume();
  }

  /** Holds back replies and further requests until the other nodes count the changed subscriptions. */
  #reportSubscriptions(): void {
    const reported = this.port.subscriberCounts.report();
    if (reported === null) return;
    this.backPressure.awaitReport(true);
    void reported.then(() => {
      this.backPressure.awaitReport(false);
      // The next turn may dispatch another SUBSCRIBE, which would hold these replies again.
      this.#flush();
      this.port.touch(this);
    });
  }

  #countCommand(): void {
    this.port.statistics.commands += 1;
    this.commandCount += 1;
  }

  countRepeats(args: readonly string[], max: number): number {
    // Each request of a gateway's client needs its own position.
    return this.link === null ? this.#parser.countRepeats(args, max) : 0;
  }

  skipRepeat(command: Command): void {
    this.#countCommand();
    this.show(command, this.#parser.next() ?? []);
  }

  /** Whether the next request may be dispatched. A postponed request is the next one. */
  get #mayDispatch(): boolean {
    if (this.closing || this.ignoresInput) return false;
    const { postponed, stalled } = this.backPressure;
    return postponed === null ? !stalled : !staysPostponed(this, postponed);
  }

  // --- Output ----------------------------------------------------------------------------------------------

  #writePushes(): void {
    if (!this.pushes.hasReady) {
      if (this.writer.length === 0 && this.pushes.length === 0) this.#receivers = 0;
      return;
    }
    const before = this.outputBytes;
    this.pushes.write();
    this.#unsentPushBytes = Math.min(this.#unsentPushBytes, before) + this.outputBytes - before;
    if (this.#unsentPushBytes - this.#lastPushLength > UNSENT_MESSAGES_MAX) this.#closeSlowSubscriber();
  }

  #closeSlowSubscriber(): void {
    this.#closeAtLimit(
      'unread_output',
      `more than ${UNSENT_MESSAGES_MAX} bytes of messages are unread: closed`,
    );
  }

  /**
   * Writes the next replies to the socket. `all`: writes all buffered replies, regardless of backpressure.
   */
  #flush(all = false): void {
    const { writer, backPressure } = this;
    if (this.closed || this.#finished) {
      writer.drop();
      return;
    }
    if (writer.overflowed || this.outputBytes > OUTPUT_BYTES_MAX) {
      this.#closeAtLimit(
        'unread_output',
        `more than ${OUTPUT_BYTES_MAX} bytes of replies are unread: closed`,
      );
      return;
    }
    if (writer.length === 0 || (!all && (backPressure.draining || backPressure.awaitsReport))) return;
    // The socket emits `drain` only after a write has exceeded its high-water mark.
    const piece = this.port.memory.crowded ? this.#socket.writableHighWaterMark : CLIENT_REPLY_BYTES;
    const before = writer.length;
    if (!this.#output.direct && writer.short) this.#output.write(writer.take());
    else writer.moveTo(this.#output, all ? Infinity : piece);
    const bytes = before - writer.length;
    this.port.statistics.outputBytes += bytes;
    this.#sentBytes += bytes;
    if (bytes >= LONG_OUTPUT_BYTES && this.pipeline.hasWritten && !this.listens)
      this.#readingEnd = readingEnd(this.#readingEnd, this.port.monotonic(), bytes);
    if (this.#output.unsent > piece) backPressure.awaitDrain(true);
    else if (bytes >= piece) {
      // The client reads as fast as this node writes, so yield to let other connections run in between.
      backPressure.awaitDrain(true);
      setImmediate(() => this.#onDrain());
    }
  }

  #onDrain(): void {
    if (this.backPressure.draining) {
      this.backPressure.awaitDrain(false);
      this.port.touch(this);
    } else this.port.memory.count(this);
  }

  /**
   * Closes the connection once all replies are sent. Input is discarded for a while, because unread input
   * would cause a TCP reset, which could lose the last reply.
   */
  #finishIfIdle(): void {
    if (!this.pipeline.idle || this.backPressure.awaitsCompletion || this.#finished) return;
    if (this.writer.length > 0) return;
    this.#finished = true;
    this.#endsFirst = !this.inputEnded;
    this.closing = true;
    this.#socket.resume();
    this.#socket.end(() => {
      if (!this.inputEnded) setTimeout(() => this.destroy(), LINGER_MS + this.readingMs).unref();
    });
  }
}
