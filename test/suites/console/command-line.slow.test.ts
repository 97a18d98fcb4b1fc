/** The command line keeps what was typed, and every reply. */
import type { Page } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import { click, confirm, expectAccessible, go, paste, send, visit, waitForText } from './browser.ts';

const cluster = suiteCluster(1);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'FLUSHALL')));

const repliesOn = (page: Page): Promise<string[]> => page.getByRole('log').locator('pre').allInnerTexts();

test('each reply names its database', async () => {
  const page = await visit(node, '#command');
  await page.getByRole('textbox').pressSequentially('SET k v\n');
  await page.getByLabel('Database').selectOption('3');
  await page.getByRole('textbox').pressSequentially('GET k\n');
  await expect.poll(() => repliesOn(page)).toEqual(['OK', '(nil)']);
  expect(await page.locator('.typed').allInnerTexts()).toEqual([
    expect.stringContaining('SET k v database 0'),
    expect.stringContaining('GET k database 3'),
  ]);
});

test('pasted lines run after Enter, one by one, until one fails', async () => {
  const page = await visit(node, '#command');
  const prompt = page.getByRole('textbox');
  await paste(prompt, 'SET a 1\r\nINCR a\r\n\r\nSELECT 3\r\nDEL a\r\n');
  expect([await prompt.inputValue(), await repliesOn(page)]).toEqual([
    'SET a 1\nINCR a\n\nSELECT 3\nDEL a\n',
    [],
  ]);
  await expectAccessible(page);
  await prompt.press('Enter');
  await expect
    .poll(() => repliesOn(page))
    .toEqual(['OK', '2', 'Not sent: choose the database above.', 'Not sent: an earlier line has failed.']);
  expect(await send(node, 'GET', 'a')).toBe('2');
});

test('a flush among pasted lines asks before any of them runs', async () => {
  const page = await visit(node, '#command');
  const prompt = page.getByRole('textbox');
  await paste(prompt, 'SET a 1\nflushall\nSET b 2');
  await prompt.press('Enter');
  await click(page, 'Cancel');
  expect(await repliesOn(page)).toEqual([]);
  await prompt.press('Enter');
  await confirm(page);
  await expect.poll(() => repliesOn(page)).toEqual(['OK', 'OK', 'OK']);
  expect(await send(node, 'KEYS', '*')).toEqual(['b']);
});

test('a reply is shown although the user has been to another page meanwhile', async () => {
  const page = await visit(node, '#command');
  const { promise: isBack, resolve } = Promise.withResolvers<void>();
  await page.route(/v1\/command/, (route) => isBack.then(() => route.continue()));
  await page.getByRole('textbox').pressSequentially('PING\n');
  await go(page, 'Slow log');
  await go(page, 'Command line');
  await page.getByRole('textbox').waitFor();
  resolve();
  await waitForText(page, 'PONG');
});

test('a half-typed line returns after the history, and after another page', async () => {
  const page = await visit(node, '#command');
  const prompt = page.getByRole('textbox');
  await prompt.pressSequentially('PING\nGET ha');
  await prompt.press('ArrowUp');
  expect(await prompt.inputValue()).toBe('PING');
  await prompt.press('ArrowDown');
  expect(await prompt.inputValue()).toBe('GET ha');
  await go(page, 'Slow log');
  await go(page, 'Command line');
  expect(await prompt.inputValue()).toBe('GET ha');
});

test('the replies stay where the user has scrolled to, while the session is polled', async () => {
  const page = await visit(node, '#command');
  await paste(page.getByRole('textbox'), `${'PING\n'.repeat(20)}ECHO last`);
  await page.keyboard.press('Enter');
  await expect.poll(() => repliesOn(page)).toContainEqual(expect.stringContaining('last'));
  const log = `document.querySelector('[role=log]')`;
  expect(await page.evaluate(`${log}.scrollTop`)).toBeGreaterThan(0);
  await page.evaluate(`${log}.scrollTo(0, 0)`);
  // The second poll begins after the first has been rendered.
  for (const _poll of [1, 2]) await page.waitForRequest(/console\/session/);
  expect(await page.evaluate(`${log}.scrollTop`)).toBe(0);
});
