/** The invariants of the committed state of all shards, checked after every entry. */
import type { Entry } from '../../../src/raft/types.ts';
import { mayBeStale } from '../../../src/server/engine/gate.ts';
import { isExpired } from '../../../src/store/keyspace/keyspace.ts';
import { type Image, imageOf } from '../../../src/store/keyspace/view.ts';
import { itemsOf } from '../../../src/store/shard/items.ts';
import {
  ALL_SLOTS,
  contains,
  countOf,
  joined,
  type Ranges,
  rangesText,
  shared,
  without,
} from '../../../src/store/slots/ranges.ts';
import { COMMON_TABLES } from '../../../src/store/shard/shard.ts';
import { keySlot, SLOTS } from '../../../src/store/slots/slot.ts';
import { highestEpoch } from '../../../src/store/slots/slot-map.ts';
import type { Group } from './group.ts';
import { applyTo, DATABASES, type SimNode } from './node.ts';
import type { World } from './world.ts';

/** The state of a key at the time when the source shard released its slot. */
interface Left {
  readonly from: Group;
  readonly time: number;
  readonly image: Image | null;
  /** A flush on the source shard deletes the key, unless the target shard already has it. */
  isFlushed: boolean;
}

/**
 * Without faults, all nodes know all slot owners and leaders after this time. It allows for one lost poll.
 */
const MAP_MS_MAX = 3000;
const RECOVERED_EPOCH_MIN = 1_000_000;
const NO_SLOTS: Ranges = [];
const REMOVALS = new Set(['del', 'expired', 'evicted', 'rename_from', 'move_from', 'lease_ended']);
const NO_HEAD = {
  database: 0,
  key: '',
  version: 0,
  createVersion: 0,
  expiresAt: 0,
  lease: 0,
  idleSeconds: 0,
  frequency: 0,
};

export class Oracle {
  /** All keys that clients use. */
  readonly keys: Set<string> = new Set();
  /** The number of changes to each key of database 0. */
  readonly changes: Map<string, number> = new Map();
  hasLostShard = false;
  readonly #world: World;
  readonly #left: Map<string, Left>[] = Array.from({ length: DATABASES }, () => new Map<string, Left>());
  /** The slots that each shard serves. */
  readonly #slots = new Map<Group, Ranges>();
  /**
   * The slots for which each shard has all keys: those that it owns, and those that it has released in a
   * migration that is still in progress.
   */
  readonly #held = new Map<Group, Ranges>();
  /** The keys, each as the string `<database> <key>`, whose removal no event has reported yet. */
  readonly #alive = new Set<string>();
  /** The databases that were flushed, which removes keys without events. */
  readonly #flushed = new Set<number>();

  constructor(world: World) {
    this.#world = world;
  }

  commit(group: Group, entry: Entry): void {
    const { witness } = group;
    if (witness.listener === null) this.#listen(group);
    applyTo(witness, entry);
    const { state } = witness.shard;
    if (witness.shard.withheld.list.bytes > 0) this.#world.count('event withheld');
    if (state?.sweep && state.arrivals[0]?.phase === 'queued') this.#world.count('slots wait for the sweep');
    this.#checkOwnership(group);
    if (this.#world.plan.hasLocks) this.#world.leases.committed(group);
    this.#world.slotLocks.committed(group);
  }

  /**
   * Replaces a lost shard with its restored copy. Only the keys that the other shards own right now must
   * survive.
   */
  replace(lost: Group, restored: Group): void {
    this.hasLostShard = true;
    this.#slots.delete(lost);
    const safe = joined([...this.#slots.values()].flat());
    if (shared(restored.witness.shard.slots, safe).length > 0)
      this.#world.count('old copy has slots that have left');
    const unsafe = without(ALL_SLOTS, safe);
    for (const left of this.#left)
      for (const key of left.keys()) if (contains(unsafe, keySlot(key))) left.delete(key);
    this.#world.clients.wiped(unsafe, null);
    this.#world.slotLocks.restored(restored);
    this.#checkOwnership(restored);
  }

  /** Returns the reason why the shards have not settled yet, or null if they have. */
  pendingWork(): string | null {
    const { groups } = this.#world;
    for (const { name, witness, nodes, isDiskFull } of groups) {
      if (isDiskFull) return `the disks of ${name} are full`;
      const { state } = witness.shard;
      // A shard that was removed while it was unreachable never learns that its last migration has ended.
      const departs = state?.departure && this.isListed(name);
      if (state?.arrivals.length || departs || state?.sweep) {
        return `${name} has not finished its migrations: ${JSON.stringify({ ...state, history: undefined })}`;
      }
      for (const node of nodes) {
        if (!node.isAlive || !node.caughtUp || node.store.appliedIndex < witness.appliedIndex)
          return `${node.url} is behind`;
        if (state === null || state.isRetired || !node.shards.isSharded || !this.isListed(name)) continue;
        const missing = this.#missingKnowledgeOf(node);
        if (missing === null) continue;
        this.#world.check(this.#world.faultFreeMs < MAP_MS_MAX, () => `MP: without faults, ${missing}`);
        return missing;
      }
      const common = groups[0]?.witness.shard.state?.commonVersion;
      if (this.isListed(name) && state?.commonVersion !== common) return `${name} has outdated common tables`;
    }
    return null;
  }

  #missingKnowledgeOf(node: SimNode): string | null {
    const { remoteShards } = node.shards;
    for (const [owner, slots] of this.#slots) {
      const slot = slots.flat().find((each) => remoteShards.ownerOf(each) !== owner.name);
      if (slot !== undefined) return `${node.url} does not know that ${owner.name} owns the slot ${slot}`;
      const leader = owner === node.group ? node.leaderAddress()?.id : remoteShards.leaderOf(owner.name)?.url;
      if (
        (slots.length > 0 || owner === node.group || owner.name === 'main') &&
        (leader ?? '') !== owner.leader?.url
      )
        return `${node.url} does not know the leader of ${owner.name}`;
    }
    return null;
  }

  isListed(name: string): boolean {
    return this.#world.groups[0]?.witness.shard.state?.shards.some((each) => each.name === name) === true;
  }

  ownerOf(key: string): Group | undefined {
    return this.#world.groups.find((group) => contains(this.#slots.get(group) ?? [], keySlot(key)));
  }

  /** Final checks, once the shards have settled. */
  finish(): void {
    const world = this.#world;
    const owned = countOf([...this.#slots.values()].flat());
    world.check(owned === SLOTS, () => `OO: only ${owned} slots have an owner`);
    for (const name of this.hasLostShard ? [] : this.#alive) {
      const [database, key] = [Number.parseInt(name), name.slice(name.indexOf(' ') + 1)];
      const isThere = this.ownerOf(key)?.witness.stored(key, database) !== undefined;
      world.check(isThere || this.#flushed.has(database), () => `EX: ${name} is gone without an event`);
    }
    const common = ({ meta }: Group['witness']): string =>
      COMMON_TABLES.flatMap((table) => [...meta.entries(table)].map(String).sort()).join();
    for (const { name, witness, nodes } of world.groups) {
      const isAlike = !this.isListed(name) || common(witness) === common(world.groups[0]!.witness);
      world.check(isAlike, () => `CO: ${name} has different users or settings from main`);
      for (const keyspace of witness.shard.state?.departure ? [] : witness.databases.all)
        for (const key of this.keys)
          if (keyspace.peek(key) !== undefined)
            world.check(witness.shard.owns(keySlot(key)), () => `HD: ${name} has not swept ${key}`);
      const digest = witness.digest();
      for (const { url, store } of nodes)
        world.check(
          store.digest() === digest,
          () => `RE: ${url} differs from a replica that was never restored`,
        );
    }
  }

  #listen(group: Group): void {
    const world = this.#world;
    const { witness, name } = group;
    const sees = (key: string): void =>
      world.check(
        witness.shard.owns(keySlot(key)),
        () => `HD: listeners of ${name} are notified about ${key}`,
      );
    witness.listener = {
      changed: (key, entry, database) => {
        sees(key);
        if (key.includes('log') && typeof entry?.value === 'string')
          world.order.committed(key, database, entry.value);
        world.slotLocks.changed(key);
        // A removal is checked when the keyspace event that follows it arrives.
        if (entry !== null) this.#alive.add(`${database} ${key}`);
        if (database === 0) this.changes.set(key, (this.changes.get(key) ?? 0) + 1);
      },
      event: (_type, event, key, database) => {
        sees(key);
        if (REMOVALS.has(event) && witness.stored(key, database) === undefined) {
          const wasAlive = this.#alive.delete(`${database} ${key}`);
          if (event === 'expired' && !wasAlive && !this.#flushed.has(database) && !this.hasLostShard)
            world.fail(`EX: ${key} of database ${database} expires twice`);
        }
        if (event === 'lease_ended') world.leases.keyDeleted(group, key);
        const left = this.#left[database]!.get(key);
        if (event === 'evicted' && left !== undefined) left.isFlushed = true;
        if (witness.shard.isMoving && (event === 'evicted' || event === 'expired'))
          world.count(`${event} in a move`);
      },
      cleared: (database) => {
        const { state } = witness.shard;
        this.#flushed.add(database);
        const flush = database === 1 ? 'flush' : 'flushall';
        if (state?.departure) world.count(`${flush} at the old owner`);
        if (witness.shard.receiving !== null) world.count(`${flush} at the new owner`);
        world.clients.wiped(this.#held.get(group) ?? [], database);
        for (const left of this.#left[database]!.values()) left.isFlushed ||= left.from === group;
      },
      // Called in the middle of an entry, so more writes may follow in the same entry.
      shardChanged: () => this.#checkOwnership(group),
      message: (...message) => (world.subscribers.published(group, message), 0),
      leaseEnded: (id) => world.leases.leaseEnded(group, id),
      metaChanged() {},
      denied() {},
      restored() {},
    };
  }

  #checkOwnership(group: Group): void {
    const world = this.#world;
    const { shard } = group.witness;
    // A cluster that has not been added as a shard yet owns all slots on its own, and is ignored.
    if (shard.state === null && group.name !== 'main' && group.admitsClients) return;
    const before = this.#slots.get(group);
    const isRecovered = highestEpoch(shard.state?.map ?? []) >= RECOVERED_EPOCH_MIN;
    const served =
      mayBeStale(shard, group.clusterId) || !(group.admitsClients || isRecovered) ? NO_SLOTS : shard.slots;
    group.admitsClients ||= isRecovered;
    this.#slots.set(group, served);
    const held = this.#held.get(group) ?? [];
    const departure = shard.state?.departure;
    this.#held.set(group, departure?.epoch ? joined([...shard.slots, ...departure.move.slots]) : shard.slots);
    if (before === undefined || before === served) return;
    const [gone, come] = [without(before, served), without(served, before)];
    if (gone.length + come.length === 0) return;
    world.note(`${group.name} owns ${rangesText(served)}`);
    world.disturb(0);
    if (gone.length > 0) world.coverage.released(group);
    const isAccepted = before !== NO_SLOTS && shard.state?.arrivals[0]?.phase === 'accepted';
    const empty = isAccepted ? [] : without(come, held);
    for (const [other, slots] of this.#slots) {
      const both = other === group ? [] : shared(slots, come);
      world.check(both.length === 0, () => `OO: ${group.name} and ${other.name} own ${rangesText(both)}`);
    }
    if (come.length > 0 && before !== NO_SLOTS) {
      world.count(isAccepted ? 'accepted' : 'taken back');
      if ((shard.state?.time ?? 0) > group.witness.time) world.count('accepted from a later time');
      if (!world.groups[0]!.nodes.some(({ isAlive }) => isAlive)) world.count('accepted while main is down');
    }
    for (const key of this.keys)
      for (let database = 0; database < DATABASES; database++) {
        if (contains(gone, keySlot(key))) this.#leaves(group, key, database);
        if (contains(come, keySlot(key))) this.#arrives(group, key, database);
        if (contains(empty, keySlot(key)) && group.witness.stored(key, database) !== undefined)
          world.fail(`FR: the slot of ${key} was lost, but does not start empty at ${group.name}`);
      }
  }

  #leaves(from: Group, key: string, database: number): void {
    const entry = from.witness.stored(key, database);
    const image = entry === undefined ? null : imageOf(entry);
    this.#left[database]!.set(key, { from, time: from.witness.time, image, isFlushed: false });
  }

  #arrives({ witness, name }: Group, key: string, database: number): void {
    const world = this.#world;
    const left = this.#left[database]!.get(key);
    if (left === undefined) return;
    const now = Math.max(witness.time, witness.shard.state?.time ?? 0);
    world.check(
      now >= left.time,
      () => `MV: time goes backwards by ${left.time - now} ms for ${key} at ${name}`,
    );
    const entry = witness.stored(key, database);
    if (left.isFlushed && entry === undefined) return;
    // Either shard may have removed expired parts of the value, or the whole key.
    const then = Math.max(now, left.from.witness.time);
    if ((left.image?.expiring?.first ?? Infinity) <= then) return;
    const [was, is] = [left.image, entry ?? null].map((image) =>
      image === null || isExpired(image, now)
        ? 'nothing'
        : `version ${image.version} until ${image.expiresAt}: ${[...itemsOf(NO_HEAD, image.value)].join('')}`,
    ) as [string, string];
    const short = (text: string): string => `${JSON.stringify(text.slice(0, 80))} (${text.length})`;
    world.check(
      was === is,
      () =>
        `MV: ${key} of database ${database} left as ${short(was)}, but arrived as ${short(is)} at ${name}`,
    );
  }
}
