/**
 * Stops a shard whose state is out of date: an old backup, an old copy of its directories, or a shard that a
 * recovery has left out. Shards send each other their {@link Claims}. Only the owner of a slot raises its
 * epoch, so a newer claim on an owned slot proves that this log has lost entries.
 *
 * A node that merely lags looks the same, so it decides only after a ReadIndex round. It then rejects all
 * keys, and records that in the log for the other nodes. `kvorum shard recover` ends the state.
 */
import { FORMAT_WITH_BUDGETS } from '../../store/entry-format.ts';
import { shared } from '../../store/slots/ranges.ts';
import { highestEpoch, merged, type SlotMap } from '../../store/slots/slot-map.ts';
import { FIRST_MAP, FIRST_SHARD, type ShardState } from '../../store/slots/state.ts';
import { isDoubted, isFrozen } from '../engine/gate.ts';
import type { Neighbours } from './neighbours.ts';
import { change, orNull, readRound, type ShardNode, sleep } from './node.ts';
import type { Claims } from './questions.ts';

const RETRY_MS = 50;
/** How long a node that has started waits to hear from the other shards before it serves clients. */
const START_WAIT_MS_MAX = 2000;

const NO_CLAIMS: Claims = { map: [] };

/** Returns whether the claims of other shards prove that `state`, if it is all that was committed, is old. */
export function isOutdated(state: ShardState | null, { map, accepted = [], listing }: Claims): boolean {
  if (state === null && listing !== undefined && listing.name !== FIRST_SHARD) return true;
  const [name, own] = [state?.name ?? FIRST_SHARD, state?.map ?? FIRST_MAP];
  const overlaps = (claims: SlotMap, mine: SlotMap[number]): SlotMap =>
    claims.filter(({ epoch, slots }) => epoch >= mine.epoch && shared(slots, mine.slots).length > 0);
  return own.some(
    (mine) =>
      overlaps(accepted, mine).some(({ epoch }) => epoch > mine.epoch) ||
      (mine.owner === name &&
        overlaps(map, mine).some(({ epoch, owner }) => epoch > mine.epoch || owner !== name)),
  );
}

export class Fence {
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  readonly #onFenced: () => void;
  /** All that the other shards have claimed. */
  #claims = NO_CLAIMS;
  /** Counts how often the claims were discarded. */
  #resets = 0;
  #isRunning = false;
  #stopped = false;
  #startedAt: number | null = null;

  constructor(node: ShardNode, neighbours: Neighbours, onFenced: () => void) {
    this.#node = node;
    this.#neighbours = neighbours;
    this.#onFenced = onFenced;
    node.engine.events.watch({ shardChanged: () => this.#check(), restored: () => this.#reset() });
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Takes the claims of a shard of this cluster. */
  receive({ map, accepted = [], listing = this.#claims.listing }: Claims): void {
    const known = this.#claims;
    this.#claims = {
      map: merged([...known.map, ...map]),
      accepted: merged([...(known.accepted ?? []), ...accepted]),
      ...(listing && { listing }),
    };
    this.#check();
  }

  /**
   * Whether a node that has started should keep its clients waiting, because its directory may be an old
   * copy. A shard that is down does not hold it up.
   */
  isChecking(): boolean {
    const { clock, store, clusterId } = this.#node;
    this.#startedAt ??= clock.monotonic();
    if (isDoubted(store.shard, clusterId)) return false;
    if (this.#isRunning) return true;
    const isUnheard = this.#neighbours.all.some(
      ({ view, failedAt, record }) => view === null && failedAt.size < record.urls.length,
    );
    return isUnheard && clock.monotonic() - this.#startedAt < START_WAIT_MS_MAX;
  }

  #reset(): void {
    this.#claims = NO_CLAIMS;
    this.#resets++;
  }

  /** May be called in the middle of an entry. */
  #check(): void {
    const { store, clusterId, onFatal } = this.#node;
    // A recovery follows, which may leave out the shards that made these claims.
    if (isFrozen(store.shard, clusterId)) return this.#reset();
    if (this.#isRunning || !this.#hasWork) return;
    this.#isRunning = true;
    this.#run().catch(onFatal);
  }

  get #hasWork(): boolean {
    const { store, clusterId } = this.#node;
    if (this.#stopped || isFrozen(store.shard, clusterId)) return false;
    return store.shard.isFenced || isOutdated(store.shard.state, this.#claims);
  }

  async #run(): Promise<void> {
    for (await sleep(this.#node, 0); this.#hasWork; ) {
      if (!this.#node.store.shard.isFenced) await orNull(this.#verify());
      if (this.#node.store.shard.isFenced) await orNull(this.#record());
      if (this.#hasWork) await sleep(this.#node, RETRY_MS);
    }
    this.#isRunning = false;
  }

  async #verify(): Promise<void> {
    const { store, logger } = this.#node;
    const [claims, resets] = [this.#claims, this.#resets];
    await readRound(this.#node);
    if (resets !== this.#resets || !isOutdated(store.shard.state, claims)) return;
    store.shard.isFenced = true;
    logger.warn(
      'another shard knows newer owners of slots: this shard is an old copy, or a recovery has left it out. It stops serving keys; see kvorum shard recover',
    );
    this.#onFenced();
  }

  async #record(): Promise<void> {
    const { shard, format } = this.#node.store;
    const epoch = highestEpoch(shard.state?.map ?? []);
    const { listing } = this.#claims;
    if (shard.hasOthers) await change(this.#node, { type: 'freeze', epoch });
    else if (listing !== undefined && format >= FORMAT_WITH_BUDGETS)
      await change(this.#node, { type: 'fence', epoch, ...listing });
  }
}
