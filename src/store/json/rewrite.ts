/** Makes a new root in which the matches of a path are changed. */
import { refuse } from '../errors.ts';
import { DEPTH_MAX, DOCUMENT_BYTES_MAX, TOO_DEEP, TOO_LARGE, type Work } from './limits.ts';
import type { Match } from './select.ts';
import { Container, depthOf, EMPTY_OBJECT, isObject, type Json, lookUp, memoryOf } from './value.ts';

/** Steps of copying a container for one changed value. */
const CHANGE_STEPS = 32;

/** Returns the new value; undefined removes the value. `index`: of the match among all. */
export type Change = (value: Json, index: number) => Json | undefined;

/** A value that is matched, or that has matches below it. */
interface Place {
  readonly matches: number[];
  below: Map<number, Place> | null;
}

/**
 * `each`: changes every match, inner ones first. `outermost`: leaves out repeated matches and inner ones.
 * The root must not be removed.
 */
export function rewrite(
  root: Json,
  matches: readonly Match[],
  which: 'each' | 'outermost',
  work: Work,
  change: Change,
): Json {
  const top: Place = { matches: [], below: null };
  const placeOf = ({ parent, position }: Match): Place => {
    if (parent === null) return top;
    const below = (placeOf(parent).below ??= new Map<number, Place>());
    let place = below.get(position);
    work.steps(place === undefined ? CHANGE_STEPS : 1);
    if (place === undefined) below.set(position, (place = { matches: [], below: null }));
    return place;
  };
  for (const [index, match] of matches.entries())
    if (placeOf(match).matches.push(index) > 1) work.steps(CHANGE_STEPS);

  const changed = (old: Json, place: Place): Json | undefined => {
    const [first] = place.matches;
    if (which === 'outermost' && first !== undefined) return change(old, first);
    let value: Json | undefined =
      old instanceof Container && place.below !== null ? changedBelow(old, place.below) : old;
    for (const index of place.matches) if (value !== undefined) value = change(value, index);
    return value;
  };
  const changedBelow = (old: Container, places: ReadonlyMap<number, Place>): Container => {
    let container = old;
    // The last position first, so that a removal moves no other place.
    for (const [position, place] of [...places].toSorted(([a], [b]) => b - a)) {
      const value = changed(old.at(position), place);
      container = value === undefined ? container.without(position) : container.with(position, value);
    }
    return container;
  };
  const result = changed(root, top) ?? null;
  return memoryOf(result) <= DOCUMENT_BYTES_MAX ? result : refuse(TOO_LARGE);
}

/** Call before putting the value, or its content, at the matches. Checks the depth, and counts the copies. */
export function checkRoom(value: Json, matches: readonly Match[], work: Work): void {
  work.bytes(memoryOf(value) * Math.max(0, matches.length - 1));
  const own = depthOf(value);
  for (const match of matches) {
    let depth = own;
    for (let above = match.parent; above !== null; above = above.parent) depth++;
    if (depth > DEPTH_MAX) refuse(TOO_DEEP);
  }
}

/** Applies a merge patch (RFC 7396). */
export function merged(target: Json, patch: Json, work: Work): Json {
  if (!isObject(patch)) return patch;
  let object: Container = isObject(target) ? target : EMPTY_OBJECT;
  patch.forEach((value, at) => {
    work.steps(CHANGE_STEPS);
    const name = patch.nameAt(at);
    const position = lookUp(object, name, work);
    if (position !== -1)
      object =
        value === null
          ? object.without(position)
          : object.with(position, merged(object.at(position), value, work));
    else if (value !== null) object = object.withMember(name, merged(null, value, work));
  });
  return object;
}
