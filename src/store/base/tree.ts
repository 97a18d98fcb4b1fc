/**
 * A sequence with fast access everywhere: a B+ tree whose branches count the elements below them. Elements
 * are found, inserted and deleted by position, and by order if the tree has one, each in O(log n). With
 * {@link FANOUT} a million elements are four levels deep.
 *
 * **Forks.** `fork` makes a second tree in O(1) that shares all nodes. Every tree has its own mark, and a
 * node bears the mark of the tree that made it. A tree changes only nodes with its own mark. Other nodes are
 * copied first, from the root down to the place of the change. So a snapshot keeps a value as it was while
 * the value goes on changing.
 *
 * **Keys.** A look at an element is likely to miss the cache. If the order begins with a number, the key,
 * branches hold those numbers themselves, and a search in a leaf begins where evenly spread keys would put
 * it.
 *
 * The part of an element that decides its order must not change while the tree holds it. Of an element that a
 * fork holds, no part may change: replace the element, or the forks see the change, too.
 */
import { invariant } from './invariant.ts';

/** Elements of a leaf, or children of a branch, at most. */
const FANOUT = 64;
/** Two neighbours with no more than this together are merged. */
const MERGED_MAX = 48;
/** Neighbours of a guessed place that a search tries before it halves the rest. */
const GUESSES_MAX = 8;

/**
 * The way to the place that was sought last, in any tree: the child on each level, then the position in the
 * leaf. A change follows it at once, instead of searching again. So a comparison must not use a tree.
 */
const way = { steps: new Uint8Array(32), leafDepth: 0 };

interface Leaf<E> {
  readonly mark: object;
  readonly leaf: true;
  readonly items: E[];
}

interface Branch<E> {
  readonly mark: object;
  readonly leaf: false;
  readonly children: Node<E>[];
  /** Elements below each child. */
  readonly counts: number[];
  /** The first element below each child, so that a search need not descend to the leaf of each. */
  readonly firsts: E[];
  /** The keys of `firsts`. */
  readonly keys: number[];
}

type Node<E> = Leaf<E> | Branch<E>;

/** Negative: `a` comes before `b`. 0: both have the same place. */
export type Compare<E> = (a: E, b: E) => number;

export class Tree<E> {
  readonly #compare: Compare<E>;
  readonly #keyOf: (element: E) => number;
  #mark: object = {};
  #root: Node<E>;
  #size = 0;

  /**
   * `compare`: the order of the elements. Without an order only positions can be used. `keyOf`: a number,
   * never NaN, that does not fall along the order.
   */
  constructor(compare: Compare<E> = noOrder, keyOf: (element: E) => number = noKey) {
    this.#compare = compare;
    this.#keyOf = keyOf;
    this.#root = { mark: this.#mark, leaf: true, items: [] };
  }

  get size(): number {
    return this.#size;
  }

  /** Returns another tree with the same elements. Later changes of one tree don't affect the other. */
  fork(): Tree<E> {
    const fork = new Tree<E>(this.#compare, this.#keyOf);
    fork.#root = this.#root;
    fork.#size = this.#size;
    // From now on the nodes bear the mark of neither tree.
    this.#mark = {};
    return fork;
  }

  // --- By position -----------------------------------------------------------------------------------------

  /** The element at `index`, from 0; undefined outside. */
  at(index: number): E | undefined {
    if (index < 0 || index >= this.#size) return undefined;
    return this.#seekAt(index).items[stepAt(way.leafDepth)];
  }

  /** Inserts an element at `index`, from 0 to `size`. Elements from there on move up by one. */
  insertAt(index: number, element: E): void {
    this.#check('insertion', index, this.#size);
    this.#seekAt(Math.max(0, index - 1));
    if (index > 0) way.steps[way.leafDepth] = stepAt(way.leafDepth) + 1;
    this.#insertThere(element);
  }

  push(element: E): void {
    const root = this.#root;
    if (root.leaf && root.mark === this.#mark && this.#size < FANOUT) this.#size = root.items.push(element);
    else this.insertAt(this.#size, element);
  }

  /** Replaces the element at `index`. */
  replaceAt(index: number, element: E): void {
    this.#check('replacement', index, this.#size - 1);
    this.#seekAt(index);
    this.#replaceThere(element);
  }

  /** Deletes the element at `index` and returns it. */
  deleteAt(index: number): E {
    this.#check('deletion', index, this.#size - 1);
    const deleted = this.at(index) as E;
    this.#deleteThere();
    return deleted;
  }

  /** Deletes the elements from `from` to before `to`, in O(log n) for any number of elements. */
  deleteRange(from: number, to: number): void {
    this.#check('the end of a deletion', to, this.#size);
    this.#check('deletion', from, to);
    if (from === to) return;
    this.#root = this.#own(this.#root);
    this.#deleteRange(this.#root, from, to);
    while (!this.#root.leaf && this.#root.children.length === 1) this.#root = childOf(this.#root, 0);
    this.#size -= to - from;
    if (this.#size === 0) this.clear();
  }

  clear(): void {
    this.#root = { mark: this.#mark, leaf: true, items: [] };
    this.#size = 0;
  }

  /**
   * Calls `visit` for the elements from `from` to before `to` until it returns false. The tree must not
   * change meanwhile.
   */
  visit(from: number, to: number, visit: (element: E) => boolean | void): void {
    const start = Math.max(0, from);
    if (start < Math.min(to, this.#size)) walk(this.#root, start, Math.min(to, this.#size), visit);
  }

  /** As `visit`, the last element first. */
  visitBackwards(from: number, to: number, visit: (element: E) => boolean | void): void {
    const start = Math.max(0, from);
    if (start < Math.min(to, this.#size)) walkBackwards(this.#root, start, Math.min(to, this.#size), visit);
  }

  /** The elements from `from` to before `to`. */
  slice(from = 0, to: number = this.#size): E[] {
    const elements: E[] = [];
    this.visit(from, to, (element) => void elements.push(element));
    return elements;
  }

  // --- By order --------------------------------------------------------------------------------------------

  /** Number of elements before the first one that is `reached`. All later ones must be `reached`, too. */
  countBefore(reached: (element: E) => boolean): number {
    let node = this.#root;
    let before = 0;
    while (!node.leaf) {
      // Finds the child before the first one that begins with `reached`.
      let [low, high] = [1, node.children.length];
      while (low < high) {
        const middle = (low + high) >>> 1;
        if (reached(node.firsts[middle] as E)) high = middle;
        else low = middle + 1;
      }
      for (let at = 0; at < low - 1; at++) before += node.counts[at] ?? 0;
      node = childOf(node, low - 1);
    }
    const { items } = node;
    let [low, high] = [0, items.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (reached(items[middle] as E)) high = middle;
      else low = middle + 1;
    }
    return before + low;
  }

  /** The position that `probe` has or would have. */
  rank(probe: E): number {
    this.#seek(probe);
    let before = stepAt(way.leafDepth);
    for (let node = this.#root, depth = 0; !node.leaf; depth++) {
      const child = stepAt(depth);
      for (let at = 0; at < child; at++) before += node.counts[at] ?? 0;
      node = childOf(node, child);
    }
    return before;
  }

  /** The element that has the same place as `probe`. */
  get(probe: E): E | undefined {
    return this.#seek(probe);
  }

  /** Inserts the element in order. Replaces and returns an element that has the same place. */
  put(element: E): E | undefined {
    const there = this.#seek(element);
    if (there === undefined) this.#insertThere(element);
    else this.#replaceThere(element);
    return there;
  }

  /** Deletes and returns the element that has the same place as `probe`. */
  delete(probe: E): E | undefined {
    const there = this.#seek(probe);
    if (there !== undefined) this.#deleteThere();
    return there;
  }

  // --- Ways ------------------------------------------------------------------------------------------------

  /** Builds the message only on failure: printing its numbers costs as much as an insertion. */
  #check(what: string, index: number, max: number): void {
    if (!(index >= 0 && index <= max)) invariant(false, `${what} at ${index} of ${this.#size}`);
  }

  /** Sets the {@link way} to a position, and returns its leaf. Counts from the nearer end. */
  #seekAt(index: number): Leaf<E> {
    let node = this.#root;
    let size = this.#size;
    let at = index;
    let depth = 0;
    while (!node.leaf) {
      const { counts } = node;
      let child = 0;
      if (2 * at < size) while (at >= (counts[child] ?? 0)) at -= counts[child++] ?? 0;
      else for (child = counts.length, at -= size; at < 0; ) at += counts[--child] ?? 0;
      way.steps[depth++] = child;
      size = counts[child] ?? 0;
      node = childOf(node, child);
    }
    way.steps[depth] = at;
    way.leafDepth = depth;
    return node;
  }

  /** Sets the {@link way} to the place of `probe`, and returns the element that has that place. */
  #seek(probe: E): E | undefined {
    const compare = this.#compare;
    const key = this.#keyOf(probe);
    let node = this.#root;
    let depth = 0;
    let lowest = NaN;
    let highest = NaN;
    while (!node.leaf) {
      const { keys } = node;
      let low = 1;
      for (let high = keys.length; low < high; ) {
        const middle = (low + high) >>> 1;
        const other = keys[middle] as number;
        if (other > key || (other === key && compare(node.firsts[middle] as E, probe) > 0)) high = middle;
        else low = middle + 1;
      }
      lowest = keys[low - 1] as number;
      if (low < keys.length) highest = keys[low] as number;
      way.steps[depth++] = low - 1;
      node = childOf(node, low - 1);
    }
    way.leafDepth = depth;
    const { items } = node;
    const share = (key - lowest) / (highest - lowest);
    let guesses = share >= 0 && share < 1 ? GUESSES_MAX : 0;
    let guess = guesses > 0 ? (share * items.length) | 0 : 0;
    let low = 0;
    for (let high = items.length; low < high; ) {
      const at = guesses-- > 0 ? guess : (low + high) >>> 1;
      const order = compare(items[at] as E, probe);
      if (order === 0) {
        way.steps[depth] = at;
        return items[at];
      }
      if (order > 0) high = at;
      else low = at + 1;
      guess = order > 0 ? at - 1 : at + 1;
    }
    way.steps[depth] = low;
    return undefined;
  }

  #insertThere(element: E): void {
    this.#root = this.#own(this.#root);
    const split = this.#insert(this.#root, 0, element);
    if (split !== null) this.#grow(split);
    this.#size++;
  }

  #replaceThere(element: E): void {
    let node = (this.#root = this.#own(this.#root));
    for (let depth = 0; !node.leaf; depth++) {
      if (isFirstBelow(depth)) this.#setFirst(node, stepAt(depth), element);
      node = this.#ownChild(node, stepAt(depth));
    }
    node.items[stepAt(way.leafDepth)] = element;
  }

  #deleteThere(): void {
    this.#root = this.#own(this.#root);
    this.#delete(this.#root, 0);
    while (!this.#root.leaf && this.#root.children.length === 1) this.#root = childOf(this.#root, 0);
    this.#size--;
  }

  // --- Nodes -----------------------------------------------------------------------------------------------

  #setFirst(branch: Branch<E>, child: number, element: E): void {
    branch.firsts[child] = element;
    branch.keys[child] = this.#keyOf(element);
  }

  /** Returns the node if this tree may change it, otherwise a copy. */
  #own(node: Node<E>): Node<E> {
    if (node.mark === this.#mark) return node;
    const mark = this.#mark;
    if (node.leaf) return { mark, leaf: true, items: node.items.slice() };
    const { children, counts, firsts, keys } = node;
    return {
      mark,
      leaf: false,
      children: children.slice(),
      counts: counts.slice(),
      firsts: firsts.slice(),
      keys: keys.slice(),
    };
  }

  #ownChild(branch: Branch<E>, at: number): Node<E> {
    const child = childOf(branch, at);
    return child.mark === this.#mark ? child : (branch.children[at] = this.#own(child));
  }

  /** Makes a new root over the old one and the node that was split off it. */
  #grow(split: Node<E>): void {
    const children = [this.#root, split];
    this.#root = {
      mark: this.#mark,
      leaf: false,
      children,
      counts: children.map(count),
      firsts: children.map(firstOf),
      keys: children.map(firstOf).map(this.#keyOf),
    };
  }

  /** Inserts the element below a node of this tree. Returns the node split off to its right, if any. */
  #insert(node: Node<E>, depth: number, element: E): Node<E> | null {
    if (node.leaf) {
      const index = stepAt(depth);
      if (node.items.length < FANOUT) {
        if (index === node.items.length) node.items.push(element);
        else node.items.splice(index, 0, element);
        return null;
      }
      // At both ends full leaves stay full. Otherwise sequences that grow there would be half empty.
      const middle = index === FANOUT ? FANOUT : index === 0 ? 0 : FANOUT / 2;
      const items = node.items.splice(middle);
      if (index <= middle && middle !== FANOUT) node.items.splice(index, 0, element);
      else items.splice(index - middle, 0, element);
      return { mark: this.#mark, leaf: true, items };
    }
    const child = stepAt(depth);
    const below = this.#ownChild(node, child);
    const split = this.#insert(below, depth + 1, element);
    if (isFirstBelow(depth)) this.#setFirst(node, child, element);
    if (split === null) {
      node.counts[child] = (node.counts[child] ?? 0) + 1;
      return null;
    }
    node.counts[child] = count(below);
    node.children.splice(child + 1, 0, split);
    node.counts.splice(child + 1, 0, count(split));
    node.firsts.splice(child + 1, 0, firstOf(split));
    node.keys.splice(child + 1, 0, this.#keyOf(firstOf(split)));
    if (node.children.length <= FANOUT) return null;
    const middle = child + 1 === FANOUT ? FANOUT - 1 : FANOUT / 2;
    const children = node.children.splice(middle);
    return {
      mark: this.#mark,
      leaf: false,
      children,
      counts: node.counts.splice(middle),
      firsts: node.firsts.splice(middle),
      keys: node.keys.splice(middle),
    };
  }

  /** Deletes the element below a node of this tree. */
  #delete(node: Node<E>, depth: number): void {
    const at = stepAt(depth);
    if (node.leaf) {
      if (at === node.items.length - 1) node.items.pop();
      else if (at === 0) node.items.shift();
      else node.items.splice(at, 1);
      return;
    }
    if (node.counts[at] === 1) {
      dropChildren(node, at, 1);
      return;
    }
    const below = this.#ownChild(node, at);
    this.#delete(below, depth + 1);
    node.counts[at] = (node.counts[at] ?? 0) - 1;
    if (isFirstBelow(depth)) this.#setFirst(node, at, firstOf(below));
    if (!this.#merge(node, at)) this.#merge(node, at - 1);
  }

  /** Deletes the elements from `from` to before `to` below a node of this tree. */
  #deleteRange(node: Node<E>, from: number, to: number): void {
    if (node.leaf) {
      node.items.splice(from, to - from);
      return;
    }
    // At most two children keep some elements. Those between them are dropped whole.
    let start = 0;
    let first = -1;
    let gone = 0;
    for (let child = 0; child < node.children.length && start < to; child++) {
      const size = node.counts[child] ?? 0;
      const end = start + size;
      if (end > from) {
        if (first === -1) first = child;
        const [low, high] = [Math.max(0, from - start), Math.min(to, end) - start];
        if (high - low === size) gone++;
        else {
          this.#deleteRange(this.#ownChild(node, child), low, high);
          node.counts[child] = size - (high - low);
          if (low === 0) this.#setFirst(node, child, firstOf(childOf(node, child)));
          if (gone === 0) first = child + 1;
        }
      }
      start = end;
    }
    dropChildren(node, first, gone);
    // The nodes on either side of the gap may be small.
    for (let child = Math.min(first + 1, node.children.length - 1); child >= Math.max(0, first - 2); child--)
      this.#merge(node, child);
  }

  /** Merges the child with the next one if both together are small. */
  #merge(node: Branch<E>, child: number): boolean {
    if (child < 0 || child + 1 >= node.children.length) return false;
    const right = childOf(node, child + 1);
    // The counts spare a look into both leaves.
    const together = right.leaf
      ? (node.counts[child] ?? 0) + (node.counts[child + 1] ?? 0)
      : length(childOf(node, child)) + length(right);
    if (together > MERGED_MAX) return false;
    const merged = this.#ownChild(node, child);
    if (merged.leaf && right.leaf) merged.items.push(...right.items);
    else if (!merged.leaf && !right.leaf) {
      merged.children.push(...right.children);
      merged.counts.push(...right.counts);
      merged.firsts.push(...right.firsts);
      merged.keys.push(...right.keys);
    }
    node.counts[child] = (node.counts[child] ?? 0) + (node.counts[child + 1] ?? 0);
    dropChildren(node, child + 1, 1);
    return true;
  }
}

function noOrder(): never {
  throw new Error('a tree without an order was asked for a place in it');
}

function noKey(): number {
  return 0;
}

function stepAt(depth: number): number {
  return way.steps[depth] ?? 0;
}

/** Whether the way leads to the first element of the child that it takes at `depth`. */
function isFirstBelow(depth: number): boolean {
  for (let below = way.leafDepth; below > depth; below--) if (stepAt(below) !== 0) return false;
  return true;
}

function dropChildren<E>(branch: Branch<E>, from: number, count: number): void {
  branch.children.splice(from, count);
  branch.counts.splice(from, count);
  branch.firsts.splice(from, count);
  branch.keys.splice(from, count);
}

function childOf<E>(branch: Branch<E>, at: number): Node<E> {
  return branch.children[at] as Node<E>;
}

function length<E>(node: Node<E>): number {
  return node.leaf ? node.items.length : node.children.length;
}

function count<E>(node: Node<E>): number {
  return node.leaf ? node.items.length : node.counts.reduce((sum, below) => sum + below, 0);
}

/** The first element below a node that is not empty. */
function firstOf<E>(node: Node<E>): E {
  return (node.leaf ? node.items[0] : node.firsts[0]) as E;
}

/** Returns false if `visit` returned false. */
function walk<E>(node: Node<E>, from: number, to: number, visit: (element: E) => boolean | void): boolean {
  if (node.leaf) {
    for (let at = from; at < to; at++) if (visit(node.items[at] as E) === false) return false;
    return true;
  }
  let start = 0;
  for (let child = 0; child < node.children.length && start < to; child++) {
    const end = start + (node.counts[child] ?? 0);
    if (end > from) {
      const below = childOf(node, child);
      if (!walk(below, Math.max(0, from - start), Math.min(to, end) - start, visit)) return false;
    }
    start = end;
  }
  return true;
}

function walkBackwards<E>(
  node: Node<E>,
  from: number,
  to: number,
  visit: (element: E) => boolean | void,
): boolean {
  if (node.leaf) {
    for (let at = to - 1; at >= from; at--) if (visit(node.items[at] as E) === false) return false;
    return true;
  }
  let end = count(node);
  for (let child = node.children.length - 1; child >= 0 && end > from; child--) {
    const start = end - (node.counts[child] ?? 0);
    if (start < to) {
      const below = childOf(node, child);
      if (!walkBackwards(below, Math.max(0, from - start), Math.min(to, end) - start, visit)) return false;
    }
    end = start;
  }
  return true;
}
