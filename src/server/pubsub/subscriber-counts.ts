/**
 * Counts subscribers across nodes, for the replies of PUBLISH and PUBSUB.
 *
 * Each node reports its counts to all its peers (`count-sender.ts`), and keeps theirs (`remote-counts.ts`). A
 * client that subscribes or unsubscribes gets its reply once the peers have acknowledged the change.
 * Reporting only to the leader would take fewer RPCs, but a new leader would start without counts, and PUBSUB
 * could not reply immediately, as it must in a transaction.
 *
 * The reports are not in the log, so they cost no disk write and need no majority. Nor may they affect the
 * replicated state: replies with them are not stored for retries, and scripts see only those that the leader
 * has copied into the log (`script-receivers.ts`).
 *
 * A peer that is dead, frozen or cut off delays SUBSCRIBE and UNSUBSCRIBE once, by up to 1 s. When it
 * returns, the counts are complete again within about 3 s.
 */
import { type Clock, coalesced } from '../clock.ts';
import { type CountPeers, TICK_MS } from './count-report.ts';
import { CountSender } from './count-sender.ts';
import type { RemoteCounts } from './remote-counts.ts';
import type { Space, SubscriptionView, Subscriptions } from './subscriptions.ts';
import { TableUpdates } from './table-updates.ts';

export class SubscriberCounts implements SubscriptionView {
  readonly remote: RemoteCounts;
  readonly tableUpdates: TableUpdates = new TableUpdates(this);
  readonly #local: Subscriptions;
  readonly #peers: CountPeers;
  readonly #senders = new Map<string, CountSender>();
  readonly #stopTicking: () => void;

  constructor(local: Subscriptions, remote: RemoteCounts, peers: CountPeers, clock: Clock) {
    this.#local = local;
    this.remote = remote;
    this.#peers = peers;
    // For changes that no client waits for, such as those of a closed connection.
    const flushSoon = coalesced(clock, () => this.#senders.forEach((sender) => void sender.flush()));
    remote.onChanged = (space, name) => this.tableUpdates.onChanged(space, name);
    local.onChanged = (space, name) => {
      this.tableUpdates.onChanged(space, name);
      for (const sender of this.#senders.values()) sender.onChanged(space, name);
      if (this.#senders.size > 0) flushSoon();
    };
    this.#stopTicking = clock.every(TICK_MS, () => this.tick());
  }

  *names(space: Space): IterableIterator<string> {
    const remote = this.remote.totals(space);
    yield* remote.keys();
    for (const name of this.#local.names(space)) if (!remote.has(name)) yield name;
  }

  count(space: Space, name: string): number {
    return this.#local.count(space, name) + this.remote.count(space, name);
  }

  get patterns(): number {
    return [...this.names('patterns')].length;
  }

  /** Reports the changes so far. Resolves when all responsive peers have them; null if there is no peer. */
  report(): Promise<unknown> | null {
    this.#updatePeers();
    if (this.#senders.size === 0) return null;
    return Promise.all(Array.from(this.#senders.values(), (sender) => sender.flush()));
  }

  /** Call when a peer's process has exited, and so has lost its subscribers and the counts of this node. */
  onPeerDown(id: string): void {
    this.remote.forget(id);
    if (!this.#local.isEmpty) this.#senders.get(id)?.startOver();
  }

  tick(): void {
    this.remote.tick();
    if (this.#local.isEmpty && [...this.#senders.values()].every((sender) => sender.isUpToDate)) return;
    this.#updatePeers();
    for (const sender of this.#senders.values()) sender.tick();
  }

  stop(): void {
    this.#stopTicking();
    for (const sender of this.#senders.values()) sender.stop();
  }

  #updatePeers(): void {
    const peers = new Map(this.#peers.list().map((peer) => [peer.id, peer]));
    for (const [id, sender] of this.#senders) {
      if (peers.has(id)) continue;
      sender.stop();
      this.#senders.delete(id);
    }
    for (const [id, peer] of peers) {
      const sender = this.#senders.get(id);
      if (sender === undefined) this.#senders.set(id, new CountSender(this.#peers.ownId, peer, this.#local));
      else sender.peer = peer;
    }
  }
}
