/**
 * Finishes the transactions whose manager has crashed, is cut off or is too slow. Only a shard's leader acts.
 * A timeout never frees a slot by itself: it only makes the resolver ask the coordinator.
 */
import type { Ranges } from '../../store/slots/ranges.ts';
import type { Shard } from '../../store/shard/shard.ts';
import type { Decision, Prepare } from '../../store/transactions/messages.ts';
import type { Clock } from '../clock.ts';
import type { Outbox } from './outbox.ts';
import type { Participants } from './participants.ts';

/**
 * How long a decision is left to its manager, in lock timeouts. This exceeds the time for which a manager
 * repeats `decide`, because a manager can't tell a forgotten decision from an abort.
 */
const DECISION_TIMEOUTS = 5;
/** How long a new leader waits, so that managers can first deliver what the election has held up. */
const NEW_LEADER_TIMEOUTS = 1 / 4;
const RETRY_TIMEOUTS = 1 / 8;
/** How long after its own timeout a prepare is overdue. This allows for an election at the coordinator. */
const OVERDUE_TIMEOUTS = 2;

export interface OpenTransaction {
  readonly id: string;
  readonly coordinator: string;
  readonly slots: Ranges;
  /** How long this node has known of the prepare. */
  readonly ageMs: number;
  /** Whether a resolver should have finished it by now. */
  readonly isOverdue: boolean;
}

export interface ResolverOptions {
  readonly participants: Participants;
  readonly outbox: Outbox;
  readonly clock: Clock;
  readonly store: { readonly shard: Shard };
  /** The lock timeout of a small request. */
  readonly timeoutMs: number;
  /** Whether this node leads a shard that is neither frozen nor fenced. */
  readonly isActive: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

/** Times by the monotonic clock. `retryAt` is Infinity while the resolver works on the transaction. */
interface Sighting {
  readonly at: number;
  retryAt: number;
}

export class Resolver {
  /** Prepares that this node has committed or aborted in place of their manager. */
  resolved = 0;
  readonly #options: ResolverOptions;
  readonly #prepares = new Map<string, Sighting>();
  readonly #decisions = new Map<string, Sighting>();
  #activeSince = Infinity;

  constructor(options: ResolverOptions) {
    this.#options = options;
  }

  /** This shard's prepares, oldest first. */
  get open(): OpenTransaction[] {
    const { clock, store, timeoutMs } = this.#options;
    const now = clock.monotonic();
    const open = Array.from(store.shard.transactions.prepared.values(), (prepare) => {
      const { id, coordinator, slots } = prepare;
      const ageMs = Math.round(now - (this.#prepares.get(id)?.at ?? now));
      const isOverdue = ageMs >= prepare.timeoutMs + OVERDUE_TIMEOUTS * timeoutMs;
      return { id, coordinator, slots, ageMs, isOverdue };
    });
    return open.sort((one, other) => other.ageMs - one.ageMs);
  }

  /** Call periodically. */
  check(): void {
    const { clock, store, timeoutMs, isActive } = this.#options;
    const { prepared, decisions } = store.shard.transactions;
    const now = clock.monotonic();
    this.#activeSince = isActive() ? Math.min(this.#activeSince, now) : Infinity;
    const acts = now >= this.#activeSince + NEW_LEADER_TIMEOUTS * timeoutMs;
    observe(this.#prepares, prepared, now, (_id, prepare, sighting) => {
      if (acts && now >= sighting.at + prepare.timeoutMs) this.#start(sighting, this.#resolve(prepare));
    });
    observe(this.#decisions, decisions, now, (id, decision, sighting) => {
      if (acts && now >= sighting.at + DECISION_TIMEOUTS * timeoutMs)
        this.#start(sighting, this.#options.outbox.complete(id, store.shard.name, decision));
    });
  }

  #start(sighting: Sighting, work: Promise<unknown>): void {
    const { clock, timeoutMs, onFatal } = this.#options;
    sighting.retryAt = Infinity;
    work.then(() => (sighting.retryAt = clock.monotonic() + RETRY_TIMEOUTS * timeoutMs), onFatal);
  }

  async #resolve(prepare: Prepare): Promise<void> {
    const { outbox, store } = this.#options;
    const { id } = prepare;
    const { name } = store.shard;
    const decision = await this.#decisionOf(prepare);
    if (decision === undefined) return;
    const { result } = await (decision === null
      ? outbox.deliver(name, { type: 'abort', id })
      : outbox.deliver(name, {
          type: 'commit',
          id,
          number: decision.numbers[name] ?? 0,
          time: decision.time,
        }));
    if (result !== undefined) this.resolved++;
  }

  /** Resolves to null if there never will be a decision, and to undefined if the coordinator can't tell. */
  async #decisionOf({ id, coordinator, epoch }: Prepare): Promise<Decision | null | undefined> {
    const { participants, outbox } = this.#options;
    // A shard can't be removed while it has a decision that a participant still needs.
    if (participants.isDown(coordinator) && (await participants.isRemoved(coordinator))) return null;
    return (await outbox.deliver(coordinator, { type: 'resolve', id, epoch })).result;
  }
}

/** Updates the sightings to match `current`, and visits those that are not in progress or backing off. */
function observe<Item>(
  sightings: Map<string, Sighting>,
  current: ReadonlyMap<string, Item>,
  now: number,
  visit: (id: string, item: Item, sighting: Sighting) => void,
): void {
  for (const id of sightings.keys()) if (!current.has(id)) sightings.delete(id);
  for (const [id, item] of current) {
    const sighting = sightings.get(id);
    if (sighting === undefined) sightings.set(id, { at: now, retryAt: now });
    else if (now >= sighting.retryAt) visit(id, item, sighting);
  }
}
