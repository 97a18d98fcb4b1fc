/** The stages of the engine on a manual clock. */
import { asIndex, asTerm, EntryType, type Rejection } from '../../raft/types.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { StateMachine } from '../../store/state-machine.ts';
import { Activity } from '../activity/activity.ts';
import { BlockedClients } from '../engine/blocking/blocked-clients.ts';
import { Requests } from '../engine/requests.ts';
import { StoreEvents } from '../engine/store-events.ts';
import { ManualClock } from './clock.ts';

/** Each event-loop turn takes time, so that a batch does not wait forever for more requests. */
export class TurningClock extends ManualClock {
  override soon(callback: () => void): void {
    super.soon(() => ((this.now += 0.01), callback()));
  }
}

/** The requests of a leader without a driver. A test commits its entries and confirms its rounds. */
export class EngineNode {
  readonly store: StateMachine = new StateMachine();
  readonly clock: ManualClock = new TurningClock();
  readonly blocked: BlockedClients = new BlockedClients({
    store: this.store,
    clock: this.clock,
    events: new StoreEvents(this.store),
  });
  readonly activity: Activity = new Activity(this.clock);
  readonly requests: Requests;
  readonly proposals: Uint8Array[] = [];
  readonly log: Uint8Array[] = [];
  readonly rounds: number[] = [];
  /** The rounds that were asked to use the read lease. */
  readonly leasedRounds: Set<number> = new Set();
  hasReadLease = false;
  isLeading = true;
  hasPeers = false;
  isDiskBusy = false;
  rejection: Rejection | null = null;

  constructor() {
    const { store, clock, blocked, proposals } = this;
    this.requests = new Requests({
      store,
      clock,
      blocked,
      activity: this.activity,
      clusterId: 'a',
      proposer: {
        time: () => 1_000_000 + clock.now,
        isLeading: () => this.isLeading,
        asksForReads: () => this.hasPeers,
        hasAppliedEarlierTerms: () => true,
        isDiskBusy: () => this.isDiskBusy,
        isDiskFull: () => this.rejection === 'diskFull',
        entryFormat: () => FORMAT_MAX,
        propose: (id, payload) => {
          const reason = this.isLeading ? this.rejection : 'notLeader';
          if (reason !== null) this.requests.rejected(id, reason);
          else this.requests.proposed(id, store.appliedIndex + proposals.push(payload), 1);
        },
        hasReadLease: () => this.hasReadLease,
        read: (id, isLeased) => {
          this.rounds.push(id);
          if (isLeased) this.leasedRounds.add(id);
        },
      },
    });
  }

  /** Proposes what was submitted, without committing it. */
  propose(): void {
    this.clock.pass(5);
  }

  apply(payload: Uint8Array): void {
    this.log.push(payload);
    const index = asIndex(this.store.appliedIndex + 1);
    this.requests.apply({ index, term: asTerm(1), type: EntryType.batch, payload });
  }

  commitOne(): void {
    const payload = this.proposals.shift();
    if (payload !== undefined) this.apply(payload);
  }

  /** Runs until nothing is in flight, and for at least `ms`. */
  run(ms = 0): void {
    const until = this.clock.now + ms;
    for (
      this.propose();
      this.proposals.length + this.rounds.length > 0 || this.clock.now < until;
      this.propose()
    ) {
      this.requests.readsReady(this.rounds.splice(0));
      this.commitOne();
    }
  }
}
