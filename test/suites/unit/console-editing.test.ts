/** The rules by which the console's editors keep bytes, and write only once. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { partsOf, shown } from '../../../src/console/base/bytes.ts';
import { ApiError, NoResponse } from '../../../src/console/base/errors.ts';
import { exactJson, hasOnlyNames, rootedPath } from '../../../src/console/base/json-text.ts';
import { LineEndings } from '../../../src/console/base/line-endings.ts';
import { notationOf, NOTATIONS } from '../../../src/console/base/notations.ts';
import { Once } from '../../../src/console/base/once.ts';

const unitsOf = (text: string): string[] => text.match(/\r\n|./gs) ?? [];
const shownOf = (units: readonly string[]): string =>
  units.map((unit) => (/[\r\n]/.test(unit) ? '\n' : unit)).join('');
const lines = fc.string({ unit: fc.constantFrom('a', '\\', '\n', '\r', '\r\n'), maxLength: 10 });

test('pasting over any selection keeps the line endings of both texts', async () => {
  await fc.assert(
    fc.property(lines, fc.array(fc.tuple(fc.nat(), fc.nat(3), lines), { maxLength: 5 }), (text, edits) => {
      const [editor, units] = [new LineEndings(text), unitsOf(text)];
      for (const [from, length, inserted] of edits) {
        const start = from % (units.length + 1);
        units.splice(start, length, ...unitsOf(inserted));
        editor.edit(shownOf(units), { start, end: start + unitsOf(inserted).length, inserted });
        expect(editor.text).toBe(units.join(''));
      }
    }),
    { numRuns: 2000 },
  );
});

test.each([
  ['a\r\nb', '\r\n'],
  ['a\rb', '\r'],
  ['a\r\nb\n', '\n'],
  ['a', '\n'],
])('a line that is typed after %j ends with %j', (text, ending) => {
  const editor = new LineEndings(text);
  const { length } = editor.shown;
  editor.edit(`${editor.shown}\n`, { start: length, end: length + 1, inserted: '' });
  expect(editor.text).toBe(text + ending);
});

test('an undo restores the line endings that were erased', () => {
  const editor = new LineEndings('a\r\nb\rc\n');
  editor.edit('', { start: 0, end: 0, inserted: '' });
  editor.restore('a\nb\nc\n');
  expect(editor.text).toBe('a\r\nb\rc\n');
});

test('any bytes come back from each notation that can write them, and none opens with escapes', async () => {
  const unit = fc.oneof(
    fc.constantFrom('\\x41', '\r', '\n', ' ', '\xef\xbb\xbf'),
    fc.nat(255).map((code) => String.fromCharCode(code)),
  );
  await fc.assert(
    fc.property(fc.string({ unit, maxLength: 6 }), (bytes) => {
      for (const { write, read } of Object.values(NOTATIONS)) {
        const text = write(bytes);
        if (text !== null) expect(read(new LineEndings(text).text)).toBe(bytes);
      }
      expect(notationOf(bytes)).toBe(NOTATIONS.Text.write(bytes) === null ? 'Hex' : 'Text');
    }),
    { numRuns: 2000 },
  );
});

test.each(['6', '6 1', 'zz', String.raw`\x61`])('%s is not hexadecimal', (text) =>
  expect(NOTATIONS.Hex.read(text)).toBeNull(),
);

test("a value's own backslashes are told from escapes", () => {
  expect(partsOf(shown('C:\\x64\r\n\\x5c'))).toEqual(['C:\\x64', '\\x0d\\x0a', '\\x5c']);
});

test('only integers beyond 64 bits are rejected in JSON', () => {
  const exact =
    '[18446744073709551615,-9223372036854775808,"\\"98765432109876543210",98765432109876543210.0,1e30]';
  expect(exactJson(exact)).toBe(exact);
  for (const integer of ['18446744073709551616', '-9223372036854775809'])
    expect(() => exactJson(`{"a":${integer}}`)).toThrow(`${integer} would be rounded`);
});

test('a legacy path becomes one that returns all its matches', () => {
  expect(['', '.', 'a.b', '.a', '..a', '[0]', '$.a'].map(rootedPath)).toEqual([
    '$',
    '$',
    '$.a.b',
    '$.a',
    '$..a',
    '$[0]',
    '$.a',
  ]);
});

test('a path with an index, a wildcard or a filter may come to match another value', () => {
  const named = ['$', '$.a.b', '$["a[0]"].b', "$['*']"];
  const others = ['$.a[0]', '$.*', '$[*].a', '$..a', '$[?(@.n == "a")]', '$["a","b"]'];
  expect([...named, ...others].filter(hasOnlyNames)).toEqual(named);
});

describe('the write of a dialog', () => {
  const NO_LEADER = new ApiError('CLUSTERDOWN', '', 503);

  /** Submits another body after each failure. Returns each request as its body and the number of its key. */
  async function requestsAfter(...failures: Error[]): Promise<string[]> {
    const [requests, keys]: [string[], string[]] = [[], []];
    const once = new Once({
      now: () => 1,
      async send({ body, idempotency: { key } }) {
        if (!keys.includes(key)) keys.push(key);
        requests.push(`${String(body)}${keys.indexOf(key)}`);
        const failure = failures.shift();
        if (failure !== undefined) throw failure;
        return true;
      },
    });
    for (const body of 'abcdef')
      if (await once.send(() => ({ path: '', body, database: 0 })).catch(() => false)) break;
    expect(once.isUndecided).toBe(false);
    return requests;
  }

  test.each([new NoResponse(''), new ApiError('UNKNOWN', '', 504), new ApiError('failed', '', 502)])(
    'is repeated with its key after an unknown outcome, also if a retry is turned away (%#)',
    async (failure) => expect(await requestsAfter(failure, NO_LEADER)).toEqual(['a0', 'a0', 'a0']),
  );

  test('is a new one after a rejection, or after its own error', async () => {
    const wrongType = new ApiError('WRONGTYPE', '', 400);
    expect(await requestsAfter(NO_LEADER, new NoResponse(''), wrongType)).toEqual(['a0', 'b1', 'b1', 'd2']);
  });

  test('gets a new key at the horizon only if it was never sent before', async () => {
    const horizon = new ApiError('HORIZON', '', 409);
    expect(await requestsAfter(horizon, new NoResponse(''), horizon)).toEqual(['a0', 'a1', 'a1', 'c2']);
  });

  test.each([
    ['APPLIED', 409],
    ['version', 409],
    ['NOPERM', 403],
    ['OOM', 507],
  ])('is not repeated after a retry has got %s', async (code, status) =>
    expect(await requestsAfter(new NoResponse(''), new ApiError(code, '', status))).toEqual([
      'a0',
      'a0',
      'c1',
    ]),
  );
});
