/** Random choices among the elements of a collection, for HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER. */
import type { ReplyWriter } from '../reply.ts';
import { LargeMap } from '../base/large-map.ts';
import { MAP_ENTRY_BYTES, meter, SLOT_BYTES } from '../base/meter.ts';
import { searchSteps, VISIT_STEPS } from '../base/steps.ts';

/** Elements in some order, with fast access by position. */
export interface Choices<E> {
  readonly size: number;
  at(index: number): E | undefined;
  visit(visit: (element: E) => boolean | void): void;
}

/**
 * The most elements that a negative count may ask for. Redis would send any number until its memory is full.
 */
export const REPEATS_MAX: number = 2 ** 24;

/** From this fraction of the elements on, scanning all of them is faster than individual lookups. */
const WALK_SHARE = 1 / 3;

export function choicesOf<E>(elements: readonly E[]): Choices<E> {
  return {
    size: elements.length,
    at: (index) => elements[index],
    visit: (visit) => void elements.every((element) => visit(element) !== false),
  };
}

/** Returns a random element, each with the same probability. Undefined if there is none. */
export function chooseOne<E>(choices: Choices<E>, random: () => number): E | undefined {
  return choices.at(Math.floor(random() * choices.size));
}

/** Returns `count` different elements, or all if there are fewer. Their order has no meaning. */
function chooseDistinct<E>(choices: Choices<E>, count: number, random: () => number): E[] {
  const { size } = choices;
  meter.charge((count < size * WALK_SHARE ? MAP_ENTRY_BYTES : SLOT_BYTES) * Math.min(count, size));
  meter.requireLength(Math.min(count, size));
  const chosen: E[] = [];
  if (count < size * WALK_SHARE) {
    const places = new LargeMap<number, true>();
    while (places.size < count) {
      meter.work(2 * searchSteps(size));
      places.set(Math.floor(random() * size), true);
    }
    places.forEach((_true, place) => {
      const element = choices.at(place);
      if (element !== undefined) chosen.push(element);
    });
    return chosen;
  }
  // Selects from the remaining elements so that every selection has the same probability.
  let left = size;
  choices.visit((element) => {
    meter.work(VISIT_STEPS);
    if (random() * left < count - chosen.length) chosen.push(element);
    left--;
    return chosen.length < count;
  });
  return chosen;
}

/**
 * Writes the elements that a command with a count asks for. A negative count allows repetitions, a positive
 * one doesn't. `pairs`: writes each element as two replies.
 */
export function writeChosen<E>(
  choices: Choices<E> | undefined,
  count: number,
  context: { random(): number },
  reply: ReplyWriter,
  pairs: boolean,
  write: (element: E) => void,
): void {
  const open = (length: number): void => (pairs ? reply.pairs(length) : reply.array(length));
  if (choices === undefined || choices.size === 0) {
    open(0);
    return;
  }
  const random = (): number => context.random();
  if (count >= 0) {
    const chosen = chooseDistinct(choices, count, random);
    open(chosen.length);
    for (const element of chosen) write(element);
    return;
  }
  open(-count);
  // Clients may request millions of elements. Each command has its own random sequence, so stopping early for
  // a discarded reply affects no other command.
  for (let left = -count; left > 0 && reply.unread !== true; left--) {
    meter.work(searchSteps(choices.size));
    const element = choices.at(Math.floor(context.random() * choices.size));
    if (element !== undefined) write(element);
  }
}
