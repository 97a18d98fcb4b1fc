/** The editors store what was typed, once, and overwrite nothing that the user has not seen. */
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  expectAccessible,
  fieldOf,
  go,
  insist,
  loseNextResponse,
  openKey,
  paste,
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

const PATH = String.raw`C:\x64\app.exe`;

test('a typed path and pasted lines are stored as they are, in a value with a CRLF', async () => {
  await send(node, 'HSET', 'cfg', 'crlf', ' a\r\nb\n');
  const page = await visit(node, '#keys?key=cfg');
  await click(page, 'Edit crlf');
  await fieldOf(page, 'Value').press('ControlOrMeta+End');
  await page.keyboard.type(PATH);
  await paste(fieldOf(page, 'Value'), '\r\ncd C:\\x64\r\n');
  await confirm(page);
  expect(await send(node, 'HGET', 'cfg', 'crlf')).toBe(` a\r\nb\n${PATH}\r\ncd C:\\x64\r\n`);
  await waitForText(page.getByRole('table', { name: 'Elements' }), PATH);
});

test('a string that shrinks while its second page is open is edited with its real value', async () => {
  await send(node, 'SET', 'k', 'x'.repeat(100_000));
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Next');
  await waitForText(page, 'Bytes 65,536 to 100,000');
  await send(node, 'SET', 'k', 'short');
  await click(page, 'Refresh');
  await click(page, 'Edit');
  expect(await fieldOf(page, 'Value').inputValue()).toBe('short');
});

test('Enter in the untouched dialog for a TTL leaves a key with its lease', async () => {
  const lease = await send(node, 'KVORUM.LEASE', 'GRANT', 600_000);
  await send(node, 'SET', 'k', 'v', 'LEASE', lease);
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Set TTL');
  await page.keyboard.press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
  expect(await send(node, 'KVORUM.LEASE', 'OF', 'k')).toBe(lease);
});

test('an element is added once if the user tries again after a lost response', async () => {
  await send(node, 'RPUSH', 'k', 'a');
  const page = await visit(node, '#keys?key=k');
  await loseNextResponse(page, /v1\/transaction/);
  await click(page, 'Add element');
  await confirm(page, { Value: 'b' }, 'may have been applied');
  await confirm(page);
  await waitForText(page, 'The element is added');
  expect(await send(node, 'LRANGE', 'k', 0, -1)).toEqual(['a', 'b']);
});

test('an edit conflicts only with a change of its own field, which it shows and overwrites on request', async () => {
  await send(node, 'HSET', 'k', 'name', 'old', 'hits', '0');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit name');
  await send(node, 'HINCRBY', 'k', 'hits', '1');
  await confirm(page, { Value: 'first' });
  await waitForText(openKey(page), 'first');
  await click(page, 'Edit name');
  await send(node, 'HSET', 'k', 'name', 'theirs');
  await confirm(page, { Value: 'second' }, 'Another client has changed this value');
  expect(await page.getByRole('group', { name: 'Stored now' }).innerText()).toBe('theirs');
  expect(await send(node, 'HGET', 'k', 'name')).toBe('theirs');
  await expectAccessible(page);
  await insist(page);
  expect(await send(node, 'HGETALL', 'k')).toEqual({ name: 'second', hits: '1' });
});

test.each(['Escape', 'Back', 'Cancel'])('%s drops a draft only after a question', async (way) => {
  await send(node, 'SET', 'k', 'old');
  const page = await visit(node, '#keys');
  await go(page, 'k');
  await click(page, 'Edit');
  await fieldOf(page, 'Value').fill('draft');
  const leave = async (): Promise<void> => {
    if (way === 'Escape') await page.keyboard.press('Escape');
    else await (way === 'Back' ? page.goBack() : click(page, 'Cancel'));
    await waitForText(page, 'Discard what you have entered?');
  };
  await leave();
  await click(page, 'Keep editing');
  expect(await openKey(page).locator('h2').allInnerTexts()).toEqual(['k']);
  expect([await fieldOf(page, 'Value').inputValue(), page.url()]).toEqual([
    'draft',
    expect.stringContaining('key=k'),
  ]);
  await leave();
  await click(page, 'Discard');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  if (way === 'Back') await waitForText(page, 'Choose a key');
  expect(await send(node, 'GET', 'k')).toBe('old');
});
