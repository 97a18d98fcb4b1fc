/** Immutable sequences. A modified copy of a long sequence shares most of its tree with the original. */
import { Tree } from '../base/tree.ts';

/** Longer sequences are stored as trees. */
export const SHORT_MAX = 64;

export type Sequence<E> = readonly E[] | Tree<E>;

export function sequenceOf<E>(elements: readonly E[]): Sequence<E> {
  // Copy the array to drop its spare capacity.
  if (elements.length <= SHORT_MAX) return elements.slice();
  const tree = new Tree<E>();
  for (const element of elements) tree.push(element);
  return tree;
}

export function lengthOf<E>(sequence: Sequence<E>): number {
  return sequence instanceof Tree ? sequence.size : sequence.length;
}

/** Returns a copy in which `added` replaces `count` elements at `from`. */
export function spliced<E>(
  sequence: Sequence<E>,
  from: number,
  count: number,
  added: readonly E[],
): Sequence<E> {
  if (!(sequence instanceof Tree)) {
    if (count === 1 && added.length === 1) return sequence.with(from, added[0] as E);
    return sequenceOf(sequence.slice(0, from).concat(added, sequence.slice(from + count)));
  }
  const tree = sequence.fork();
  if (count > added.length) tree.deleteRange(from + added.length, from + count);
  for (const [at, element] of added.entries()) {
    if (at < count) tree.replaceAt(from + at, element);
    else tree.insertAt(from + at, element);
  }
  return tree.size <= SHORT_MAX ? tree.slice() : tree;
}
