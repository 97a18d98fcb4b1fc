/**
 * The members of a sorted set that is not packed: {@link MemberRows}, and two trees of their row numbers.
 *
 * ```
 *   rows        0: b 2 │ 1: a 1 │ 2: d 7 │ 3: c 1
 *   order       1 │ 3 │ 0 │ 2      by score, then by the bytes of the name
 *   dictionary  2 │ 1 │ 0 │ 3      by the hash of the name, then by its bytes
 * ```
 *
 * A new member reuses the row of a deleted one. If too many rows are free, the last rows move into them, so a
 * set that shrinks releases its memory. Row numbers differ between nodes, and must not affect any result.
 */
import { MemberRows, NO_ROW } from './member-rows.ts';
import { scanByHash } from './member-table.ts';
import { hashOf } from './name-hash.ts';
import { rowOf, RowTree, tagOf } from './row-tree.ts';

/** Moving a row costs twice as much as deleting it, so a queue whose length varies should not have to. */
const ROWS_PER_MEMBER_MAX = 1.5;
/** Sorts after every byte string. */
const AFTER_ALL_NAMES = '\u0100';

/** A member and its score, which is never NaN. */
export interface Member {
  readonly name: string;
  readonly score: number;
}

/** A member as the set returns it. */
export interface Scored extends Member {
  /** Valid until the set changes. `NO_ROW` in a packed set. */
  readonly row: number;
}

/** The methods that take positions are those of `PackedSequence`, in the order of the scores. */
export class ScoreTable {
  readonly #rows: MemberRows;
  readonly #order: RowTree;
  readonly #dictionary: RowTree;

  private constructor(
    rows: MemberRows,
    order: RowTree = new RowTree(rows, 'score'),
    dictionary: RowTree = new RowTree(rows, 'hash'),
  ) {
    this.#rows = rows;
    this.#order = order;
    this.#dictionary = dictionary;
  }

  /** The members must be distinct and in order. */
  static of(members: readonly Member[]): ScoreTable {
    const table = new ScoreTable(new MemberRows());
    for (const { name, score } of members) table.add(name, score);
    return table;
  }

  get size(): number {
    return this.#order.size;
  }

  /** Whether the layout of the order does not depend on earlier changes. */
  get isFlat(): boolean {
    return this.#order.isFlat;
  }

  fork(): ScoreTable {
    const rows = this.#rows.fork();
    return new ScoreTable(rows, this.#order.fork(rows), this.#dictionary.fork(rows));
  }

  get(name: string): Scored | undefined {
    const row = this.#dictionary.find(hashOf(name), name);
    return row === NO_ROW ? undefined : this.#read(row);
  }

  at(index: number): Scored | undefined {
    return index >= 0 && index < this.size ? this.#read(this.#order.rowAt(index)) : undefined;
  }

  rank({ name, score, row }: Scored): number {
    return this.#order.rank(score, name, row);
  }

  /** Returns the number of members with a lower score or, if `orEqual`, the same one. */
  countBelow(score: number, orEqual: boolean): number {
    return this.#order.rank(score, orEqual ? AFTER_ALL_NAMES : '', NO_ROW);
  }

  countBefore(reached: (member: Scored) => boolean): number {
    return this.#order.countBefore((entry) => reached(this.#read(rowOf(entry))));
  }

  visit(from: number, to: number, visit: (member: Scored) => boolean | void): void {
    this.#order.visit(from, to, (entry) => visit(this.#read(rowOf(entry))));
  }

  visitBackwards(from: number, to: number, visit: (member: Scored) => boolean | void): void {
    this.#order.visitBackwards(from, to, (entry) => visit(this.#read(rowOf(entry))));
  }

  slice(from = 0, to: number = this.size): Scored[] {
    const members: Scored[] = [];
    this.visit(from, to, (member) => void members.push(member));
    return members;
  }

  scan(cursor: number, count: number, visit: (member: Scored) => void): number {
    return scanByHash(this.#dictionary, tagOf, cursor, count, (entry) => visit(this.#read(rowOf(entry))));
  }

  /** Returns false, and changes nothing, if the table has the name already. */
  add(name: string, score: number): boolean {
    const row = this.#rows.next;
    if (!this.#dictionary.insert(hashOf(name), name, row)) return false;
    this.#rows.add(name, score);
    return this.#order.insert(score, name, row);
  }

  /** The member may have been read before its set was unpacked. */
  move(member: Scored, newScore: number): void {
    const { name, score } = member;
    const row = member.row === NO_ROW ? this.#dictionary.find(hashOf(name), name) : member.row;
    this.#order.delete(score, name, row);
    this.#rows.setScore(row, newScore);
    this.#order.insert(newScore, name, row);
  }

  delete({ name, score, row }: Scored): void {
    this.#order.delete(score, name, row);
    this.#release(row);
    this.#compact();
  }

  deleteRange(from: number, to: number): void {
    const deleted: number[] = [];
    this.#order.visit(from, to, (entry) => void deleted.push(rowOf(entry)));
    this.#order.deleteRange(from, to);
    for (const row of deleted) this.#release(row);
    this.#compact();
  }

  /** Like {@link deleteRange}, but in O(n) for any range. Returns a new table. */
  without(from: number, to: number): ScoreTable {
    const [old, rows] = [this.#rows, new MemberRows()];
    const kept = this.#order.fork(old);
    kept.deleteRange(from, to);
    const table = new ScoreTable(rows, kept.fork(rows));
    const newRows = new Int32Array(old.length).fill(NO_ROW);
    table.#order.renumber((row) => (newRows[row] = rows.add(old.name(row), old.score(row))));
    this.#dictionary.visit(0, this.size, (entry) => {
      const row = newRows[rowOf(entry)] as number;
      if (row !== NO_ROW) table.#dictionary.insert(tagOf(entry), rows.name(row), row);
    });
    return table;
  }

  #read(row: number): Scored {
    return { name: this.#rows.name(row), score: this.#rows.score(row), row };
  }

  /** Deletes a row that is no longer in the order. */
  #release(row: number): void {
    const name = this.#rows.name(row);
    this.#dictionary.delete(hashOf(name), name, row);
    this.#rows.free(row);
  }

  #compact(): void {
    for (const rows = this.#rows; rows.length > ROWS_PER_MEMBER_MAX * this.size; rows.pop()) {
      const last = rows.length - 1;
      if (rows.isFree(last)) continue;
      const name = rows.name(last);
      const score = rows.score(last);
      const row = rows.add(name, score);
      this.#order.replace(score, name, last, row);
      this.#dictionary.replace(hashOf(name), name, last, row);
    }
  }
}
