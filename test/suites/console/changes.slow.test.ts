/** A change applies to the key and the value that the user saw. */
import type { Page } from 'playwright-core';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  discard,
  expectAccessible,
  fieldOf,
  go,
  insist,
  loseNextResponse,
  openKey,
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

const focused = (page: Page) => page.evaluate('document.activeElement.tagName');

async function run(lines: string): Promise<void> {
  for (const line of lines.split('; ')) await send(node, ...line.split(' '));
}

test.each([
  ['Set TTL', 'SET k old', 'DEL k; SET k new', { Seconds: '5' }],
  ['Remove TTL', 'SET k old EX 100', 'DEL k; SET k new EX 100', {}],
  ['Delete', 'SET k old', 'DEL k; SET k new', {}],
  ['Rename', 'SET k old', 'DEL k; SET k new', { Name: 'other' }],
  ['Add element', 'HSET k a 1', 'DEL k; HSET k a 1', { Field: 'c' }],
  ['Edit', 'SET k old', 'SET k new', { Value: 'mine' }],
  ['Edit 0', 'RPUSH k retry retry done', 'LPUSH k retry', { Value: 'skip' }],
  ['Remove 0', 'RPUSH k retry retry done', 'LPUSH k retry', {}],
  ['Remove a', 'ZADD k 1 a', 'ZADD k 2 a', {}],
])(
  '%s after "%s" names its key, and applies after "%s" only on request',
  async (button, before, meanwhile, fields) => {
    await run(before);
    const page = await visit(node, '#keys?key=k');
    await click(openKey(page), button);
    await run(meanwhile);
    const version = await send(node, 'KVORUM.VERSION', 'k');
    // The page behind the dialog catches up after the first attempt, which must not affect the second.
    for (const _attempt of [1, 2]) await confirm(page, fields, 'Another client');
    expect(await send(node, 'KVORUM.VERSION', 'k')).toEqual(version);
    await waitForText(page.getByRole('dialog'), 'k in database 0');
    await insist(page);
    expect(await send(node, 'KVORUM.VERSION', 'k')).not.toEqual(version);
  },
);

test.each([
  ['Edit', 'SET k v EX 100'],
  ['Set TTL', 'SET k v EX 100'],
  ['Rename', 'SET k v'],
  ['Add element', 'RPUSH k a'],
])('the untouched dialog %s changes nothing', async (button, write) => {
  await run(write);
  const version = await send(node, 'KVORUM.VERSION', 'k');
  const page = await visit(node, '#keys?key=k');
  await click(page, button);
  await confirm(page);
  expect(await send(node, 'KVORUM.VERSION', 'k')).toEqual(version);
});

test('an element that is too long to send back is removed only if it is unchanged', async () => {
  await send(node, 'HSET', 'k', 'a', 'x'.repeat(100_000), 'b', 'x'.repeat(100_000));
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Remove a');
  await send(node, 'HSET', 'k', 'c', '1');
  await confirm(page);
  await click(page, 'Remove b');
  await send(node, 'HSET', 'k', 'b', `${'x'.repeat(99_999)}y`);
  await confirm(page, {}, 'Another client');
  expect(await send(node, 'HKEYS', 'k')).toEqual(['b', 'c']);
});

test('the page compares an element itself while the cluster cannot', async () => {
  await send(node, 'HSET', 'k', 'a', '1', 'b', '1');
  const page = await visit(node, '#keys?key=k');
  await page.route(/v1\/transaction/, (route) =>
    route.request().postData()?.includes('"field"')
      ? route.fulfill({ status: 409, json: { code: 'version' } })
      : route.continue(),
  );
  await click(page, 'Edit a');
  await send(node, 'HSET', 'k', 'b', '2');
  await confirm(page, { Value: 'mine' });
  await click(page, 'Edit b');
  await send(node, 'HSET', 'k', 'b', '3');
  await confirm(page, { Value: 'mine' }, 'Another client');
  expect(await send(node, 'HGETALL', 'k')).toEqual({ a: 'mine', b: '3' });
});

test('a draft is read-only while its write is undecided, and free once no retry can find out', async () => {
  await run('SET k old');
  const page = await visit(node, '#keys?key=k');
  await loseNextResponse(page, /v1\/transaction/);
  await click(page, 'Edit');
  await confirm(page, { Value: 'mine' }, 'Retry finds out');
  const field = fieldOf(page, 'Value');
  expect([await field.isEnabled(), await field.isEditable()]).toEqual([true, false]);
  await click(page, 'Cancel');
  await waitForText(page, 'The change may still be applied');
  await click(page, 'Keep open');
  await page.route(/v1\/transaction/, (route) => route.fulfill({ status: 409, json: { code: 'HORIZON' } }));
  await confirm(page, {}, 'Check before you repeat it');
  expect(await field.isEditable()).toBe(true);
});

test('an edit of an element that was found by its index does not hit an equal neighbour', async () => {
  await run('RPUSH k a x x');
  const page = await visit(node, '#keys?key=k');
  await page.getByLabel('Find an element').fill('1');
  await expect.poll(() => rowsOf(page, 'Elements')).toEqual(['1 x EditRemove']);
  await click(page, 'Edit 1');
  await run('LPOP k');
  await confirm(page, { Value: 'mine' }, 'Another client');
  expect(await send(node, 'LRANGE', 'k', 0, -1)).toEqual(['x', 'x']);
});

test('a key shows that its lease may end before its TTL', async () => {
  await send(
    node,
    'SET',
    'k',
    'v',
    'EX',
    864_000,
    'LEASE',
    await send(node, 'KVORUM.LEASE', 'GRANT', 600_000),
  );
  const page = await visit(node, '#keys?key=k');
  await waitForText(openKey(page), 'with its lease, at the latest in 10 d');
  await expect.poll(() => rowsOf(page, 'Keys')).toEqual([expect.stringContaining('by lease')]);
});

test('removing a TTL detaches a key only from the lease that the dialog names', async () => {
  const lease = await send(node, 'KVORUM.LEASE', 'GRANT', 600_000);
  await run('SET k v EX 1000');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Remove TTL');
  await send(node, 'KVORUM.LEASE', 'ATTACH', lease, 'k');
  await confirm(page, {}, 'changed the lease');
  await click(page, 'Cancel');
  await waitForText(page, 'with its lease');
  await click(page, 'Remove TTL');
  await waitForText(page, `detaches the key from lease ${Number(lease)}`);
  await confirm(page);
  expect([await send(node, 'TTL', 'k'), await send(node, 'KVORUM.LEASE', 'OF', 'k')]).toEqual([-1, null]);
});

test('a field shows its TTL', async () => {
  await run('HSETEX k EX 864000 FIELDS 1 brief v; HSET k lasting v');
  const page = await visit(node, '#keys?key=k');
  await expect
    .poll(() => rowsOf(page, 'Elements'))
    .toEqual(['brief expires in 10 d v EditRemove', 'lasting v EditRemove']);
});

test('with Live off, the dialog for a TTL offers no old number', async () => {
  await run('SET k v EX 1000');
  const page = await visit(node, '#keys?key=k');
  await page.getByLabel('Live').uncheck();
  await click(page, 'Set TTL');
  expect(await fieldOf(page, 'Seconds').inputValue()).toBe('');
});

test('a new key can be a JSON document', async () => {
  const page = await visit(node, '#keys');
  await click(page, 'New key');
  await page.getByLabel('Type').selectOption('JSON');
  await confirm(page, { Name: 'k', Value: '{"a": 1}' });
  expect(await send(node, 'JSON.GET', 'k')).toBe('{"a":1}');
});

test('an integer that a document would round is rejected', async () => {
  await run('JSON.SET k $ [1]');
  const page = await visit(node, '#keys?key=k');
  await click(page, 'Edit');
  await confirm(page, { Value: '[98765432109876543210]' }, '98765432109876543210 would be rounded');
  await confirm(page, { Value: '[18446744073709551615]' });
  expect(await send(node, 'JSON.GET', 'k')).toBe('[18446744073709551615]');
});

test('one element of a long document is edited by its path, but not several', async () => {
  await send(
    node,
    'JSON.SET',
    'k',
    '$',
    JSON.stringify({ text: 'x'.repeat(70_000), items: [{ n: 1 }, { n: 2 }] }),
  );
  const page = await visit(node, '#keys?key=k');
  const enter = async (path: string): Promise<void> => {
    await page.getByLabel('Path').fill(path);
    await page.getByLabel('Path').press('Enter');
  };
  await enter('$.items[?(@.n == 2)]');
  await click(page, 'Edit');
  await confirm(page, { Value: '{"n": 3}' });
  expect(await send(node, 'JSON.GET', 'k', 'items')).toBe('[{"n":1},{"n":3}]');
  await enter('items[*].n');
  await waitForText(page, 'The path matches 2 values');
  expect(await page.getByRole('button', { name: 'Edit' }).count()).toBe(0);
});

test('an edit is conditional on the value on the screen, while a newer one is still loading', async () => {
  await send(node, 'SET', 'k', 'old');
  const page = await visit(node, '#keys?key=k');
  await waitForText(page, /^old$/);
  const { promise: isLoading, resolve } = Promise.withResolvers<void>();
  await page.route(/v1\/command/, (route) =>
    route.request().postData()?.includes('GETRANGE') ? resolve() : route.continue(),
  );
  await send(node, 'SET', 'k', 'theirs');
  await isLoading;
  await click(page, 'Edit');
  await page.route(/v1\/command/, (route) => route.continue());
  await confirm(page, { Value: 'old, edited' }, 'Another client');
});

test("a user's changes do not conflict with each other, even if the page is not live", async () => {
  await send(node, 'RPUSH', 'k', 'a');
  const page = await visit(node, '#keys?key=k');
  await page.getByLabel('Live').uncheck();
  for (const Value of ['b', 'c', 'd']) {
    await click(page, 'Add element');
    await confirm(page, { Value });
  }
  expect(await send(node, 'LRANGE', 'k', 0, -1)).toEqual(['a', 'b', 'c', 'd']);
});

test('a dialog closes when the user goes back', async () => {
  await send(node, 'MSET', 'a', '1', 'b', '2');
  const page = await visit(node, '#keys?key=a');
  await go(page, 'b');
  await waitForText(page.getByRole('group', { name: 'Content' }), '2');
  await click(page, 'Edit');
  await expectAccessible(page);
  await page.goBack();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await go(page, 'Overview');
  await click(page, 'Add a node');
  await page.goBack();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
});

test('a key needs a name, and a delayed search does not close its dialog', async () => {
  await send(node, 'SET', 'k', 'v');
  const page = await visit(node, '#keys?key=k');
  await page.getByLabel('Prefix or pattern').fill('k');
  await click(page, 'New key');
  await waitForText(page, '1 matching key');
  await confirm(page, { Value: 'v' }, 'Enter a name');
  await discard(page);
  await click(page, 'Rename');
  await confirm(page, { Name: '' }, 'Enter a name');
  expect(await send(node, 'KEYS', '*')).toEqual(['k']);
});

test('the question for FLUSHDB names the database', async () => {
  const page = await visit(node, '#command?db=3');
  await page.getByRole('textbox').pressSequentially('flushdb\n');
  await waitForText(page.getByRole('dialog'), 'Delete all keys of database 3?');
});

test('brackets in a search are literal, unless it is a glob', async () => {
  await send(node, 'MSET', 'cache[1]:a', 'v', 'cache[1]:b', 'v', 'cache1:a', 'v');
  const page = await visit(node, '#keys?by=&match=cache[1]:');
  const names = async () => (await rowsOf(page, 'Keys')).map((row) => row.split(' ')[0]);
  await expect.poll(names).toEqual(['cache[1]:a', 'cache[1]:b']);
  await page.getByLabel('Prefix or pattern').fill('cache[1]:*a');
  await expect.poll(names).toEqual(['cache[1]:a']);
  await page.getByLabel('Glob').check();
  await expect.poll(names).toEqual(['cache1:a']);
  await page.getByLabel('Glob').uncheck();
  await expect.poll(names).toEqual(['cache[1]:a']);
  await click(page, 'Delete matching keys');
  await waitForText(page, '1 key will be deleted');
  await confirm(page);
  expect(await send(node, 'MGET', 'cache[1]:a', 'cache[1]:b', 'cache1:a')).toEqual([null, 'v', 'v']);
});

test('a document is measured without its indentation, and a longer one says why it has no editor', async () => {
  const documentOf = (length: number) => JSON.stringify(Array.from({ length }, () => ({ a: [1] })));
  await send(node, 'JSON.SET', 'short', '$', documentOf(3600));
  await send(node, 'JSON.SET', 'long', '$', JSON.stringify(['x'.repeat(70_000)]));
  const page = await visit(node, '#keys?key=short');
  await click(page, 'Edit');
  await fieldOf(page, 'Value').press('Space');
  await confirm(page);
  expect(await send(node, 'JSON.GET', 'short')).toBe(documentOf(3600));
  await go(page, 'long');
  await waitForText(page, 'too long to be edited');
});

test.each([
  ['HSET', (at: number) => [`e${at}`, at], 'e4321', 'e4321 4321'],
  ['SADD', (at: number) => [`e${at}`], 'e4321', 'e4321'],
  ['ZADD', (at: number) => [at, `e${at}`], 'e4321', 'e4321 4321'],
  ['RPUSH', (at: number) => [`e${at}`], 'e4321', '4321 e4321'],
  ['RPUSH', (at: number) => [`e${at}`], '4321', '4321 e4321'],
  ['XADD', (at: number) => (at === 0 ? ['5-1', 'f', 'v'] : []), '5-1', '5-1 f: v'],
])('an element from %s can be looked up and removed (%#)', async (command, argsOf, sought, row) => {
  await send(node, command, 'k', ...Array.from({ length: 5000 }, (_, at) => argsOf(at)).flat());
  const page = await visit(node, '#keys?key=k');
  await page.getByLabel('Find an element').fill('missing');
  await waitForText(page, 'No element has this');
  await page.getByLabel('Find an element').fill(sought);
  await expect.poll(() => rowsOf(page, 'Elements')).toEqual([expect.stringMatching(`^${row} `)]);
  await page.getByRole('button', { name: 'Remove' }).click();
  await confirm(page);
  await expect.poll(() => rowsOf(page, 'Elements')).not.toContainEqual(expect.stringMatching(`^${row} `));
});

test('the focus stays on the page after an element, a key or a folder is deleted', async () => {
  await send(node, 'SADD', 'k', 'a', 'b');
  await send(node, 'SET', 'folder:1', 'v');
  const page = await visit(node, '#keys');
  await go(page, 'k');
  for (const [button, gone] of [
    ['Remove a', 'a'],
    ['Delete', 'k'],
    ['Delete folder:', 'folder:'],
  ] as const) {
    await click(page, button);
    if (gone === 'folder:') await waitForText(page, 'will be deleted');
    await confirm(page);
    await expect.poll(() => page.getByText(gone, { exact: true }).count()).toBe(0);
    expect(await focused(page)).toBe('SECTION');
  }
});

test('the arrow keys go through the list of databases', async () => {
  const page = await visit(node, '#command');
  await page.getByRole('textbox').waitFor();
  await page.getByLabel('Database').focus();
  for (const database of [1, 2]) {
    const loaded = page.waitForResponse(/console\/commands/);
    await page.keyboard.press('ArrowDown');
    await loaded;
    await page.getByRole('textbox').waitFor();
    expect([page.url().split('#')[1], await focused(page)]).toEqual([`command?db=${database}`, 'SELECT']);
  }
});

test('Largest keys has its open key in the URL', async () => {
  await send(node, 'SET', 'k', 'the value');
  const page = await visit(node, '#largest');
  await click(page, 'k');
  await waitForText(page, 'the value');
  await page.reload();
  await waitForText(page, 'the value');
});
