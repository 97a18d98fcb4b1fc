/**
 * Finds the cells of a table that a spreadsheet may change when it opens and saves the file. Quotes do not
 * prevent that, and no escape works in all of Excel, LibreOffice and Gnumeric. The rules are cautious,
 * because the conversions depend on the program and its locale: `1.5` is a date in German.
 */
import { quoted } from './format.ts';

/** The limits of Excel. */
const CELL_CHARACTERS_MAX = 32_767;
const ROWS_MAX = 1_048_576;
const COLUMNS_MAX = 16_384;
/** Cells to name for each kind of change. */
const NAMED_MAX = 5;

/** Excel saves a longer integer with an exponent, and keeps only 15 digits of it. */
const SAFE_INTEGER = /^(?:0|-?[1-9]\d{0,10})$/;
/** The words and symbols that may surround the digits of a number, amount, date or time. */
const AROUND_DIGITS =
  /(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun)[a-z]{0,6}|[ap]m?|st|nd|rd|th|chf|kr|zł|kč|r\$|[etz]|[\s\p{Sc}.,:/%()'+\-−’年月日년월일]/giu;
/** Longer text is not a date, and is spared the search for its words. */
const DATE_CHARACTERS_MAX = 64;

function looksNumeric(text: string): boolean {
  if (SAFE_INTEGER.test(text) || !/\p{Nd}/u.test(text)) return false;
  if (text.length > DATE_CHARACTERS_MAX) return !/[^\p{Nd}\p{Sc}\s.,%()eE+-]/u.test(text);
  return /^\p{Nd}+$/u.test(text.replaceAll(AROUND_DIGITS, ''));
}

const RISKS: readonly (readonly [what: string, applies: (text: string) => boolean])[] = [
  [`over ${CELL_CHARACTERS_MAX} characters`, (text) => text.length > CELL_CHARACTERS_MAX],
  ['like a number, date or time', looksNumeric],
  ['like a boolean or an error', (text) => /^(?:true|false|#n\/a|#[a-z/0]+[!?])$/i.test(text)],
  ['with a leading apostrophe', (text) => text.startsWith("'")],
  ['with control characters', (text) => /[^\P{Cc}\t\n]|\p{Noncharacter_Code_Point}/u.test(text)],
  ['with surrounding spaces', (text) => text !== text.trim()],
];

export class SpreadsheetCheck {
  readonly #found = new Map<string, { readonly named: string[]; count: number }>();
  #rows = 0;
  #columns = 0;

  /** Checks a row, or the header, before formulas are escaped. `names`: those of all columns. */
  add(cells: readonly string[], names: readonly string[]): void {
    this.#rows++;
    this.#columns = names.length;
    for (const [at, cell] of cells.entries()) {
      const text = /[\x80-\xff]/.test(cell) ? Buffer.from(cell, 'latin1').toString() : cell;
      const what = RISKS.find(([, applies]) => applies(text))?.[0];
      if (what === undefined) continue;
      const found = this.#found.get(what) ?? { named: [], count: 0 };
      this.#found.set(what, found);
      if (found.count++ >= NAMED_MAX) continue;
      if (this.#rows === 1) found.named.push(`the column name ${quoted(cell)}`);
      else if (at === 0) found.named.push(`the key ${quoted(cell)}`);
      else found.named.push(`${quoted(names[at] ?? '')} of ${quoted(cells[0] ?? '')}`);
    }
  }

  /** Describes the cells at risk, with the remedy; null if there are none. */
  warning(): string | null {
    const risks = Array.from(this.#found, ([what, { named, count }]) => {
      const others = count > named.length ? `, and ${count - named.length} more` : '';
      return `cells ${what} (${named.join(', ')}${others})`;
    });
    if (this.#rows > ROWS_MAX) risks.push(`the rows after the first ${ROWS_MAX} of ${this.#rows}`);
    if (this.#columns > COLUMNS_MAX)
      risks.push(`the columns after the first ${COLUMNS_MAX} of ${this.#columns}`);
    if (risks.length === 0) return null;
    return `a spreadsheet may change or drop ${risks.join('; ')}. The file itself is exact. To keep numbers, dates and booleans, give all columns the type Text when you open it, and save it as CSV UTF-8; to keep everything, edit it in a text editor`;
  }
}
