/** Intersections, unions and differences of sets. */
import type { Named } from './member-table.ts';
import { INTSET_MEMBERS_MAX, MemberSet } from './set.ts';

/**
 * A difference adds its members in batches of this size. The order of its charges is part of the log format.
 */
const BATCH_SIZE = 160;

/**
 * Calls `visit` for each member that is in all `sets`, until it returns false. `sets` must not be empty.
 * O(smallest set × number of sets).
 */
export function intersect(sets: readonly MemberSet[], visit: (member: Named) => boolean | void): void {
  const [smallest, ...others] = sets.toSorted((a, b) => a.size - b.size);
  smallest?.visitCommon(others, visit);
}

/** The members of any of the sets. */
export function unionOf(sets: readonly MemberSet[]): MemberSet {
  const [largest, ...others] = sets.toSorted((a, b) => b.size - a.size);
  const union = largest === undefined ? new MemberSet() : copyOf(largest);
  for (const other of others) other.visit((name) => void union.add(name));
  return union;
}

/**
 * The members of the first set that are in no other set. Like Redis, either looks up each member in the
 * others, or deletes the members of the others from a copy, whichever seems to be less work. The choice must
 * be the same, because the encoding of the result depends on it.
 */
export function differenceOf(first: MemberSet, others: readonly MemberSet[]): MemberSet {
  const lookUps = Math.floor((first.size * (others.length + 1)) / 2);
  const removals = others.reduce((sum, { size }) => sum + size, first.size);
  if (lookUps > removals) {
    const difference = copyOf(first);
    for (const other of others) other.visit((name) => void difference.delete(name));
    return difference;
  }
  const difference = new MemberSet();
  const largestFirst = others.toSorted((a, b) => b.size - a.size);
  const batch: string[] = [];
  const addBatch = (): void => {
    for (const name of batch.splice(0)) difference.add(name);
  };
  first.visit((name) => {
    for (const other of largestFirst) if (other.has(name)) return;
    if (batch.push(name) === BATCH_SIZE) addBatch();
  });
  addBatch();
  return difference;
}

/** A copy of the set, stored as if its members had been added one by one. */
function copyOf(set: MemberSet): MemberSet {
  if (set.size > INTSET_MEMBERS_MAX) return set.fork();
  const copy = new MemberSet();
  set.visit((name) => void copy.add(name));
  return copy;
}
