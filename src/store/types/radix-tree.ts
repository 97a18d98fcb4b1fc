/**
 * Computes how many nodes Redis's radix tree has for given keys. Streams here are not radix trees, but XINFO
 * STREAM shows the number.
 *
 * A node is one of these: a fork (branching node), where at least two keys differ; the characters between two
 * forks, or between the last fork of a key and its end; the end of a key.
 */
import type { Tree } from '../base/tree.ts';

/** `keys` must be in order, distinct and of equal length. O(n). */
export function radixNodes(keys: readonly string[]): number {
  // An empty tree has only its root.
  if (keys.length === 0) return 1;
  // Depths of the forks on the path to the previous key, the deepest one last.
  const forks: number[] = [];
  const length = keys[0]?.length ?? 0;
  // Counts nodes only when a key leaves their branch, so that none is counted twice.
  let nodes = 0;
  for (let at = 1; at <= keys.length; at++) {
    // After the last key, all remaining forks are closed.
    const shared = at < keys.length ? sharedCharacters(keys[at - 1] ?? '', keys[at] ?? '') : -1;
    let below = length;
    // Counts the end of the previous key.
    nodes++;
    while (forks.length > 0 && (forks.at(-1) as number) > shared) {
      const fork = forks.pop() as number;
      nodes += between(fork, below);
      // Count the fork itself, now that no later key passes through it.
      nodes++;
      below = fork;
    }
    if (shared === -1) nodes += between(-1, below);
    else {
      // Count the node below the fork at which this key and the previous one diverge. That fork may be new.
      nodes += between(shared, below);
      if (forks.at(-1) !== shared) forks.push(shared);
    }
  }
  return nodes;
}

/** Keys as for {@link radixNodes}, in the `first` of each element. */
type Keys = Pick<Tree<{ readonly first: string }>, 'size' | 'at' | 'countBefore'>;

/** Returns how many nodes the tree of `keys` gains with another key. O(log n). */
export function radixNodesAdded(keys: Keys, key: string): number {
  if (keys.size === 0) return 1;
  const keyAt = (at: number): string => keys.at(at)?.first ?? '';
  /** The depth of the first fork or key end from `depth` on, on the path to `key`. */
  const forkFrom = (depth: number): number => {
    const prefix = key.slice(0, depth);
    const from = keys.countBefore(({ first }) => first >= prefix);
    const to = keys.countBefore(({ first }) => first > prefix && !first.startsWith(prefix));
    return sharedCharacters(keyAt(from), keyAt(to - 1));
  };
  const next = keys.countBefore(({ first }) => first > key);
  const fork = Math.max(sharedCharacters(key, keyAt(next - 1)), sharedCharacters(key, keyAt(next)));
  const own = 1 + between(fork, key.length);
  const below = forkFrom(fork);
  if (below === fork) return own;
  // The new fork replaces a node, and leaves the characters before and after it as nodes.
  const hasNodeAbove = fork > 0 && forkFrom(fork - 1) !== fork - 1;
  return own + (hasNodeAbove ? 1 : 0) + between(fork, below);
}

/**
 * Number of nodes (0 or 1) between a fork at depth `above` (-1 for the root) and the next fork or key end at
 * depth `below`.
 */
function between(above: number, below: number): number {
  return below > above + 1 ? 1 : 0;
}

function sharedCharacters(one: string, other: string): number {
  let count = 0;
  while (count < one.length && one.charCodeAt(count) === other.charCodeAt(count)) count++;
  return count;
}
