/**
 * Ends the replay of a shard's log at a Lamport timestamp: see `store/transactions/messages.ts`.
 *
 * A message from a shard with a faster clock raises the timestamp in the middle of an entry, and only
 * applying the message shows whether it does. So a replay may go one request too far. It is then repeated,
 * and ends before that request.
 */
import type { RequestId } from '../store/encoding/batch.ts';
import type { StateMachine } from '../store/state-machine.ts';

export class TimestampLimit {
  /** Whether the current replay has arrived at a request with a later timestamp. */
  isReached = false;
  /** The log time of the request that has ended the replay, if a message has raised its timestamp. */
  endedAt: number = Infinity;
  readonly #timestamp: number;
  #lastApplied: RequestId = { entry: 0, position: 0 };
  /** The first request with a later timestamp, if an earlier replay has applied it. */
  #end: RequestId | null = null;

  /** `timestamp`: in ms since 1970. */
  constructor(timestamp: number) {
    this.#timestamp = timestamp;
  }

  /** Whether the store has received a later timestamp. */
  isExceededBy({ shard }: StateMachine): boolean {
    return shard.transactions.time > this.#timestamp;
  }

  /** Call before each replay. */
  begin(): void {
    this.isReached = false;
    this.endedAt = Infinity;
    this.#lastApplied = { entry: 0, position: 0 };
  }

  /** Call before each request. Returns true if the replay must end instead. */
  endsAt(store: StateMachine, entry: number, position: number): boolean {
    if (this.isReached) return true;
    const last = this.#lastApplied;
    if (this.isExceededBy(store) || (entry === this.#end?.entry && position === this.#end.position))
      [this.isReached, this.endedAt] = [true, store.time];
    // A blocked command is reported again whenever it is retried.
    else if (entry > last.entry || position > last.position) this.#lastApplied = { entry, position };
    return this.isReached;
  }

  /** Call after each replay. Returns false if it has gone too far, and must be repeated. */
  accepts(store: StateMachine): boolean {
    if (!this.isExceededBy(store)) return true;
    this.#end = this.#lastApplied;
    return false;
  }
}
