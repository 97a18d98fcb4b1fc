/**
 * The table underlying hashes and sets: elements with distinct names.
 *
 * A small table keeps its elements in insertion order, as Redis does. A large table orders them by a hash of
 * their names, which is the same order on every node, regardless of history. A scan cursor is a position in
 * that order, so it stays valid while elements are added and deleted. A large table stays large until it is
 * emptied (Redis also converts in one direction only).
 *
 * Either is packed while its elements fit into a {@link PackedSequence}. Otherwise a small table is an array,
 * and a large one a {@link Tree}.
 */
import { compareNames } from '../base/compare.ts';
import { hashOf } from './name-hash.ts';
import { invariant } from '../base/invariant.ts';
import { Tree } from '../base/tree.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import { type ElementCodec, type KeyReader, PackedSequence } from './packed-sequence.ts';
import { APPEND_STEPS, sortWithProgress } from '../base/steps.ts';

/** An element. Immutable: to change an element, replace it by another one with the same name. */
export interface Named {
  readonly name: string;
  /** The {@link hashOf} of the name. */
  readonly hash: number;
}

function inOrder(a: Named, b: Named): number {
  if (a.hash !== b.hash) return a.hash - b.hash;
  return compareNames(a, b);
}

function keyOf({ hash }: Named): number {
  return hash;
}

function putPacked<E extends Named>(packed: PackedSequence<E>, element: E, isLarge: boolean): E | undefined {
  const index = packed.indexOf(element.name);
  const there = packed.at(index, element.name);
  if (there !== undefined) packed.replaceAt(index, element);
  else if (isLarge) packed.putBy(element, element.hash, hashAt, inOrder);
  else packed.push(element);
  return there;
}

const hashAt: KeyReader = (buffer, index) => buffer.hashAt(index);

function treeOf<E extends Named>(ordered: readonly E[]): Tree<E> {
  const tree = new Tree<E>(inOrder, keyOf);
  for (const element of ordered) tree.push(element);
  return tree;
}

/** Like {@link scanByHash}, for a packed sequence in any order. Decodes only the elements of this step. */
export function scanPacked<E extends Pick<Named, 'name'>>(
  packed: PackedSequence<E>,
  cursor: number,
  count: number,
  visit: (element: E) => void,
): number {
  const hashes = new Int32Array(packed.size).map((_, index) => packed.hashAt(index));
  const remaining = hashes.filter((hash) => hash >= cursor).sort();
  const last = remaining[count - 1] ?? Infinity;
  const next = remaining.find((hash) => hash > last) ?? Infinity;
  const step: (Named & { readonly element: E })[] = [];
  hashes.forEach((hash, index) => {
    const element = hash >= cursor && hash <= next ? packed.at(index) : undefined;
    if (element !== undefined) step.push({ name: element.name, hash, element });
  });
  return scanByHash(treeOf(step.sort(inOrder)), keyOf, cursor, count, ({ element }) => visit(element));
}

/** One step of a scan of a tree that is ordered by hash: see {@link MemberTable.scan}. */
export function scanByHash<E>(
  tree: Pick<Tree<E>, 'size' | 'countBefore' | 'visit'>,
  hashIn: (element: E) => number,
  cursor: number,
  count: number,
  visit: (element: E) => void,
): number {
  const from = tree.countBefore((element) => hashIn(element) >= cursor);
  let visited = 0;
  let last = 0;
  let next = 0;
  tree.visit(from, tree.size, (element) => {
    const hash = hashIn(element);
    // Elements with equal hashes share a cursor, so they are visited in the same step.
    if (visited >= count && hash !== last) {
      next = hash;
      return false;
    }
    meter.work(APPEND_STEPS);
    visit(element);
    visited++;
    last = hash;
    return true;
  });
  return next;
}

export class MemberTable<E extends Named> {
  /** The elements. Exactly one of `#packed`, `#items` and `#tree` is not null. */
  #packed: PackedSequence<E> | null;
  #items: E[] | null;
  /** Whether `#items` is shared with a copy-on-write fork. If so, the next change copies it first. */
  #shared = false;
  #tree: Tree<E> | null = null;
  #isLarge: boolean;

  constructor(packed: PackedSequence<E> | null = null, isLarge = false) {
    this.#isLarge = isLarge;
    this.#packed = packed;
    this.#items = packed === null ? [] : null;
  }

  get size(): number {
    return this.#tree?.size ?? this.#packed?.size ?? this.#items?.length ?? 0;
  }

  /** Whether elements are in the order of their hashes. */
  get large(): boolean {
    return this.#isLarge;
  }

  /** The elements, if they are packed. */
  get packed(): PackedSequence<E> | null {
    return this.#packed;
  }

  /** The elements must fit. */
  pack(codec: ElementCodec<E>): void {
    this.#packed ??= PackedSequence.of(codec, this.#items ?? this.#large.slice());
    this.#items = this.#tree = null;
  }

  /** Converts packed elements to objects. */
  unpack(): void {
    if (this.#packed === null) return;
    if (this.#isLarge) this.#tree = treeOf(this.#packed.slice());
    else this.#items = this.#packed.slice();
    this.#shared = false;
    this.#packed = null;
  }

  fork(): MemberTable<E> {
    const fork = new MemberTable(this.#packed?.fork(), this.#isLarge);
    fork.#items = this.#items;
    fork.#tree = this.#tree?.fork() ?? null;
    fork.#shared = true;
    this.#shared = true;
    return fork;
  }

  /** Makes the table large. */
  grow(): void {
    if (this.#isLarge) return;
    this.#isLarge = true;
    this.#packed &&= this.#packed.toSorted(inOrder);
    this.#tree = this.#items && treeOf(sortWithProgress(this.#items.slice(), inOrder));
    this.#items = null;
  }

  get(name: string): E | undefined {
    if (this.#packed !== null) return this.#packed.find(name);
    const hash = hashOf(name);
    if (this.#items === null) return this.#large.get({ name, hash } as E);
    const place = this.#indexOf(name, hash);
    // V8 treats the index -1 as a property name, which is slow to look up.
    return place === -1 ? undefined : this.#items[place];
  }

  has(name: string): boolean {
    return this.#packed === null ? this.get(name) !== undefined : this.#packed.indexOf(name) !== -1;
  }

  /** As `has`, for the name of an element. A large table reads the name only if it has the same hash. */
  hasNameOf(element: E): boolean {
    return this.#tree === null ? this.has(element.name) : this.#tree.get(element) !== undefined;
  }

  /** Adds the element. Replaces and returns an element with the same name. */
  put(element: E): E | undefined {
    meter.charge(OBJECT_BYTES + SLOT_BYTES);
    if (this.#packed?.fits(element) === true) return putPacked(this.#packed, element, this.#isLarge);
    this.unpack();
    if (this.#items === null) return this.#large.put(element);
    const items = this.#own(this.#items);
    const place = this.#indexOf(element.name, element.hash);
    if (place === -1) {
      items.push(element);
      return undefined;
    }
    const there = items[place];
    items[place] = element;
    return there;
  }

  delete(name: string): E | undefined {
    if (this.#packed !== null) {
      const index = this.#packed.indexOf(name);
      return index === -1 ? undefined : this.#packed.deleteAt(index);
    }
    const hash = hashOf(name);
    if (this.#items === null) return this.#large.delete({ name, hash } as E);
    const place = this.#indexOf(name, hash);
    return place === -1 ? undefined : this.#own(this.#items).splice(place, 1)[0];
  }

  /** Returns the element at a zero-based index in the table's order. For random choices. */
  at(index: number): E | undefined {
    return this.#items === null ? (this.#packed ?? this.#large).at(index) : this.#items[index];
  }

  /** Deletes and returns the element at `index`. */
  deleteAt(index: number): E {
    if (this.#items === null) return (this.#packed ?? this.#large).deleteAt(index);
    const deleted = this.#own(this.#items).splice(index, 1)[0];
    invariant(deleted !== undefined, `no element at index ${index} in a table of size ${this.size}`);
    return deleted;
  }

  /** Calls `visit` for all elements in order until it returns false. The table must not change meanwhile. */
  visit(visit: (element: E) => boolean | void, from = 0, to: number = this.size): void {
    if (this.#items === null) (this.#packed ?? this.#large).visit(from, to, visit);
    else for (let at = from; at < to; at++) if (visit(this.#items[at] as E) === false) return;
  }

  /**
   * One step of a scan. Calls `visit` for about `count` elements and returns the next cursor. The cursor is 0
   * at the beginning and at the end. A large table visits each element that stays during the whole scan
   * exactly once. A small one is visited whole in one step.
   */
  scan(cursor: number, count: number, visit: (element: E) => void): number {
    if (!this.#isLarge) {
      this.visit((element) => {
        visit(element);
      });
      return 0;
    }
    return scanByHash(this.#packed ?? this.#large, keyOf, cursor, count, visit);
  }

  get #large(): Tree<E> {
    invariant(this.#tree !== null, 'a member table has no representation');
    return this.#tree;
  }

  #own(items: E[]): E[] {
    if (!this.#shared) return items;
    this.#shared = false;
    this.#items = items.slice();
    return this.#items;
  }

  /**
   * Returns the index in a small table, or -1. Compares hashes first, which is so much faster than comparing
   * strings that searching hundreds is cheap.
   */
  #indexOf(name: string, hash: number): number {
    const items = this.#items ?? [];
    for (let at = 0; at < items.length; at++) {
      const item = items[at];
      if (item !== undefined && item.hash === hash && item.name === name) return at;
    }
    return -1;
  }
}
