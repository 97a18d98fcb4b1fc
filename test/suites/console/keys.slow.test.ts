/** The key browser's tree, searches, links and bulk deletion, and the views of ordered types. */
import type { Page } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  expectAccessible,
  go,
  loseNextResponse,
  post,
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

const set = (...keys: unknown[]) => send(node, 'MSET', ...keys.flatMap((key) => [key, 'v']));
const numbered = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => `${prefix}${1000 + at}`);

function expectRows(page: Page, beginnings: readonly string[], table = 'Keys'): Promise<void> {
  const shown = async () =>
    (await rowsOf(page, table)).map((row, at) => row.slice(0, beginnings[at]?.length));
  return expect.poll(shown).toEqual(beginnings);
}

test('the tree counts, filters and pages its folders, and follows changes', async () => {
  await set(...numbered('user:', 250), 'svc/api/1', 'svc/db', 'top');
  await send(node, 'ZADD', 'user:rank:all', '1', 'm');
  await send(node, 'EXPIRE', 'svc/db', '864000');
  const page = await visit(node, '#keys');
  await expectRows(page, ['svc/ 2 keys', 'user: 251 keys', 'top String –']);
  await click(page, 'svc/');
  await expectRows(page, ['svc/', 'svc/api/ 1 key', 'svc/db String 10 d', 'user:', 'top']);
  await expectAccessible(page);
  await click(page, 'svc/');
  await click(page, 'user:');
  await waitForText(page, 'user:1098');
  await click(page, 'Next');
  await expectRows(page, [
    'svc/',
    'user: 251',
    ...numbered('user:', 199).slice(99),
    'Previous Page 2',
    'top',
  ]);
  await page.getByLabel('Glob').check();
  await page.getByLabel('Prefix or pattern').fill('*[a]*');
  await expectRows(page, ['svc/ 1 key', 'user: 1 key']);
  await page.getByLabel('Layout').selectOption('Flat list');
  await page.getByLabel('Show').selectOption('Sorted set');
  await expectRows(page, ['user:rank:all Sorted set']);
  await go(page, 'user:rank:all');
  await expectRows(page, ['m 1'], 'Elements');
  await send(node, 'ZADD', 'user:rank:all', '2', 'n');
  await send(node, 'ZADD', 'late', '1', 'm');
  await expectRows(page, ['late', 'user:rank:all']);
  await expectRows(page, ['m 1', 'n 2'], 'Elements');
  await click(page, 'Highest first');
  await expectRows(page, ['n 2', 'm 1'], 'Elements');
});

test('a link restores the database, the search and a key of any bytes', async () => {
  const key = { base64: btoa('a&b=%41 #?\xff:<i>') };
  await post(node, '/v1/command?db=3', ['SET', key, 'linked']);
  await post(node, '/v1/command?db=3', ['SET', 'other', 'v']);
  const page = await visit(node, '#keys?db=3');
  await page.getByLabel('Prefix or pattern').fill('a&b*');
  await waitForText(page, '1 matching key');
  await click(page, String.raw`a&b=%41 #?\xff:`);
  await go(page, String.raw`a&b=%41 #?\xff:<i>`);
  await page.reload();
  await waitForText(page, 'linked');
  await expectRows(page, [String.raw`a&b=%41 #?\xff: 1 key`, String.raw`a&b=%41 #?\xff:<i> String`]);
  await click(page, 'Delete');
  await page.goto(`${urlOf(node)}/#keys`);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
});

test('bulk deletion deletes the keys of its preview, and spares those created or changed since', async () => {
  const long = `a*[b]:${'n'.repeat(700_000)}`;
  await set(...numbered('a*[b]:', 600), { base64: btoa('a*[b]:\xff') }, 'ab:1', 'a*[b]');
  for (const end of 'wxyz') await set(long + end);
  await post(node, '/v1/command?db=1', ['SET', 'a*[b]:1001', 'v']);
  const page = await visit(node, '#keys');
  await click(page, 'Delete a*[b]:');
  await waitForText(page, '605 keys will be deleted');
  await expectAccessible(page);
  await set('a*[b]:1000', 'a*[b]:new');
  await confirm(page, { 'Type the number': '600' }, 'Type 605');
  await confirm(page, { 'Type the number': '605' });
  await waitForText(page, 'Deleted 604 keys. Skipped 1');
  expect(((await send(node, 'KEYS', '*')) as string[]).sort()).toEqual([
    'a*[b]',
    'a*[b]:1000',
    'a*[b]:new',
    'ab:1',
  ]);
  expect(await (await post(node, '/v1/command?db=1', ['DBSIZE'])).json()).toEqual({ result: 1 });
  expect((await post(node, '/v1/console/delete', { keys: [['\u0161b:1', 1]] })).status).toBe(400);
});

test('a bulk deletion that is resumed after a lost response counts its own deletions', async () => {
  await set(...numbered('job:', 10));
  const page = await visit(node, '#keys');
  await loseNextResponse(page, /console\/delete/);
  await click(page, 'Delete job:');
  await waitForText(page, '10 keys will be deleted');
  await set('job:1000');
  await confirm(page, {}, 'may have been applied');
  await confirm(page);
  expect(await page.locator('.toast').innerText()).toMatch(/^Deleted 9 keys. Skipped 1 /);
});

test('a stream shows the times of its entries in both orders, and its consumer groups', async () => {
  for (const id of ['1700000000123-0', '1700000000456-0']) await send(node, 'XADD', 's', id, 'f', 'v');
  await send(node, 'XGROUP', 'CREATE', 's', '<u>mailers', '0');
  await send(node, 'XREADGROUP', 'GROUP', '<u>mailers', 'ann', 'COUNT', '1', 'STREAMS', 's', '>');
  const page = await visit(node, '#keys?key=s');
  await expectRows(page, ['1700000000456-0 2023-11-1', '1700000000123-0'], 'Elements');
  await waitForText(page, /:20\.456$/);
  await click(page, 'Oldest first');
  await expectRows(page, ['1700000000123-0', '1700000000456-0'], 'Elements');
  await click(page, 'Consumer groups');
  await click(page, '<u>mailers');
  await expectRows(page, ['ann 1'], 'Consumers');
  await expectRows(page, ['1700000000123-0 ann 1'], 'Pending entries');
  await expectAccessible(page);
});

test("a folder's count and its button follow its name, instead of filling the columns of keys", async () => {
  await set('u:1', 'u:2');
  const page = await visit(node, '#keys');
  await page.setViewportSize({ width: 1600, height: 900 });
  const table = page.getByRole('table', { name: 'Keys' });
  const types = (await table.getByRole('columnheader', { name: 'Type' }).boundingBox())!;
  for (const text of ['2 keys', 'Delete'])
    expect((await table.getByText(text).boundingBox())!.x).toBeLessThan(types.x);
});

test('on a phone, the navigation is one row that shows the current page', async () => {
  const page = await visit(node, '#keys');
  await page.setViewportSize({ width: 375, height: 667 });
  expect((await page.getByRole('banner').boundingBox())!.height).toBeLessThan(70);
  await page.goto(`${urlOf(node)}/#command`);
  await page.getByRole('heading', { name: 'Command line' }).waitFor();
  const { x, width } = (await page.getByRole('link', { name: 'Command line' }).boundingBox())!;
  expect(x + width).toBeLessThanOrEqual(375);
  const overflowing = `[...document.querySelectorAll('.brand, nav a')].filter((each) => each.scrollWidth > each.clientWidth).length`;
  expect(await page.evaluate(overflowing)).toBe(0);
});
