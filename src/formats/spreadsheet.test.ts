import { expect, test } from 'vitest';
import { SpreadsheetCheck } from './spreadsheet.ts';
import { utf8Of } from './text.ts';

const NAMES = ['key', 'value'];

function warningFor(rows: readonly (readonly string[])[], names = NAMES): string | null {
  const check = new SpreadsheetCheck();
  for (const row of [names, ...rows]) check.add(row.map(utf8Of), names);
  return check.warning();
}

test.each([
  [
    'a number',
    ['007', '-0', '1.50', '1E5', '123456789012', '9'.repeat(80), '5%', '$5', '5 €', '(5)', '１２'],
  ],
  ['a number', ['5 kr', 'CHF 5', 'R$ 5', '5 zł', '2024년 1월 2일']],
  ['date or time', ['3/4', '1-2', 'SEPT2', 'Jan 5', '2024-01-15T10:30:00Z', '10:30', '3 pm', '1.2.3']],
  ['a boolean', ['true', 'False', '#n/a']],
  ['apostrophe', ["'a", "'=1"]],
  ['control characters', ['a\r\nb', 'a\0', 'a\x7f']],
  ['surrounding spaces', [' a', 'a ']],
  ['32767 characters', ['x'.repeat(32_768)]],
])('a cell is reported: %s', (what, cells) => {
  for (const cell of cells) expect(warningFor([['a', cell]]), cell).toContain(what);
});

test('text and short integers are not reported', () => {
  const cells = ['', '0', '-12', '12345678901', 'user:1', 'may', '[1,2]', '=A1', 'a\nb', 'é'.repeat(32_767)];
  expect(warningFor(cells.map((cell) => ['a', cell]))).toBe(null);
});

test('the warning names the first cells, and counts the others', () => {
  const rows = ['a', 'b', 'c', 'd', 'e'].map((key) => [key, '01']);
  expect(warningFor([['007', 'x'], ...rows], ['id', '3/4'])).toContain(
    '(the column name "3/4", the key "007", "3/4" of "a", "3/4" of "b", "3/4" of "c", and 2 more)',
  );
});

test('rows and columns beyond the size of a sheet are reported', () => {
  const check = new SpreadsheetCheck();
  for (let row = 0; row < 2 ** 20; row++) check.add([], NAMES);
  expect(check.warning()).toBe(null);
  check.add([], Array(16_385).fill('a'));
  expect(check.warning()).toContain(
    'the rows after the first 1048576 of 1048577; the columns after the first 16384 of 16385',
  );
});
