/** The invariants of leases and locks, checked against the committed state of all shards. */
import type { Entry } from '../../../src/store/keyspace/entry.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import type { Lock } from '../../../src/store/types/lock.ts';
import { checkLocks, describeViolation } from '../../soak/locks/checker.ts';
import type { LockEvent } from '../../soak/locks/history.ts';
import { TAGS } from './clients.ts';
import type { Group } from './group.ts';
import type { World } from './world.ts';

/** In a run without faults, all copies of a lease end within this time after the lease. */
const COPY_MS_MAX = 300;

export interface SimLock {
  readonly key: string;
  readonly limit: number;
}

/** A lease whose grant was acknowledged. */
export interface KnownLease {
  readonly id: number;
  readonly ttl: number;
  /** The TTL after the last acknowledged renewal was sent. */
  validUntil: number;
  /** When the first shard committed its end. */
  readonly endedAt: number;
  /** Whether its client has tried to revoke it. */
  isRevoked: boolean;
  /** The keys whose writes were acknowledged. */
  readonly keys: string[];
}

export class LeaseOracle {
  readonly history: LockEvent[] = [];
  readonly locks: readonly SimLock[];
  /** The number of requests without a reply, including those of clients that were killed. */
  requests = 0;
  readonly #world: World;
  readonly #first: Group;
  readonly #known = new Map<number, KnownLease>();
  readonly #endedAt = new Map<number, number>();
  /** The leased keys whose deletion was reported. */
  readonly #deleted = new Set<string>();
  /** By lock: the version that the history shows last. */
  readonly #versions = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
    this.#first = world.groups[0]!;
    const tags = world.random.shuffled(TAGS);
    this.locks = [1, 2].map((limit) => ({ key: `${tags[limit]}lock`, limit }));
  }

  /** A restored first shard has lost grants, renewals and ends. */
  get #isFirstIntact(): boolean {
    return !this.#first.isGone;
  }

  get #hasNoFaults(): boolean {
    const { faults, rpcFaultRate, outage, hasDisaster } = this.#world.plan;
    return faults.length === 0 && rpcFaultRate === 0 && outage === null && !hasDisaster;
  }

  // --- What clients learn ----------------------------------------------------------------------------------

  granted(id: number, ttl: number, sentAt: number): KnownLease {
    const endedAt = this.#endedAt;
    const lease: KnownLease = {
      id,
      ttl,
      validUntil: 0,
      isRevoked: false,
      keys: [],
      get endedAt() {
        return endedAt.get(id) ?? Infinity;
      },
    };
    this.#world.check(!this.#known.has(id) || !this.#isFirstIntact, () => `LT: two leases have the id ${id}`);
    this.#known.set(id, lease);
    this.renewed(lease, sentAt);
    return lease;
  }

  renewed(lease: KnownLease, sentAt: number): void {
    lease.validUntil = Math.max(lease.validUntil, sentAt + lease.ttl);
    this.#checkLifetime(lease);
  }

  revoked({ id }: KnownLease): void {
    if (this.#hasNoFaults) this.#checkCopiesEnded(id, 'when REVOKE replies');
  }

  // --- What shards commit ----------------------------------------------------------------------------------

  leaseEnded(group: Group, id: number): void {
    const world = this.#world;
    if (!this.#isFirstIntact) return;
    if (group !== this.#first) {
      world.count('copy of a lease ended');
      if (group.witness.shard.isMoving) world.count('copy of a lease ended in a move');
      return world.check(this.#endedAt.has(id), () => `LT: ${group.name} ends the live lease ${id}`);
    }
    if (this.#endedAt.has(id)) return;
    this.#endedAt.set(id, world.time.now);
    const lease = this.#known.get(id);
    if (lease !== undefined) this.#checkLifetime(lease);
    if (this.#hasNoFaults)
      world.time.after(COPY_MS_MAX, () => this.#checkCopiesEnded(id, `${COPY_MS_MAX} ms after its end`));
  }

  keyDeleted(group: Group, key: string): void {
    if (!key.includes('member') || this.#world.oracle.hasLostShard) return;
    this.#world.check(!this.#deleted.has(key), () => `LK: the deletion of ${key} is reported twice`);
    const hasEnded = group === this.#first || this.#endedAt.has(Number(key.split(' ')[1]));
    this.#world.check(hasEnded, () => `LT: ${key} goes before its lease`);
    this.#deleted.add(key);
  }

  /** Call after each entry. */
  committed({ name, witness }: Group): void {
    const world = this.#world;
    const { shard, databases, leases } = witness;
    const keyspace = databases.at(0);
    for (const id of [...keyspace.leasesInUse(), ...keyspace.locks.leases()]) {
      if (leases.get(id) !== undefined) continue;
      // Requests for a locked slot wait, and the transaction deletes such keys before it unlocks the slot.
      const isServed = (key: string): boolean =>
        !shard.hides(key) && shard.transactions.lockOfKey(key)?.leases.has(id) !== true;
      const key = [...keyspace.keysOfLease(id), ...keyspace.locks.of(id)].find(isServed);
      world.check(key === undefined, () => `LK: ${name} serves ${key} without its lease ${id}`);
      world.count('hidden key without its lease');
    }
    if (leases.lastId > shard.leasesReceived && !world.oracle.hasLostShard)
      world.count('lease carried by a migration');
    if (shard.state === null && name !== 'main') return;
    for (const { key } of this.locks)
      if (shard.owns(keySlot(key))) this.#recordState(key, witness.stored(key));
  }

  #recordState(key: string, entry: Readonly<Entry> | undefined): void {
    if (this.#versions.get(key) === (entry?.version ?? 0)) return;
    this.#versions.set(key, entry?.version ?? 0);
    const lock = entry?.value as Lock | undefined;
    const holders = lock?.holders().map(({ lease, token }) => ({ lease, token })) ?? [];
    const waiters = lock?.waiters(Infinity).map(({ lease }) => lease) ?? [];
    const at = this.#world.time.now;
    this.history.push({ type: 'state', sentAt: at, at, lock: key, holders, waiters });
  }

  #checkLifetime({ id, endedAt, validUntil, isRevoked }: KnownLease): void {
    this.#world.check(
      isRevoked || endedAt >= validUntil || !this.#isFirstIntact,
      () => `LT: the lease ${id} ends ${validUntil - endedAt} ms early`,
    );
  }

  #checkCopiesEnded(id: number, when: string): void {
    for (const { name, witness } of this.#world.knownGroups())
      this.#world.check(
        witness.leases.get(id) === undefined || witness.shard.slots.length === 0,
        () => `LK: ${name} still has the lease ${id} ${when}`,
      );
  }

  // --- The end of a run ------------------------------------------------------------------------------------

  /** Once all clients have stopped, every lease must end everywhere, and with it every wait for a lock. */
  pendingWork(): string | null {
    const group = this.#world.knownGroups().find(({ witness }) => witness.leases.size > 0);
    if (group !== undefined) return `${group.name} still has leases`;
    return this.requests === 0 ? null : 'a lock client has no reply';
  }

  finish(): void {
    const world = this.#world;
    for (const { name, witness } of world.knownGroups()) {
      const { locks } = witness.databases.at(0);
      const [lease] = witness.databases.at(0).leasesInUse();
      world.check(lease === undefined && locks.size === 0, () => `LK: ${name} keeps keys of ended leases`);
    }
    if (world.oracle.hasLostShard) return;
    for (const key of [...this.#known.values()].flatMap(({ keys }) => keys))
      world.check(this.#deleted.has(key), () => `LK: ${key} is gone without the end of its lease`);
    const { violations, counts } = checkLocks(this.history);
    for (const violation of violations) world.fail(`LO: ${describeViolation(violation)}`);
    for (const [what, count] of Object.entries(counts)) if (count > 0) world.count(`lock ${what}`);
  }
}
