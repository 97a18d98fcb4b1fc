/**
 * Numbers in Lua's libraries, in the results of scripts, and as the text of scores: see `number-cases.ts`.
 */
import type { Group, Source } from '../group.ts';
import { BOUNDARIES, evaluation, printing, randomDouble, returning, USES } from '../number-cases.ts';

/** Returns a Lua expression, often for a number near a power of two. */
const number = (source: Source): string =>
  source.pick([
    () => source.pick(BOUNDARIES),
    () => `${source.pick(['', '-'])}2^${source.pick([31, 32, 33, 53, 63])}+${source.below(41) / 2 - 10}`,
    () => String(randomDouble(source)),
  ])();

const numbers = (source: Source): string[] => source.some(() => number(source), 8);

/** Draws a sequence after a seed such as the time in milliseconds or microseconds. */
function draws(source: Source): string[] {
  const seed = source.chance(0.5)
    ? number(source)
    : `${1_790_000_000 + source.below(1e8)}*1e${source.below(7)}`;
  const calls = source.some(
    () => `math.random(${source.pick(['', '6', '1e9', '-1e9, 1e9', 'n', '0, n'])})`,
    20,
  );
  return evaluation(`math.randomseed(${seed}), ${calls.join()}`, numbers(source));
}

export const group: Group = {
  name: 'numbers',
  commands: [
    ...Array.from({ length: 6 }, () => (source: Source) => evaluation(source.pick(USES), numbers(source))),
    draws,
    (source) => source.pick(returning(numbers(source))),
  ],
  scenes: [(source) => printing(source.some(() => String(randomDouble(source)), 30))],
  sceneChance: 0.2,
  sendUnchanged: () => true,
};
