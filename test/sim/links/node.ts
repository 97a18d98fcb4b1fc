/** A node with the real client port, links, batching and store. The world takes the place of Raft. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { asIndex, asTerm, EntryType } from '../../../src/raft/types.ts';
import type { ClientPort } from '../../../src/server/clients/client-port.ts';
import type { Lane, Request } from '../../../src/server/engine/request.ts';
import { Requests } from '../../../src/server/engine/requests.ts';
import { Links } from '../../../src/server/links/links.ts';
import { TurningClock } from '../../../src/server/testing/engine-node.ts';
import type { ManualClock } from '../../../src/server/testing/clock.ts';
import { FakeEngine } from '../../../src/server/testing/engine.ts';
import { portOf } from '../../../src/server/testing/port.ts';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';

export const DATABASES = 16;

export interface LogEntry {
  readonly term: number;
  readonly payload: Uint8Array;
}

/** Keeps what is written to it, as a byte string. */
export class FakeSocket extends EventEmitter {
  readonly writableHighWaterMark = 65_536;
  readonly writableLength = 0;
  written = '';
  destroyed = false;
  isPaused = false;

  get writable(): boolean {
    return !this.destroyed;
  }

  get asSocket(): Socket {
    return this as unknown as Socket;
  }

  write(bytes: Buffer): void {
    this.written += bytes.toString('latin1');
  }

  receive(text: string): void {
    if (!this.destroyed && text !== '') this.emit('data', Buffer.from(text, 'latin1'));
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  setTimeout(): this {
    return this;
  }

  end(): void {
    this.destroy();
  }

  destroy(): void {
    if (!this.destroyed) process.nextTick(() => this.emit('close'));
    this.destroyed = true;
  }
}

export class SimulatedNode extends FakeEngine {
  readonly port: ClientPort;
  readonly links: Links;
  /** Proposed, and not committed yet. */
  readonly proposals: Uint8Array[] = [];
  readonly #clock: ManualClock;
  readonly #requests: Requests;
  readonly #rounds: number[] = [];
  #lastIndex = 0;

  constructor(clock: ManualClock = new TurningClock()) {
    super(clock);
    const { store, blocked, activity } = this;
    this.leading = false;
    this.leader = null;
    this.#clock = clock;
    this.#requests = new Requests({
      store,
      clock,
      blocked,
      activity,
      clusterId: 'a',
      databases: DATABASES,
      proposer: {
        time: () => this.now(),
        isLeading: () => this.leading,
        asksForReads: () => true,
        hasAppliedEarlierTerms: () => true,
        isDiskBusy: () => false,
        isDiskFull: () => false,
        entryFormat: () => FORMAT_MAX,
        propose: (id, payload) => {
          if (!this.leading) return this.#requests.rejected(id, 'notLeader');
          this.proposals.push(Buffer.from(payload));
          this.#requests.proposed(id, ++this.#lastIndex, this.term);
        },
        hasReadLease: () => false,
        read: (id) => void this.#rounds.push(id),
      },
    });
    this.port = portOf(this);
    this.port.links = this.links = new Links(this.port);
  }

  override get databases(): number {
    return DATABASES;
  }

  override submit(lane: Lane, request: Request): void {
    this.#requests.submit(lane, request);
  }

  /** Call when the node has applied the whole log. */
  lead(term: number): void {
    this.term = term;
    this.leading = true;
    this.leader = { id: this.status().id, host: '', port: 0 };
    this.#lastIndex = this.store.appliedIndex;
    this.#requests.advanceTime();
  }

  follow(term: number): void {
    this.term = term;
    this.leader = null;
    this.proposals.length = 0;
    if (!this.leading) return;
    this.leading = false;
    this.#requests.readsFailed(this.#rounds.splice(0), 'notLeader');
    this.#requests.stop();
  }

  tick(): void {
    this.#clock.pass(1);
  }

  /** Only for the leader of the latest term. */
  confirmRounds(): void {
    this.#requests.readsReady(this.#rounds.splice(0));
  }

  catchUpWith(log: readonly LogEntry[], count: number = log.length): void {
    for (const { term, payload } of log.slice(this.store.appliedIndex, count)) {
      const index = asIndex(this.store.appliedIndex + 1);
      this.#requests.apply({ index, term: asTerm(term), type: EntryType.batch, payload });
    }
  }

  async close(): Promise<void> {
    this.follow(this.term);
    for (const connection of this.port.connections.values()) connection.destroy();
    // The port does not notice the end of a connection that it has not accepted itself.
    this.port.connections.clear();
    await this.port.close(0);
  }
}
