/**
 * Nothing that a node tells a connection is older than a reply that it has already given it.
 *
 * A follower relays the leader's replies, but pushes, wake-ups and the replies of local commands come from
 * its own store, which may be behind. So each response carries the leader's applied index, and the node
 * applies that index before its store speaks to the connection again:
 *
 * | what the store provides | what waits |
 * |---|---|
 * | pushes | each forwarded reply; `pubsub/push-queue.ts` then merges the two by position |
 * | the end of a blocking command | the outcome `blocked` |
 * | the reply of a local command | that command |
 *
 * The index is also a commit notice, so a node that has the entries applies them directly. Otherwise
 * the node waits for a ReadIndex round. Such a round also covers the writes
 * that were acknowledged to other clients. If it fails, the node continues with the state that it has.
 * Only a client that unsubscribes would lose messages that way, so it is disconnected instead.
 */
import { atCallbackEnd } from '../../transport/callback-end.ts';
import type { LocalCommand } from '../commands/context.ts';
import { LEADER_CHECK_MS, LEADER_WAIT_MS } from '../engine/engine.ts';
import { submitNoop } from '../engine/read-round.ts';
import type { CommitNotice, ForwardingObserver, ReplyPosition } from '../engine/reply-position.ts';
import type { Request } from '../engine/request.ts';
import type { Subscriber } from '../pubsub/subscriptions.ts';
import type { PipelinedConnection } from './pipeline.ts';
import { listensToShard } from './shard-channels.ts';

/**
 * What the store must include, from weakest to strongest:
 * - `ownReplies`: everything that the connection's replies have shown.
 * - `acknowledged`: also the writes that were acknowledged on any node before the request arrived.
 * - `acknowledgedAfterElection`: the same, even if that means waiting for a leader.
 * - `allMessages`: a proxy has also received the pub/sub messages that other shards have acknowledged.
 * - `lastMessages`: so has any node, even if that means waiting for a shard that the connection subscribes
 *   to.
 */
const LEVELS = [
  'ownReplies',
  'acknowledged',
  'acknowledgedAfterElection',
  'allMessages',
  'lastMessages',
] as const;
export type Level = (typeof LEVELS)[number];

const NO_SHARDS: readonly string[] = [];

export function levelOf(command: LocalCommand, args: readonly string[], client: Subscriber): Level {
  if (command.unsubscribes === true && client.subscriptionCount > 0) return 'lastMessages';
  if (command.consistency === 'node' || command.isNodeOnly?.(args) === true) return 'ownReplies';
  if (command.awaitsMessages === true) return 'allMessages';
  return command.awaitsLeader === true ? 'acknowledgedAfterElection' : 'acknowledged';
}

export function strongestOf(levels: readonly Level[]): Level {
  return LEVELS.findLast((level) => levels.includes(level)) ?? 'ownReplies';
}

export class Consistency implements ForwardingObserver<Request> {
  readonly #connection: PipelinedConnection;
  /** The state of the latest forwarded reply; null once a round has covered it. */
  #shown: CommitNotice | null = null;
  /** The state of a ReadIndex round that began after the connection's last input. */
  #round: 'none' | 'begun' | 'confirmed' | 'failed' = 'none';
  /** Whether the messages of other shards were awaited after the connection's last input. */
  #hasAwaitedMessages = false;
  /** The shards whose messages did not arrive in that wait. */
  #laggingShards: readonly string[] = NO_SHARDS;
  /** Whether the latest wait has ended without a confirmed round. */
  #hasGivenUp = false;
  /** The number of requests in RPCs, and whether pushes are held for them. */
  #forwarded = 0;
  #holdsPushes = false;

  constructor(connection: PipelinedConnection) {
    this.#connection = connection;
  }

  get receivesPushes(): boolean {
    const connection = this.#connection;
    const { tracker, subscriptionCount, port } = connection;
    return tracker !== null || subscriptionCount > 0 || port.tracking.redirectsTo(connection);
  }

  /** Applies the entries that the replies have shown, as far as possible. Returns whether all are applied. */
  #applyShown(): boolean {
    const shown = this.#shown;
    if (shown === null) return true;
    const { engine } = this.#connection.port;
    if (engine.store.appliedIndex < shown.index) engine.onCommitNotice(shown);
    return engine.store.appliedIndex >= shown.index;
  }

  // --- Requests that this node handles ---------------------------------------------------------------------

  /** Call when bytes arrive. Earlier rounds may have missed a write that the client knows of. */
  onInput(): void {
    this.#round = 'none';
    this.#hasAwaitedMessages = false;
  }

  /** Whether this node is a follower to which a round could bring writes that the client knows of. */
  get mayBeBehind(): boolean {
    return !this.#connection.port.engine.leading && this.#round !== 'confirmed' && this.#roundMaySucceed;
  }

  get #roundMaySucceed(): boolean {
    const { engine } = this.#connection.port;
    return this.#round !== 'failed' && engine.caughtUp && engine.leaderAddress() !== null;
  }

  /** Whether the latest call of {@link whenReached} has failed to get the messages of the subscriptions. */
  get mayLackMessages(): boolean {
    return this.#hasGivenUp || this.#awaitsLaggingShard;
  }

  /** A script of any shard can publish to a channel. Only a proxy gets their shard channels too. */
  get #receivesFromShards(): boolean {
    const { proxy, subscribed } = this.#connection;
    return proxy || subscribed.channels.size + subscribed.patterns.size > 0;
  }

  get #awaitsLaggingShard(): boolean {
    const { shards } = this.#connection.port;
    if (shards?.isSharded !== true) return false;
    return this.#laggingShards.some((shard) => listensToShard(this.#connection, shards, shard));
  }

  /** Calls `run` when all earlier requests have their replies, and the store has reached the level. */
  whenReached(level: Level, run: () => void): void {
    const { pipeline, port } = this.#connection;
    pipeline.whenIdle(() => {
      const awaitsLeader = level !== 'ownReplies' && level !== 'acknowledged';
      const isLast = level === 'lastMessages';
      this.#hasGivenUp = false;
      // Another shard may have written to this one for the connection, which no index reports.
      const usedOtherShard = pipeline.route === 'shard';
      const isConfirmed = this.#round === 'confirmed' && !usedOtherShard;
      const isReached = (level === 'ownReplies' || isConfirmed) && this.#applyShown();
      const needsMessages =
        port.shards?.isSharded === true &&
        (isLast ? this.#receivesFromShards : level === 'allMessages' && this.#connection.proxy) &&
        (usedOtherShard || !this.#hasAwaitedMessages || (isLast && this.#awaitsLaggingShard));
      if (!needsMessages && (isReached || !(awaitsLeader || this.#roundMaySucceed))) return run();
      pipeline.expectReply(run);
      const retriesUntil = awaitsLeader ? port.monotonic() + LEADER_WAIT_MS : -Infinity;
      if (!needsMessages) return this.#awaitRound(retriesUntil);
      this.#hasAwaitedMessages = true;
      this.#awaitShards(isLast ? retriesUntil : -Infinity, () => this.#awaitRound(retriesUntil));
    });
  }

  #awaitShards(retriesUntil: number, done: () => void): void {
    this.#connection.port.shards?.messageBarrier.wait((lagging) => {
      this.#laggingShards = lagging;
      if (!this.#mayRetry(retriesUntil) || !this.#awaitsLaggingShard) done();
      else setTimeout(() => this.#awaitShards(retriesUntil, done), LEADER_CHECK_MS).unref();
    });
  }

  #mayRetry(until: number): boolean {
    const { closed, closing, ignoresInput, port } = this.#connection;
    return !closed && !closing && !ignoresInput && port.monotonic() < until;
  }

  #awaitRound(retriesUntil: number): void {
    const connection = this.#connection;
    const { port } = connection;
    this.#round = 'begun';
    submitNoop(
      port.engine,
      'read',
      (isConfirmed) => {
        if (this.#round === 'begun') this.#round = isConfirmed ? 'confirmed' : 'failed';
        if (isConfirmed) this.#shown = null;
        this.#hasGivenUp = !isConfirmed;
        if (isConfirmed || !this.#mayRetry(retriesUntil)) connection.endPending();
        else setTimeout(() => this.#awaitRound(retriesUntil), LEADER_CHECK_MS).unref();
      },
      'lease',
    );
  }

  // --- Forwarded requests: see `ForwardingObserver` --------------------------------------------------------

  onForwarded(request: Request): void {
    this.#forwarded++;
    if (!this.receivesPushes) return;
    const { pushes, tracker } = this.#connection;
    this.#holdsPushes = true;
    pushes.hold();
    tracker?.onForwarded(request, pushes);
  }

  onResponse(notice: CommitNotice, blocks: boolean): boolean {
    const shown = this.#shown;
    // With several shards, a connection may have requests in several RPCs.
    if (shown === null || notice.index > shown.index) this.#shown = notice;
    return (this.#holdsPushes || blocks) && !this.#applyShown();
  }

  whenApplied(deliver: () => void): void {
    const { port, tracker } = this.#connection;
    submitNoop(port.engine, 'read', (isConfirmed) =>
      atCallbackEnd(() => {
        // This node can't tell which copies are older than the replies.
        if (!isConfirmed && tracker !== null && !this.#applyShown()) port.tracking.invalidateAllKeys(tracker);
        deliver();
      }),
    );
  }

  beforeReply(position: ReplyPosition | undefined): void {
    if (position !== undefined)
      this.#connection.pushes.release(position.entryBoundaries, position.writeNumber);
  }

  afterReply(request: Request, position: ReplyPosition | undefined): void {
    const { pushes, tracker } = this.#connection;
    tracker?.forwarded?.onReply(request, position);
    if (position !== undefined)
      pushes.release(position.entryBoundaries, position.writeNumber + position.writes);
  }

  onSettled(count: number): void {
    this.#forwarded -= count;
    if (this.#forwarded > 0 || !this.#holdsPushes) return;
    const connection = this.#connection;
    this.#holdsPushes = false;
    connection.pushes.releaseAll();
    if (connection.tracker !== null) connection.port.tracking.endForwarding(connection.tracker);
    connection.port.touch(connection);
  }
}
