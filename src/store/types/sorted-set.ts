/**
 * Sorted sets: members with a score each, ordered by score and, if scores are equal, by the bytes of the
 * members.
 *
 * A {@link Tree} holds the order, unless the set is small enough to be packed. It counts elements, so a rank,
 * or the member at a rank, is found in O(log n). To find a member, a small set searches all members, like
 * Redis's listpack. A large set also has a dictionary, ordered by a hash of the member. Like Redis's skip
 * list, a large set stays large until it is deleted.
 *
 * ```
 *   order       a 1 │ c 1 │ b 2 │ d 7      by score, then by bytes
 *   dictionary  d 7 │ a 1 │ b 2 │ c 1      by hash: the same elements, for large sets only
 * ```
 */
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { compareNames } from '../base/compare.ts';
import {
  type Collection,
  COLLECTION_OVERHEAD_BYTES,
  ELEMENT_OVERHEAD_BYTES,
  PACKED_KIND,
  type PackedValue,
} from './collection.ts';
import {
  type ElementCodec,
  packedIfSmall,
  PackedSequence,
  savedByPacking,
  type Sequence,
  withSpaceFor,
} from './packed-sequence.ts';
import { FANOUT, Tree } from '../base/tree.ts';
import { hashOf, MemberTable, type Named } from './member-table.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import { APPEND_STEPS, searchSteps, sortSteps, sortWithProgress } from '../base/steps.ts';

/** Limits of a small set: number of members, and length of each. */
export const SMALL_MEMBERS_MAX = 128;
const SMALL_MEMBER_BYTES_MAX = 64;
/** Approximate memory of a score, and of an entry in the dictionary. */
const SCORE_BYTES = 24;
const DICTIONARY_BYTES = 16;
/** Above this share of deleted members, a new dictionary is cheaper than deleting one by one. */
const REBUILT_PART = 1 / 8;

/** A member and its score, which is never NaN. */
export interface Member {
  readonly name: string;
  readonly score: number;
}

/** A member as the set stores it. */
export interface Scored extends Member, Named {
  /** Only `move` changes it. */
  score: number;
  /** The set's `#generation` (its number of forks) when the element was created. */
  readonly generation: number;
}

/** A range of scores with inclusive or exclusive bounds. */
export interface ScoreRange {
  readonly min: number;
  readonly minExcluded: boolean;
  readonly max: number;
  readonly maxExcluded: boolean;
}

/**
 * A bound of a lexicographic range: an inclusive or exclusive member, or `-` (before all members) or `+`
 * (after all).
 */
export type LexBound = '-' | '+' | { readonly member: string; readonly excluded: boolean };

export interface LexRange {
  readonly min: LexBound;
  readonly max: LexBound;
}

/** Positions from `from` to before `to`. Empty unless `to` is greater than `from`. */
export interface Ranks {
  readonly from: number;
  readonly to: number;
}

const EMPTY_RANKS: Ranks = { from: 0, to: 0 };

/** First byte of an encoded set. */
const SMALL = 0;
const LARGE = 1;

/** The order of a sorted set: by score, then by the bytes of the member. */
export function inOrder(a: Member, b: Member): number {
  if (a.score < b.score) return -1;
  if (a.score > b.score) return 1;
  return compareNames(a, b);
}

/** The steps to sort members by {@link inOrder}. */
export function sortMembersSteps(members: readonly Member[]): number {
  return sortSteps(
    members.length,
    members.reduce((sum, { name }) => sum + name.length, 0),
  );
}

function scoreOf({ score }: Member): number {
  return score;
}

const DOUBLE_BYTES = 8;

/** A packed score that is an integer from 0 to 2^31 - 1 takes only the bytes that it needs. */
function scoreBytes({ score }: Member): number {
  return score >= 0 && score === (score | 0) ? (39 - Math.clz32(score | 1)) >>> 3 : DOUBLE_BYTES;
}

const CODEC: ElementCodec<Scored> = {
  kind: PACKED_KIND.zset,
  overheadBytes: 2 + DOUBLE_BYTES,
  value: {
    lengthOf: scoreBytes,
    write({ score }, bytes, at, length) {
      if (length === DOUBLE_BYTES) bytes.writeDoubleLE(score, at);
      else bytes.writeUIntLE(score, at, length);
    },
  },
  nameOf: ({ name }) => name,
  read(name, bytes, at, length) {
    const score = length === DOUBLE_BYTES ? bytes.readDoubleLE(at) : bytes.readUIntLE(at, length);
    return { name, hash: hashOf(name), score, generation: 0 };
  },
  compare: inOrder,
  keyOf: scoreOf,
};

export class SortedSet implements Collection {
  readonly type = 'zset';
  readonly expiring = null;
  #order: Sequence<Scored>;
  /** Null while the set is small. */
  #dictionary: MemberTable<Scored> | null = null;
  /** Total length of all members. */
  #characters: number;
  /**
   * Incremented by each fork. Elements of the current generation are not shared, and may be changed in place.
   */
  #generation = 0;
  #keepsLayout = false;

  constructor(packed?: PackedValue) {
    this.#order = new PackedSequence(CODEC, packed);
    this.#characters = packed?.characters ?? 0;
  }

  /** Makes a set of these members, in any order. Each must appear only once. */
  static of(members: readonly Member[]): SortedSet {
    meter.charge((OBJECT_BYTES + 3 * SLOT_BYTES) * members.length);
    meter.work(sortMembersSteps(members) + sortSteps(members.length) + 3 * APPEND_STEPS * members.length);
    const set = new SortedSet();
    const large =
      members.length > SMALL_MEMBERS_MAX || members.some(({ name }) => name.length > SMALL_MEMBER_BYTES_MAX);
    const elements = members.map(({ name, score }) => {
      meter.work(2 * name.length);
      return { name, hash: hashOf(name), score: large ? score : withoutSign(score), generation: 0 };
    });
    if (large) set.#unpack();
    for (const element of sortWithProgress(elements, inOrder)) set.#append(element);
    // Done last, because sorting all members is faster than finding the position of each.
    if (large) set.#grow();
    return set;
  }

  get encoding(): 'listpack' | 'skiplist' {
    return this.#dictionary === null ? 'listpack' : 'skiplist';
  }

  get size(): number {
    return this.#order.size;
  }

  get vanishes(): boolean {
    return this.#order.size === 0;
  }

  get bytes(): number {
    const each = ELEMENT_OVERHEAD_BYTES + SCORE_BYTES + (this.#dictionary === null ? 0 : DICTIONARY_BYTES);
    return COLLECTION_OVERHEAD_BYTES + this.#order.size * each + this.#characters;
  }

  get savedBytes(): number {
    return this.#dictionary === null ? savedByPacking(CODEC, this.size, this.#characters, this.bytes) : 0;
  }

  pack(): PackedValue | null {
    if (this.#dictionary !== null) return null;
    if (this.#keepsLayout && this.#order instanceof Tree && !this.#order.isFlat) return null;
    this.#order = packedIfSmall(this.#order, CODEC, this.#characters);
    return this.#order instanceof PackedSequence ? this.#order.toValue(this.#characters) : null;
  }

  /**
   * Once the set is large, the layout of its tree decides the result of `ranksByLex` with `byShape`. Packing
   * would lose the layout, unless there is only one leaf.
   */
  keepLayout(keeps: boolean): void {
    this.#keepsLayout = keeps;
    if (keeps && this.size > FANOUT) this.#unpack();
  }

  fork(): SortedSet {
    const fork = new SortedSet();
    fork.#order = this.#order.fork();
    fork.#dictionary = this.#dictionary?.fork() ?? null;
    fork.#characters = this.#characters;
    fork.#keepsLayout = this.#keepsLayout;
    fork.#generation = ++this.#generation;
    return fork;
  }

  /** The member with this name. Undefined if there is none. */
  get(name: string): Scored | undefined {
    meter.work(searchSteps(this.size, name));
    if (this.#dictionary !== null) return this.#dictionary.get(name);
    if (this.#order instanceof PackedSequence) return this.#order.at(this.#order.indexOf(name));
    let found: Scored | undefined;
    // Comparing numbers is much faster than comparing strings.
    const hash = hashOf(name);
    this.#order.visit(0, this.#order.size, (element) => {
      if (element.hash !== hash || element.name !== name) return true;
      found = element;
      return false;
    });
    return found;
  }

  /** The member at a rank. The lowest score has rank 0. Undefined if it is out of range. */
  at(rank: number): Scored | undefined {
    return this.#order.at(rank);
  }

  rankOf(element: Scored): number {
    return this.#order.rank(element);
  }

  /** Adds a member. The set must not have it yet. */
  add(name: string, score: number): void {
    meter.work(3 * searchSteps(this.size, name));
    if (this.#dictionary === null && (this.size >= SMALL_MEMBERS_MAX || name.length > SMALL_MEMBER_BYTES_MAX))
      this.#grow();
    const element = this.#element(name, hashOf(name), score);
    this.#put(element);
    this.#characters += name.length;
  }

  /** Changes the score of a member, which must come from this set. */
  move(member: Scored, score: number): void {
    meter.work(3 * searchSteps(this.size, member.name));
    this.#order.delete(member);
    if (this.#dictionary !== null && member.generation === this.#generation) {
      // Whether an element is shared depends on this node's snapshots, so both paths must charge the same.
      meter.charge(2 * (OBJECT_BYTES + SLOT_BYTES));
      member.score = score;
      this.#order.put(member);
      return;
    }
    this.#put(this.#element(member.name, member.hash, score));
  }

  /** Deletes the member. Returns false if there was none. */
  delete(name: string): boolean {
    const element = this.get(name);
    if (element === undefined) return false;
    meter.work(2 * searchSteps(this.size, name));
    this.#order.delete(element);
    this.#dictionary?.delete(name);
    this.#characters -= name.length;
    return true;
  }

  /** Deletes the members at these ranks. */
  deleteRange({ from, to }: Ranks): void {
    const [first, last] = [this.at(from), this.at(to - 1)];
    if (first === undefined || last === undefined || from >= to) return;
    const dictionary = this.#dictionary;
    const rebuilt = dictionary !== null && to - from > this.size * REBUILT_PART;
    meter.work(rebuilt ? APPEND_STEPS * this.size : 2 * (to - from) * searchSteps(this.size));
    this.#order.visit(from, to, ({ name }) => {
      this.#characters -= name.length;
      if (dictionary !== null && !rebuilt) dictionary.delete(name);
    });
    if (rebuilt)
      dictionary.deleteWhere((element) => inOrder(first, element) <= 0 && inOrder(element, last) <= 0);
    this.#order.deleteRange(from, to);
  }

  /** Calls `visit` for the members at these ranks, lowest first, until it returns false. */
  visit({ from, to }: Ranks, visit: (element: Scored) => boolean | void): void {
    this.#order.visit(from, to, visit);
  }

  /** As `visit`, highest first. */
  visitBackwards({ from, to }: Ranks, visit: (element: Scored) => boolean | void): void {
    this.#order.visitBackwards(from, to, visit);
  }

  /** One step of a scan, see {@link MemberTable.scan}. Visits a small set in one step. */
  scan(cursor: number, count: number, visit: (element: Scored) => void): number {
    if (this.#dictionary !== null) return this.#dictionary.scan(cursor, count, visit);
    this.#order.visit(0, this.size, visit);
    return 0;
  }

  // --- Ranges ----------------------------------------------------------------------------------------------

  ranksByScore({ min, minExcluded, max, maxExcluded }: ScoreRange): Ranks {
    const from = this.#order.countBefore(({ score }) => (minExcluded ? score > min : score >= min));
    const to = this.#order.countBefore(({ score }) => (maxExcluded ? score >= max : score > max));
    return { from, to };
  }

  /**
   * Returns the ranks of the members in a lexicographic range. All scores must be equal. Leaves out `skipped`
   * members: the first ones or, if `backwards`, the last ones.
   *
   * With different scores the result is meaningless, but equals that of Redis. A small set is scanned until
   * the range ends, like a listpack. A large one is searched as if its members were in lexicographic order.
   * With `byShape` that search follows the tree's nodes, whose layout differs after a snapshot is loaded. Use
   * it only for entries of old log formats.
   */
  ranksByLex(range: LexRange, backwards: boolean, skipped: number, byShape = false): Ranks {
    const { size } = this;
    const [lowest, highest] = [this.at(0), this.at(size - 1)];
    if (lowest === undefined || highest === undefined || isEmpty(range)) return EMPTY_RANKS;
    if (!notBelow(highest.name, range.min) || !notAbove(lowest.name, range.max)) return EMPTY_RANKS;
    if (this.#dictionary === null) return this.#walkLex(range, backwards, skipped);
    const countBefore = (reached: (member: Scored) => boolean): number =>
      byShape || lowest.score === highest.score ? this.#order.countBefore(reached) : this.#bisect(reached);
    const from = countBefore(({ name }) => notBelow(name, range.min));
    const to = countBefore(({ name }) => !notAbove(name, range.max));
    return backwards ? { from, to: to - skipped } : { from: from + skipped, to };
  }

  /** A binary search over ranks. Gives the same result on every node, even if `reached` is not monotonic. */
  #bisect(reached: (member: Scored) => boolean): number {
    let low = 0;
    for (let high = this.size; low < high; ) {
      const middle = (low + high) >>> 1;
      if (reached(this.at(middle) as Scored)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  #walkLex(range: LexRange, backwards: boolean, skipped: number): Ranks {
    const { size } = this;
    meter.require(SLOT_BYTES * size);
    meter.requireLength(size);
    const names = this.#order.slice().map(({ name }) => name);
    if (backwards) {
      const last = names.findLastIndex((name) => notAbove(name, range.max));
      if (last === -1 || !notBelow(names[last] ?? '', range.min)) return EMPTY_RANKS;
      const to = last + 1 - skipped;
      let from = to;
      while (from > 0 && notBelow(names[from - 1] ?? '', range.min)) from--;
      return { from, to };
    }
    const first = names.findIndex((name) => notBelow(name, range.min));
    if (first === -1 || !notAbove(names[first] ?? '', range.max)) return EMPTY_RANKS;
    const from = first + skipped;
    let to = from;
    while (to < size && notAbove(names[to] ?? '', range.max)) to++;
    return { from, to };
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  encode(cursor: number, writer: ByteWriter, bytesMax: number): number | null {
    if (cursor === 0) writer.byte(this.#dictionary === null ? SMALL : LARGE);
    let next = cursor;
    this.#order.visit(cursor, this.size, ({ name, score }) => {
      writer.double(score);
      writer.string(name);
      next++;
      return writer.length < bytesMax;
    });
    return next === this.size ? null : next;
  }

  decode(reader: ByteReader): void {
    if (this.size === 0) {
      const head = reader.byte('the encoding of a sorted set');
      if (head === LARGE) this.#grow();
      else if (head !== SMALL) reader.fail(`corrupt sorted set: unknown encoding ${head}`);
    }
    let last = this.at(this.size - 1);
    // A small set has no dictionary for finding repeated members.
    const small = this.#dictionary === null ? this.#order.slice() : null;
    while (reader.remaining > 0) {
      const score = reader.double('a score');
      if (Number.isNaN(score)) reader.fail('corrupt sorted set: NaN score');
      const name = reader.string('a member of a sorted set');
      const element = this.#element(name, hashOf(name), score);
      if (last !== undefined && inOrder(last, element) >= 0)
        reader.fail('corrupt sorted set: member out of order');
      const known = small === null ? this.#dictionary?.put(element) !== undefined : includes(small, element);
      if (known) reader.fail('corrupt sorted set: duplicate member');
      if (small !== null && (small.length >= SMALL_MEMBERS_MAX || name.length > SMALL_MEMBER_BYTES_MAX))
        reader.fail('corrupt sorted set: too large for the small encoding');
      small?.push(element);
      this.#append(element);
      last = element;
    }
  }

  // --- Elements --------------------------------------------------------------------------------------------

  #element(name: string, hash: number, score: number): Scored {
    meter.charge(OBJECT_BYTES + SLOT_BYTES);
    return {
      name,
      hash,
      score: this.#dictionary === null ? withoutSign(score) : score,
      generation: this.#generation,
    };
  }

  #put(element: Scored): void {
    if (this.#keepsLayout && this.size >= FANOUT) this.#unpack();
    this.#order = withSpaceFor(this.#order, element);
    this.#order.put(element);
    this.#dictionary?.put(element);
  }

  /** Adds the highest member, but not to the dictionary. */
  #append(element: Scored): void {
    this.#order = withSpaceFor(this.#order, element);
    this.#order.push(element);
    this.#characters += element.name.length;
  }

  #unpack(): void {
    if (this.#order instanceof PackedSequence) this.#order = this.#order.toTree();
  }

  #grow(): void {
    this.#unpack();
    this.#dictionary = MemberTable.largeOf(this.#order.slice());
  }
}

function includes(members: readonly Scored[], { name, hash }: Scored): boolean {
  for (const member of members) if (member.hash === hash && member.name === name) return true;
  return false;
}

/** Converts -0 to 0, because Redis's listpack cannot store -0. */
function withoutSign(score: number): number {
  return score + 0;
}

/** Whether the member satisfies the lower bound of a range. */
function notBelow(name: string, min: LexBound): boolean {
  if (min === '-' || min === '+') return min === '-';
  return min.excluded ? name > min.member : name >= min.member;
}

/** Whether the member satisfies the upper bound of a range. */
function notAbove(name: string, max: LexBound): boolean {
  if (max === '-' || max === '+') return max === '+';
  return max.excluded ? name < max.member : name <= max.member;
}

/** Whether no member can be in the range. */
function isEmpty({ min, max }: LexRange): boolean {
  if (min === '+' || max === '-') return true;
  if (min === '-' || max === '+') return false;
  return min.member > max.member || (min.member === max.member && (min.excluded || max.excluded));
}
