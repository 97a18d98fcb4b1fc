/**
 * The longest common subsequence of two strings, by the textbook dynamic programming table: cell (i, j) is
 * the length of the longest common subsequence of the first i bytes of one string and the first j bytes of
 * the other. Several subsequences can have that length. To find the same one as Redis, backtracking goes up
 * only if the length there is greater, and otherwise left.
 */
import { invariant } from './invariant.ts';
import { meter } from './meter.ts';

/** Redis's limit for the table in bytes (`proto-max-bulk-len`), at 4 bytes per cell. */
const TABLE_BYTES_MAX: number = 512 * 1024 * 1024;
const REDIS_CELL_BYTES = 4;
const CELL_STEPS = 3;

/** A range that is the same in both strings, by the positions of its first and its last byte. */
export interface CommonRange {
  readonly first: readonly [start: number, end: number];
  readonly second: readonly [start: number, end: number];
}

/** Whether Redis would reject a table of this size, so that kvorum need not support it either. */
export function isTooLongForTable(first: string, second: string): boolean {
  return (first.length + 1) * (second.length + 1) * REDIS_CELL_BYTES > TABLE_BYTES_MAX;
}

export class CommonSubsequence {
  readonly #first: Buffer;
  readonly #second: Buffer;
  /**
   * The table has one row for each byte of the first string, plus one. `TABLE_BYTES_MAX` keeps the lengths in
   * its cells below 2^16.
   */
  readonly #table: Uint16Array;

  constructor(first: string, second: string) {
    invariant(!isTooLongForTable(first, second), 'a table of common subsequences is too large');
    // If one string is empty, the result is empty too, so no table is allocated, however long the other
    // string is.
    const nothing = first === '' || second === '';
    if (!nothing) meter.charge(Uint16Array.BYTES_PER_ELEMENT * (first.length + 2) * (second.length + 2));
    this.#first = Buffer.from(nothing ? '' : first, 'latin1');
    this.#second = Buffer.from(nothing ? '' : second, 'latin1');
    this.#table = tableOf(this.#first, this.#second);
  }

  get length(): number {
    return this.#table.at(-1) ?? 0;
  }

  text(): string {
    const bytes = Buffer.alloc(this.length);
    let left = bytes.length;
    this.#walk((at) => {
      left -= 1;
      bytes[left] = this.#first[at] ?? 0;
    });
    return bytes.toString('latin1');
  }

  /** The ranges of the subsequence, the last one first. */
  ranges(): CommonRange[] {
    const ranges: CommonRange[] = [];
    // The current range, which grows towards its start during backtracking.
    let [start, otherStart, length] = [0, 0, 0];
    const end = (): void => {
      if (length === 0) return;
      ranges.push({
        first: [start, start + length - 1],
        second: [otherStart, otherStart + length - 1],
      });
    };
    this.#walk((at, otherAt) => {
      if (at + 1 !== start || otherAt + 1 !== otherStart) {
        end();
        length = 0;
      }
      [start, otherStart] = [at, otherAt];
      length++;
    });
    end();
    return ranges;
  }

  /** Calls `visit` with the positions of each byte in both strings, the last one first. */
  #walk(visit: (at: number, otherAt: number) => void): void {
    const [first, second, table] = [this.#first, this.#second, this.#table];
    const width = second.length + 1;
    let at = first.length;
    let otherAt = second.length;
    while (at > 0 && otherAt > 0) {
      if (first[at - 1] === second[otherAt - 1]) visit(--at, --otherAt);
      else if ((table[(at - 1) * width + otherAt] ?? 0) > (table[at * width + otherAt - 1] ?? 0)) at--;
      else otherAt--;
    }
  }
}

function tableOf(first: Buffer, second: Buffer): Uint16Array {
  const width = second.length + 1;
  const table = new Uint16Array((first.length + 1) * width);
  for (let row = 1; row <= first.length; row++) {
    meter.work(CELL_STEPS * width);
    const byte = first[row - 1];
    const start = row * width + 1;
    // Only the cell above must be read; the left and diagonal cells are in local variables.
    let diagonal = 0;
    let before = 0;
    for (let column = 0; column < second.length; column++) {
      const above = table[start + column - width] ?? 0;
      if (byte === second[column]) before = diagonal + 1;
      else if (above > before) before = above;
      table[start + column] = before;
      diagonal = above;
    }
  }
  return table;
}
