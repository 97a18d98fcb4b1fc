/** The invariants of slot locks, checked against the committed state of all shards. */
import { keySlot } from '../../../src/store/slots/slot.ts';
import { without } from '../../../src/store/slots/ranges.ts';
import type { Prepared } from '../../../src/store/transactions/prepared.ts';
import type { Group } from './group.ts';
import type { World } from './world.ts';

/** Without faults, a prepare is resolved within this time after its timeout. It allows for one lost poll. */
const RESOLVE_MS_MAX = 3000;

export class TransactionOracle {
  readonly #world: World;
  /** By shard: the ids of its prepares and decisions after the last entry. */
  readonly #known = new Map<Group, { prepared: ReadonlySet<string>; decided: ReadonlySet<string> }>();
  /** By shard: the last time at which it unlocked slots. */
  readonly #unlockedAt = new Map<Group, number>();
  /** The prepares in the old copy of a lost shard. A recovery may give their slots to another shard. */
  readonly #restored = new Set<Prepared>();
  /** The keys that the current entry has changed. */
  readonly #changed: string[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  changed(key: string): void {
    this.#changed.push(key);
  }

  restored({ witness }: Group): void {
    for (const prepare of witness.shard.transactions.prepared.values()) this.#restored.add(prepare);
  }

  /** Call after each entry. */
  committed(group: Group): void {
    const world = this.#world;
    const { shard } = group.witness;
    const { prepared, decisions } = shard.transactions;
    const known = this.#known.get(group);
    for (const key of this.#changed.splice(0)) {
      const id = shard.transactions.lockOf(keySlot(key))?.id ?? '';
      world.check(known?.prepared.has(id) !== true, () => `SL: ${key} changes while ${id} locks its slot`);
    }
    for (const [id, prepare] of prepared) {
      const { slots, timeoutMs } = prepare;
      const isOwned = without(slots, shard.slots).length === 0;
      world.check(
        isOwned || this.#restored.has(prepare),
        () => `SL: ${id} locks slots that ${group.name} does not own`,
      );
      if (!isOwned) world.count('restored prepare without its slots');
      if (known?.prepared.has(id) === true) continue;
      world.coverage.prepared(group, slots);
      this.#watch(group, id, timeoutMs + RESOLVE_MS_MAX);
    }
    for (const id of known?.prepared ?? [])
      if (!prepared.has(id)) this.#unlockedAt.set(group, world.time.now);
    for (const [id, decision] of decisions)
      if (known?.decided.has(id) !== true) world.coverage.decided(decision);
    this.#known.set(group, { prepared: new Set(prepared.keys()), decided: new Set(decisions.keys()) });
  }

  /** Whether any slot of the shard has been locked at some point from `time` on. */
  wasLockedSince(group: Group, time: number): boolean {
    return group.witness.shard.transactions.size > 0 || (this.#unlockedAt.get(group) ?? -Infinity) >= time;
  }

  pendingWork(): string | null {
    for (const { name, witness } of this.#world.groups) {
      const { prepared, decisions } = witness.shard.transactions;
      if (prepared.size > 0) return `${name} has the prepares ${[...prepared.keys()].join()}`;
      if (decisions.size > 0) return `${name} has the decisions ${[...decisions.keys()].join()}`;
    }
    return null;
  }

  finish(): void {
    const { transactions, actions } = this.#world.plan;
    this.#world.check(
      this.#unlockedAt.size === 0 || transactions !== null || actions.includes('churnAcross'),
      () => 'SL: slots were locked, although no client has sent a request across shards',
    );
  }

  #watch(group: Group, id: string, msMax: number): void {
    const world = this.#world;
    world.time.after(msMax, () => {
      if (group.isGone || !group.witness.shard.transactions.prepared.has(id)) return;
      if (world.faultFreeMs < msMax || world.network.rpcFaultRate > 0) this.#watch(group, id, msMax);
      else world.fail(`SL: without faults, ${id} locks slots of ${group.name} for ${msMax} ms`);
    });
  }
}
