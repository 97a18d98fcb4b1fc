/** A page offers only what its user may do, and a draft outlasts a new login. */
import { readFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  expectAccessible,
  fieldOf,
  freeze,
  go,
  openKey,
  send,
  signIn,
  visit,
  waitForText,
} from './browser.ts';

const cluster = suiteCluster(1, ['--password', 'secret']);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'FLUSHALL')));

async function visitAsAnn(rules: string, hash = ''): Promise<Page> {
  await send(node, 'ACL', 'SETUSER', 'ann', 'reset', 'on', '>pw', ...rules.split(' '));
  const page = await visit(node, hash);
  await signIn(page, 'ann', 'pw');
  await page.getByRole('navigation').waitFor();
  return page;
}

const changesOn = (page: Page): Promise<string[]> =>
  page
    .getByRole('button', { name: /^(New|Edit|Add|Append|Remove|Delete|Set|Rename|Revoke)/ })
    .allInnerTexts();

test('a user without INFO lands on the keys, and is not offered the pages that would refuse', async () => {
  const page = await visitAsAnn('~* +@read');
  expect(await page.getByRole('heading', { level: 1 }).innerText()).toBe('Keys');
  expect(await page.getByRole('navigation').getByRole('link').allInnerTexts()).toEqual([
    'Keys',
    'Memory',
    'Largest keys',
    'Locks and leases',
    'Command line',
  ]);
});

test.each(['~* +@read', '%R~* +@all'])('a user with %s is offered no change of a key', async (rules) => {
  await send(node, 'SET', 'text', 'content', 'EX', '1000');
  await send(node, 'HSET', 'hash', 'f', 'content');
  await send(node, 'JSON.SET', 'document', '$', '["content"]');
  await send(node, 'SET', 'folder:1', 'v');
  const page = await visitAsAnn(rules, '#keys');
  for (const key of ['text', 'hash', 'document']) {
    await go(page, key);
    await page.getByRole('heading', { name: key }).waitFor();
    await waitForText(openKey(page), 'content');
    expect(await changesOn(page)).toEqual([]);
  }
  await expectAccessible(page);
});

test('changes are offered for the keys and the commands that the user may write', async () => {
  for (const key of ['ann', 'bob']) await send(node, 'HSET', key, 'f', `of ${key}`);
  const page = await visitAsAnn('%R~* ~ann* +@read +@hash', '#keys?key=bob');
  await waitForText(page, 'of bob');
  expect(await changesOn(page)).toEqual(['New key']);
  await go(page, 'ann');
  await waitForText(page, 'of ann');
  expect(await changesOn(page)).toEqual(['New key', 'Add element', 'Edit', 'Remove']);
});

test("the manual's permissions are enough to see and edit a string and a hash", async () => {
  await send(node, 'SET', 'text', 'old');
  await send(node, 'HSET', 'hash', 'f', 'old');
  const manual = readFileSync(new URL('../../../docs/operations/console.md', import.meta.url), 'utf8');
  const listed = /^\| Keys \|.*/m.exec(manual)![0].match(/(?<=`)[A-Z.]+(?=`)/g)!;
  const commands = [...listed, 'SET', 'HSETEX'].map((name) => `+${name}`);
  const page = await visitAsAnn(`~* ${commands.join(' ')}`, '#keys');
  for (const [key, button] of [
    ['text', 'Edit'],
    ['hash', 'Edit f'],
  ] as const) {
    await go(page, key);
    await click(page, button);
    await confirm(page, { Value: 'new' });
  }
  expect([await send(node, 'GET', 'text'), await send(node, 'HGET', 'hash', 'f')]).toEqual(['new', 'new']);
});

test('for a user who may not read one field, an edit depends on the whole key', async () => {
  await send(node, 'HSET', 'k', 'f', 'old');
  const page = await visitAsAnn('~* +@all -hget', '#keys?key=k');
  await click(page, 'Edit f');
  await send(node, 'HSET', 'k', 'f', 'theirs');
  await confirm(page, { Value: 'mine' }, 'Another client has changed this key');
  expect(await send(node, 'HGET', 'k', 'f')).toBe('theirs');
});

test('a draft waits while its user signs in with a new password', async () => {
  await send(node, 'SET', 'k', 'old');
  const page = await visitAsAnn('~* +@all', '#keys?key=k');
  await click(page, 'Edit');
  await fieldOf(page, 'Value').fill('draft');
  await send(node, 'ACL', 'SETUSER', 'ann', 'resetpass', '>new');
  await waitForText(page, 'You were signed out');
  await signIn(page, 'ann', 'new');
  expect(await fieldOf(page, 'Value').inputValue()).toBe('draft');
  await confirm(page);
  expect(await send(node, 'GET', 'k')).toBe('draft');
});

test('another user does not get that draft', async () => {
  const page = await visitAsAnn('~* +@all', '#keys');
  await click(page, 'New key');
  await fieldOf(page, 'Value').fill('draft');
  await send(node, 'ACL', 'DELUSER', 'ann');
  await waitForText(page, 'to continue your unsaved change');
  await expectAccessible(page);
  await signIn(page, 'default', 'secret');
  await page.getByRole('navigation').waitFor();
  expect(await page.locator('dialog').count()).toBe(0);
});

test('signing out removes the data without a response from the node', async () => {
  await send(node, 'SET', 'k', 'confidential');
  const page = await visitAsAnn('~* +@all', '#keys?key=k');
  await waitForText(page, 'confidential');
  freeze(node);
  await click(page, 'Sign out');
  expect(await page.content()).not.toContain('confidential');
});
