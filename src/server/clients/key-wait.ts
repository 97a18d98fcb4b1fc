/**
 * Blocking commands, such as BLPOP. No later request is parsed until such a command has its reply.
 * `engine/blocking/blocked-clients.ts` holds the queues of blocked clients, and `locks/lock-waits.ts` those
 * that wait for a lock.
 *
 * A pop shares the commit of the requests before it. So do exact copies of it that follow in the input, as a
 * *burst*. They are interchangeable: those that find data count as the first ones, and the others stay
 * unparsed.
 */
import { type DataCommand, keysOf, type Watch } from '../../store/command.ts';
import { queuedLock } from '../../store/commands/lock-arguments.ts';
import type { Wait } from '../../store/context.ts';
import { type Ending, type Waiter, waiterBytes } from '../engine/blocking/blocked-clients.ts';
import { type Blocked, CANCELLED } from '../engine/outcome.ts';
import type { CommandRequest, Request, Waits } from '../engine/request.ts';
import { busy } from '../errors.ts';
import { lockWaiterBytes } from '../locks/lock-waiter.ts';
import { routeInShard, servesOnFollower } from '../routing/router.ts';
import type { PipelinedConnection } from './pipeline.ts';
import { remoteWaitRoute } from './slots.ts';
import { mayBeSlow } from '../../store/estimate.ts';

const WHAT = 'a blocked command';
/**
 * A command that has been delayed for this long, by a locked slot or an election, counts as blocked: it is
 * dropped if its client has gone. Until then, a client that has half-closed gets the available data.
 */
const DELAYED_MS = 1000;
const BURST_MAX = 1024;

export class KeyWait {
  readonly #connection: PipelinedConnection;
  /**
   * `held`: the command is not submitted yet. `submitted`: it may be blocked by now.
   */
  #state: 'none' | 'held' | 'submitted' = 'none';
  /** The number of copies that are submitted, and of those that have found nothing. */
  #copies = 1;
  #misses = 0;
  /** The length of the next burst at most. It starts again at 1 when a burst has emptied the queue. */
  #burstMax = BURST_MAX;
  /** The command in progress, as the client sent it. */
  #request: CommandRequest | null = null;
  /** The pending request, while it is blocked on a key. */
  waiter:
    | (Pick<Waiter, 'end' | 'bytes' | 'wasEnded'> & Partial<Pick<Waiter, 'isAtLeader' | 'isInTransit'>>)
    | null = null;
  /** How to end the wait, if it was cancelled before it started. */
  #ending: Ending | null = null;
  #ended: PromiseWithResolvers<boolean> | null = null;

  constructor(connection: PipelinedConnection) {
    this.#connection = connection;
  }

  /** Whether a blocking command is in progress. */
  get possible(): boolean {
    return this.#state !== 'none';
  }

  /** Whether that command is submitted, and everything before it has run. */
  get begun(): boolean {
    return this.#state === 'submitted' && this.#connection.pipeline.length <= this.#copies;
  }

  /**
   * Whether the client has its place among the blocked ones. A place in this node's next entry is as good,
   * but a later client can overtake a push that is held for a probe, or a command that waits for a slice.
   */
  get isBlocked(): boolean {
    if (this.waiter !== null) return this.waiter.isInTransit !== true;
    const request = this.#request;
    if (request === null || !this.begun || this.#connection.pipeline.route !== 'log') return false;
    return request.command.feeds === undefined && !mayBeSlow(request);
  }

  /**
   * Call after {@link end}. Null if that has taken effect, or depends on the client reading its replies.
   * Otherwise the command may still be served, and this resolves to whether it has ended unserved.
   */
  whenEnded(): Promise<boolean> | null {
    const { closed, closing, backPressure } = this.#connection;
    const isRunning = this.possible && !closed && !closing && !backPressure.congested;
    const mayBeServed = isRunning || this.waiter?.isAtLeader === true;
    return mayBeServed ? (this.#ended ??= Promise.withResolvers()).promise : null;
  }

  /** The keys that the client is blocked on. */
  get keys(): readonly string[] {
    const request = this.waiter === null ? null : this.#request;
    return request === null ? [] : keysOf(request.command, request.args);
  }

  run(command: DataCommand, args: readonly string[]): void {
    const { pipeline } = this.#connection;
    const isLock = command.group === 'lock';
    // Checked in advance, because a lease that has joined the queue stays there after an error.
    const error = isLock ? this.#connection.stateRejection(lockWaiterBytes(args), WHAT) : null;
    if (error !== null) return pipeline.respondWithError(error);
    this.#state = 'held';
    if (isLock || !command.write) return pipeline.whenIdle(() => this.#submit(command, args, 1));
    // A pop that may be slow takes a count, and so needs no burst.
    const mayBurst = !pipeline.isMuted && !mayBeSlow({ command, args });
    const repeats = mayBurst ? this.#connection.countRepeats(args, this.#burstMax) : 0;
    const copies = Math.min(1 + repeats, this.#burstMax);
    this.#burstMax = repeats === 0 ? BURST_MAX : Math.min(2 * this.#burstMax, BURST_MAX);
    this.#submit(command, args, copies);
  }

  #submit(command: DataCommand, args: readonly string[], copies: number): void {
    const client = this.#connection;
    const { port, pipeline, backPressure, database } = client;
    const isLock = command.group === 'lock';
    const delayedAt = port.monotonic() + DELAYED_MS;
    const waits: Waits = {
      again: false,
      inEntry: command.write && !isLock && copies === 1 ? [] : undefined,
      mayLinger: isLock,
      starts: () => {
        const isDelayed = this.begun && port.monotonic() >= delayedAt;
        return !((isDelayed || this.#ending === CANCELLED) && this.#disconnectIfClosing());
      },
    };
    const request: CommandRequest = { kind: 'command', client, database, command, args, once: null, waits };
    this.#state = 'submitted';
    this.#request = request;
    this.#copies = copies;
    this.#misses = 0;
    pipeline.add(isLock ? { ...request, args: queuedLock(args) } : request, command.write);
    for (let copy = 1; copy < copies; copy++) pipeline.add({ ...request }, true);
    backPressure.hold(copies === 1 ? undefined : () => this.#endBurst(command));
  }

  #endBurst(command: DataCommand): void {
    const replies = this.#copies - this.#misses;
    for (let copy = 1; copy < replies; copy++) this.#connection.skipRepeat(command);
    this.#copies = 1;
    this.onReplied();
  }

  /** Called when the command has nothing to return yet. */
  block({ wait, seen }: Blocked): void {
    const request = this.#request;
    if (request === null || wait === null) throw new Error('a request was blocked that cannot wait');
    if (this.#copies > 1 || this.#burstMax < BURST_MAX) this.#burstMax = 1;
    // If no copy has found anything, this one blocks as the first.
    if (++this.#misses === this.#copies) this.#copies = 1;
    if (this.#copies > 1 || this.#disconnectIfClosing()) this.#connection.endPending();
    else if (request.command.group === 'lock') this.#waitForLock(request, seen);
    else this.#wait(request, this.#connection.link?.onBlocked(request, wait) ?? wait, seen);
  }

  /** Disconnects a client that can't wait, after its earlier replies. Returns whether it did. */
  #disconnectIfClosing(): boolean {
    const client = this.#connection;
    if (!client.closed && !client.closing && !client.inputEnded) return false;
    client.disconnect();
    return true;
  }

  #waitForLock(request: CommandRequest, [seen]: readonly Watch[]): void {
    const client = this.#connection;
    const { database, port } = client;
    this.waiter = port.lockWaits.add({ ...request, database, version: seen?.version ?? 0 });
    client.countMemory();
    if (this.#ending !== null) this.waiter.end(this.#ending);
  }

  #wait(request: CommandRequest, wait: Wait, seen: readonly Watch[]): void {
    const { command } = request;
    const client = this.#connection;
    const { engine, router } = client.port;
    const error = client.stateRejection(waiterBytes(wait), WHAT);
    if (error !== null) return this.#reject(error);
    client.tracker?.onBlocked(request);
    // A reader sees each entry that this node applies, whereas the leader may have moved on by a retry.
    const { store } = engine;
    const readsHere =
      client.pipeline.route === 'read' ||
      (!command.write &&
        seen.every(({ key, version }) => store.version(key, store.time, client.database) >= version));
    const submit = readsHere
      ? null
      : (retry: Request): void => router.submit(routeInShard(engine, true, client), retry);
    const anyLeader = servesOnFollower(command.write, client);
    this.waiter = engine.blocked.add({
      request,
      wait,
      submit,
      seen,
      anyLeader,
      ended: () => engine.activity.counts(command),
      elsewhere: (key) => remoteWaitRoute(client, key),
    });
    client.countMemory();
    if (this.waiter === null) this.#reject(busy(engine.blocked.bytes));
    else if (this.#ending !== null) this.waiter.end(this.#ending);
  }

  #reject(error: string): void {
    this.#connection.reply.error(error);
    this.#connection.endPending();
  }

  /** Ends the wait, even if it has not started yet. */
  end(ending: Ending): void {
    if (this.waiter !== null) return this.waiter.end(ending);
    if (this.possible) this.#ending ??= ending;
    // The command of a closed connection may never complete.
    if (this.#connection.closed) this.#ended?.resolve(false);
  }

  /** Called when all pending requests have their replies. */
  onReplied(): void {
    const wasEnded = this.waiter?.wasEnded === true;
    this.waiter = null;
    // A command that was deferred is buffered again.
    if (this.#state !== 'submitted' || this.#copies > 1 || this.#connection.pipeline.hasBuffered) return;
    this.#ended?.resolve(wasEnded);
    this.#ended = null;
    this.#request = null;
    this.#state = 'none';
    this.#ending = null;
  }
}
