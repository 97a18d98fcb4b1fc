/**
 * The members of a sorted set, in rows that are numbered from 0. A row takes 16 bytes besides the name. An
 * object would take 40, and 16 more for a score that is not a small integer.
 *
 * The free rows form a doubly linked list: the name of each is the number of the previous one, and its score
 * that of the next.
 *
 * Rows are stored in pages, and pages in groups. Both are copied on write after a fork, by ownership marks as
 * in `base/tree.ts`.
 */
export const NO_ROW = -1;
/** V8 grows an array by at least 16 slots. Up to this size, a set copies its arrays to drop them. */
export const TRIMMED_SIZE_MAX = 16;

const PAGE_BITS = 7;
const GROUP_BITS: number = 2 * PAGE_BITS;
/** Selects a row in its page, or a page in its group. */
const MASK: number = 2 ** PAGE_BITS - 1;

/** A number in a free row. */
type Name = string | number;

/** The pages of a group, by column, which saves an object on the way to a row. */
interface Group {
  readonly mark: object;
  readonly marks: object[];
  readonly names: Name[][];
  /** V8 stores an array that holds only numbers without boxing them. */
  readonly scores: number[][];
}

export class MemberRows {
  #mark: object = {};
  #groups: Group[] = [];
  #ownsGroups = true;
  #length = 0;
  #firstFree = NO_ROW;

  /** The number of rows, including the free ones. */
  get length(): number {
    return this.#length;
  }

  /** The row that {@link add} will use. */
  get next(): number {
    return this.#firstFree === NO_ROW ? this.#length : this.#firstFree;
  }

  fork(): MemberRows {
    const fork = new MemberRows();
    fork.#groups = this.#groups;
    fork.#length = this.#length;
    fork.#firstFree = this.#firstFree;
    fork.#ownsGroups = this.#ownsGroups = false;
    this.#mark = {};
    return fork;
  }

  name(row: number): string {
    return this.#names(row)[row & MASK] as string;
  }

  score(row: number): number {
    return this.#scores(row)[row & MASK] as number;
  }

  setScore(row: number, score: number): void {
    this.#ownPage(row);
    this.#scores(row)[row & MASK] = score;
  }

  isFree(row: number): boolean {
    return typeof this.#names(row)[row & MASK] === 'number';
  }

  /** Returns the number of the row. */
  add(name: string, score: number): number {
    const row = this.#firstFree;
    if (row === NO_ROW) return this.#push(name, score);
    this.#unlink(row);
    this.#setName(row, name);
    this.setScore(row, score);
    return row;
  }

  free(row: number): void {
    const next = this.#firstFree;
    if (next !== NO_ROW) this.#setName(next, row);
    this.#setName(row, NO_ROW);
    this.setScore(row, next);
    this.#firstFree = row;
  }

  #unlink(row: number): void {
    const previous = this.#names(row)[row & MASK] as number;
    const next = this.score(row) | 0;
    if (previous === NO_ROW) this.#firstFree = next;
    else this.setScore(previous, next);
    if (next !== NO_ROW) this.#setName(next, previous);
  }

  #setName(row: number, name: Name): void {
    this.#ownPage(row);
    this.#names(row)[row & MASK] = name;
  }

  #push(name: string, score: number): number {
    const row = this.#length++;
    if (row % 2 ** GROUP_BITS === 0)
      this.#ownGroups().push({ mark: this.#mark, marks: [], names: [], scores: [] });
    if ((row & MASK) === 0) this.#setPage(row, [], emptyDoubleArray());
    else this.#ownPage(row);
    this.#names(row).push(name);
    this.#scores(row).push(score);
    // Copying drops the spare capacity of the arrays.
    if ((row & MASK) === MASK || row < TRIMMED_SIZE_MAX) this.#copyPage(row);
    if (row === 0) this.#groups = [this.#copyOf(this.#group(row))];
    return row;
  }

  /** Deletes the last row. An empty page stays until its group is deleted. */
  pop(): void {
    const row = --this.#length;
    if (this.isFree(row)) this.#unlink(row);
    if (row % 2 ** GROUP_BITS === 0) this.#ownGroups().pop();
    else if ((row & MASK) === 0) this.#setPage(row, [], emptyDoubleArray());
    else {
      this.#ownPage(row);
      this.#names(row).pop();
      this.#scores(row).pop();
    }
  }

  #group(row: number): Group {
    return this.#groups[row >> GROUP_BITS] as Group;
  }

  #names(row: number): Name[] {
    return this.#group(row).names[pageOf(row)] as Name[];
  }

  #scores(row: number): number[] {
    return this.#group(row).scores[pageOf(row)] as number[];
  }

  #ownPage(row: number): void {
    if (this.#group(row).marks[pageOf(row)] !== this.#mark) this.#copyPage(row);
  }

  #copyPage(row: number): void {
    this.#setPage(row, this.#names(row).slice(), this.#scores(row).slice());
  }

  #setPage(row: number, names: Name[], scores: number[]): void {
    const group = this.#ownGroup(row);
    group.marks[pageOf(row)] = this.#mark;
    group.names[pageOf(row)] = names;
    group.scores[pageOf(row)] = scores;
  }

  #ownGroup(row: number): Group {
    const group = this.#group(row);
    if (group.mark === this.#mark) return group;
    return (this.#ownGroups()[row >> GROUP_BITS] = this.#copyOf(group));
  }

  #copyOf({ marks, names, scores }: Group): Group {
    return { mark: this.#mark, marks: marks.slice(), names: names.slice(), scores: scores.slice() };
  }

  #ownGroups(): Group[] {
    if (!this.#ownsGroups) this.#groups = this.#groups.slice();
    this.#ownsGroups = true;
    return this.#groups;
  }
}

function pageOf(row: number): number {
  return (row >> PAGE_BITS) & MASK;
}

/**
 * An empty array that V8 has already specialized for doubles, so that its users see only one kind of array.
 */
export function emptyDoubleArray(): number[] {
  const array = [0.5];
  array.pop();
  return array;
}
