/** Whatever is typed or pasted into a value is stored exactly, and the rest of the value stays. */
import * as fc from 'fast-check';
import type { Locator } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import { click, confirm, fieldOf, paste, send, visit } from './browser.ts';

const cluster = suiteCluster(1);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'FLUSHALL')));

const WORDS = [
  ...String.raw`\ \\ \x \x64 \x5c \x0d \n C:\x64\app.exe x 4 " ü 世 😀`.split(' '),
  ' ',
  '\u00a0',
];
const textOf = (units: readonly string[], minLength = 1) =>
  fc.array(fc.constantFrom(...units), { minLength, maxLength: 8 }).map((parts) => parts.join(''));
const ENDINGS = ['\n', '\r\n', '\r'];
const STORED = [...WORDS, ...ENDINGS, ...ENDINGS, '\t', '\0', '\ufeff'];
const edit = fc.record({
  from: fc.nat(),
  length: fc.nat(3),
  input: fc.oneof(
    fc.record({ typed: textOf([...WORDS, '\n', '\n']) }),
    fc.record({ pasted: textOf([...WORDS, ...ENDINGS, ...ENDINGS, '\t']) }),
    // A Windows clipboard.
    fc.record({
      pasted: fc.array(textOf(WORDS), { minLength: 2, maxLength: 3 }).map((lines) => lines.join('\r\n')),
    }),
    fc.record({ key: fc.constantFrom('Backspace', 'Delete') }),
  ),
});
type Edit = typeof edit extends fc.Arbitrary<infer Value> ? Value : never;

/** Splits a text into what the caret passes in one step. */
const unitsOf = (text: string): string[] => text.match(/\r\n|./gsu) ?? [];

/** Makes the edit in the field and in `units`. `ending`: that of a typed line. */
async function apply(
  field: Locator,
  units: string[],
  { from, length, input }: Edit,
  ending: string,
): Promise<void> {
  const start = from % (units.length + 1);
  // A browser may erase an invisible character together with its neighbour, so a key erases a selection.
  const end = Math.min(units.length, start + ('key' in input ? length + 1 : length));
  if ('key' in input && start === end) return;
  const offsets = [start, end].map((at) =>
    units.slice(0, at).reduce((sum, unit) => sum + (unit === '\r\n' ? 1 : unit.length), 0),
  );
  await field.focus();
  await field.page().evaluate(`document.activeElement.setSelectionRange(${offsets.join()})`);
  let inserted: string[] = [];
  if ('key' in input) await field.press(input.key);
  else if ('pasted' in input) {
    await paste(field, input.pasted);
    inserted = unitsOf(input.pasted);
  } else {
    await field.page().keyboard.type(input.typed);
    inserted = unitsOf(input.typed).map((unit) => (unit === '\n' ? ending : unit));
  }
  units.splice(start, end - start, ...inserted);
}

test.each([
  ['string', 'Edit', ['SET'], ['GET']],
  ['field of a hash', 'Edit f', ['HSET', 'f'], ['HGET', 'f']],
])('generated edits of a generated %s are stored exactly', async (_, button, [write, ...field], [read]) => {
  const page = await visit(node, '#keys');
  let keys = 0;
  await fc.assert(
    fc.asyncProperty(
      textOf(STORED, 0),
      fc.array(edit, { minLength: 1, maxLength: 4 }),
      async (value, edits) => {
        const key = `key${(keys += 1)}`;
        await send(node, write, key, ...field, value);
        await page.goto(`${urlOf(node)}/#keys?key=${key}`);
        await page.getByRole('heading', { name: key, exact: true }).waitFor();
        await click(page, button);
        const units = unitsOf(value);
        const [ending = '\n', other] = new Set(units.filter((unit) => ENDINGS.includes(unit)));
        for (const each of edits) await apply(fieldOf(page, 'Value'), units, each, other ? '\n' : ending);
        await confirm(page);
        expect(await send(node, read, key, ...field)).toBe(units.join(''));
      },
    ),
    { numRuns: 30, endOnFailure: true },
  );
});

test('erasing a line ending, and undoing that, keeps the other endings', async () => {
  await send(node, 'SET', 'k', 'a\r\n\n\rb');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  for (const key of [
    'ControlOrMeta+Home',
    'End',
    'Delete',
    'ControlOrMeta+z',
    'ControlOrMeta+End',
    'Home',
    'Backspace',
  ])
    await fieldOf(page, 'Value').press(key);
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toBe('a\r\n\nb');
});

test('text that is typed into a JSON document is stored as it is', async () => {
  await send(node, 'JSON.SET', 'k', '$', '{"text":"a\u00a0b"}');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  for (const key of ['ControlOrMeta+Home', 'End']) await fieldOf(page, 'Value').press(key);
  await page.keyboard.type(String.raw`"path":"C:\\x64\\app.exe",`);
  await confirm(page);
  expect(JSON.parse((await send(node, 'JSON.GET', 'k')) as string)).toEqual({
    path: String.raw`C:\x64\app.exe`,
    text: 'a\u00a0b',
  });
});

test('lines that are cut and pasted keep their endings', async () => {
  await send(node, 'SET', 'k', 'a\r\nb\rc\n');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  for (const key of ['a', 'x', 'v', 'v']) await fieldOf(page, 'Value').press(`ControlOrMeta+${key}`);
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toBe('a\r\nb\rc\n'.repeat(2));
});

test('a value that is copied from the page has its characters instead of their marks', async () => {
  const value = ' C:\\x64\r\nb\nc\n';
  await send(node, 'SET', 'k', value);
  const page = await visit(node, '#keys?key=k');
  await page.getByRole('group', { name: 'Content' }).selectText();
  await page.keyboard.press('ControlOrMeta+c');
  await click(page, 'Append');
  await fieldOf(page, 'Value').press('ControlOrMeta+v');
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toBe(value.repeat(2));
});
