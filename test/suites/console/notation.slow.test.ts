/** What is typed is stored, and what is stored is shown, byte for byte. */
import type { Page } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  expectAccessible,
  fieldOf,
  paste,
  rowsOf,
  send,
  visit,
  waitForText,
} from './browser.ts';

const cluster = suiteCluster(1);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'FLUSHALL')));

const binary = (bytes: string) => ({ base64: btoa(bytes) });

async function replyTo(page: Page, line: string): Promise<string> {
  await page.getByRole('textbox').pressSequentially(`clear\n${line}\n`);
  const reply = page.getByRole('log').locator('pre');
  await expect.poll(() => reply.innerText()).not.toBe('…');
  return reply.innerText();
}

test('an edit keeps carriage returns and typed backslashes', async () => {
  await send(node, 'SET', 'k', 'a\r\nb');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  await page.getByRole('dialog').getByLabel('Value').press('ControlOrMeta+End');
  await page.keyboard.type(String.raw` C:\data\new "q"`);
  await expectAccessible(page);
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toBe('a\r\nb C:\\data\\new "q"');
});

test('pasted line endings are stored', async () => {
  await send(node, 'HSET', 'k', 'f', 'v');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Add element');
  for (const label of ['Field', 'Value']) await paste(page.getByRole('dialog').getByLabel(label), 'a\r\nb\n');
  await confirm(page);
  expect(await send(node, 'HGET', 'k', 'a\r\nb\n')).toBe('a\r\nb\n');
});

test('an escape is a byte in editors and searches on request, and tables mark it', async () => {
  await send(node, 'RPUSH', binary('k\xff'), String.raw`\xff\x01`);
  const page = await visit(node, '#keys?key=k%ff');
  await click(page, 'Add element');
  await page.getByLabel('Notation').selectOption('Escapes');
  await page.getByRole('dialog').getByLabel('Value').fill(String.raw`\xff\x01`);
  await confirm(page);
  expect(await send(node, 'LINDEX', binary('k\xff'), 1)).toEqual(binary('\xff\x01'));
  await expect
    .poll(() => rowsOf(page, 'Elements'))
    .toEqual([String.raw`0 \xff\x01 EditRemove`, String.raw`1 \xff\x01 EditRemove`]);
  expect(await page.locator('tr:has(mark) td:first-child').allInnerTexts()).toEqual(['1']);
  await page.getByLabel('Prefix or pattern').fill(String.raw`\x6b\xff`);
  await waitForText(page, '0 matching keys');
  await page.getByLabel('Escapes').check();
  await waitForText(page, '1 matching key');
  expect(await page.getByLabel('Prefix or pattern').inputValue()).toBe(String.raw`\x6b\xff`);
});

test('the fields of different stream entries look different', async () => {
  await send(node, 'XADD', 'k', '1-0', 'a', 'b: c');
  await send(node, 'XADD', 'k', '2-0', 'a: b', 'c');
  await send(node, 'XADD', 'k', '3-0', 'a', 'b', 'c', 'd');
  const page = await visit(node, '#keys?key=k');
  const cells = page.getByRole('table', { name: 'Elements' }).locator('td:nth-child(2) p');
  await expect.poll(() => cells.allTextContents()).toEqual(['a: b\nc: d', 'a\\x3a b: c', 'a: b: c']);
});

test('the command line prints replies exactly', async () => {
  await send(node, 'MSET', 'lines', 'a\r\nb', 'quotes', '"C:\\data"', 'ok', 'OK');
  await send(node, 'HSET', 'lookalike', 'base64', 'QUJD');
  await send(node, 'HSET', 'binary', binary('\xff'), 'v');
  const page = await visit(node, '#command');
  for (const [line, reply] of Object.entries({
    'GET lines': String.raw`"a\x0d\x0ab"`,
    'GET quotes': String.raw`"\"C:\\data\""`,
    'GET ok': '"OK"',
    'HGETALL lookalike': '1# "base64" => "QUJD"',
    'HGETALL binary': String.raw`1# "\xff" => "v"`,
    'SET n 9007199254740994': 'OK',
    'INCR n': '9007199254740995',
    'CONFIG GET databases': '1# "databases" => "16"',
    [String.raw`SET path "C:\data"`]: String.raw`Not sent: in double quotes, write a backslash as \\.`,
  }))
    expect.soft(await replyTo(page, line)).toBe(reply);
});

test('bytes that are not text open in hexadecimal, which takes no other input', async () => {
  await send(node, 'SET', 'k', binary('a\xff'));
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  const field = fieldOf(page, 'Value');
  expect(await field.inputValue()).toBe('61 ff');
  await field.fill(String.raw`61 ff C:\x64`);
  await click(page, 'Save');
  expect(await page.locator('textarea:invalid').count()).toBe(1);
  await field.fill('61 ff 0d0a');
  await page.getByLabel('Notation').selectOption('Escapes');
  expect(await field.inputValue()).toBe(String.raw`a\xff\x0d\x0a`);
  await expectAccessible(page);
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toEqual(binary('a\xff\r\n'));
});

test('a name and a search are text too', async () => {
  const path = String.raw`C:\x64`;
  await send(node, 'SET', 'C:d', 'other');
  const page = await visit(node, '#keys?by=');
  await click(page, 'New key');
  await confirm(page, { Name: path, Value: path });
  expect(await send(node, 'GET', path)).toBe(path);
  expect(await page.getByRole('group', { name: 'Content' }).innerText()).toBe(path);
  await page.getByLabel('Prefix or pattern').fill(path);
  await expect.poll(() => rowsOf(page, 'Keys')).toEqual([expect.stringContaining('x64')]);
});
