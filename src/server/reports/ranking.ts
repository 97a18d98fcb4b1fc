/**
 * Finds the heaviest of any number of items in bounded memory. The console's page uses it too, so it imports
 * nothing.
 *
 * When the table is full, its lighter half is dropped. As in the Space-Saving algorithm, a new row is
 * credited with the weight that it may have lost that way, so that it can displace older rows. The credit is
 * not reported: figures are exact until rows are dropped, and lower bounds afterwards.
 */

const ROWS_MAX = 1024;

/** `id`: what identifies the item. */
export interface Tally<Item> {
  readonly id: string;
  readonly item: Item;
  count: number;
  bytes: number;
}

export class Ranking<Item> {
  readonly #by: 'count' | 'bytes';
  readonly #rows = new Map<string, Tally<Item> & { readonly credit: number }>();
  #credit = 0;

  constructor(by: 'count' | 'bytes') {
    this.#by = by;
  }

  add(id: string, item: Item, count: number, bytes: number): void {
    const row = this.#rows.get(id);
    if (row !== undefined) {
      row.count += count;
      row.bytes += bytes;
      return;
    }
    if (this.#rows.size === ROWS_MAX) this.#dropLighterHalf();
    this.#rows.set(id, { id, item, count, bytes, credit: this.#credit });
  }

  merge(tallies: readonly Tally<Item>[], factor = 1): void {
    for (const { id, item, count, bytes } of tallies) this.add(id, item, factor * count, factor * bytes);
  }

  /** Returns the heaviest rows first. */
  top(length: number = ROWS_MAX): Tally<Item>[] {
    return [...this.#rows.values()]
      .sort((one, other) => other[this.#by] - one[this.#by])
      .slice(0, length)
      .map(({ id, item, count, bytes }) => ({ id, item, count, bytes }));
  }

  #dropLighterHalf(): void {
    const by = this.#by;
    const rows = [...this.#rows.values()].sort(
      (one, other) => one[by] + one.credit - other[by] - other.credit,
    );
    for (const row of rows.slice(0, ROWS_MAX / 2)) {
      this.#rows.delete(row.id);
      this.#credit = row[by] + row.credit;
    }
  }
}
