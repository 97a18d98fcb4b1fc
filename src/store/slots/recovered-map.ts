/** Decides which shard owns each slot when a cluster is reassembled from restored or surviving shards. */
import { ALL_SLOTS, joined, type Ranges, shared, without } from './ranges.ts';
import { type Claim, merged, type SlotMap, slotsOf } from './slot-map.ts';
import type { ShardState } from './state.ts';

/**
 * A recovery adds this to the epochs, so that they exceed any epoch that a missing shard can have reached.
 */
export const RECOVERY_EPOCHS = 1_000_000;

export interface RecoveredMap {
  readonly map: SlotMap;
  /** Slots whose keys no shard has. They start out empty. */
  readonly lost: Ranges;
  /** Slots that had migrated to a newer owner, so the recovered keys are older than that owner's were. */
  readonly outdated: Ranges;
}

type Ownership = Pick<ShardState, 'name' | 'map' | 'departure'>;

/** `shards`: the first one gets the lost slots whose last owner is missing. */
export function recoveredMap(shards: readonly Ownership[]): RecoveredMap {
  const held = merged(shards.flatMap(claimsOf));
  const newest = merged(shards.flatMap(({ map }) => map));
  const lost = without(ALL_SLOTS, joined(held.flatMap(({ slots }) => slots)));
  const outdated = held.flatMap((claim) =>
    newest.flatMap(({ epoch, slots }) => (epoch > claim.epoch ? shared(slots, claim.slots) : [])),
  );
  const names = shards.map(({ name }) => name);
  const epoch = (newest[0]?.epoch ?? 0) + RECOVERY_EPOCHS;
  const emptyAgain = [
    ...newest.filter(({ owner }) => names.includes(owner)),
    { owner: names[0] ?? '', epoch: -1, slots: ALL_SLOTS },
  ];
  const claims = [
    ...held,
    ...merged(emptyAgain).map((claim) => ({ ...claim, slots: shared(claim.slots, lost) })),
  ];
  return {
    map: merged(names.map((owner) => ({ owner, epoch, slots: slotsOf(claims, owner) }))),
    lost,
    outdated: joined(outdated),
  };
}

/**
 * Returns ownership claims for the slots whose keys a shard holds. Slots that it has given up in an
 * unfinished cutover get a slightly lower epoch, so that the target's claim wins if the target has them.
 */
function claimsOf({ name, map, departure }: Ownership): Claim[] {
  const owned = map.filter(({ owner }) => owner === name);
  if (departure === null || departure.epoch === 0) return owned;
  return [...owned, { owner: name, epoch: departure.epoch - 0.5, slots: departure.move.slots }];
}
