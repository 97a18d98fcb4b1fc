/** The console of a cluster with two shards. */
import { expect, onTestFinished, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import { leaveTransactionOpen } from '../../support/nodes/open-transaction.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { click, confirm, expectAccessible, go, post, rowsOf, send, waitForText, visit } from './browser.ts';

test('shows the shards, a migration with its progress, and the keys of both shards', async () => {
  const sharded = await Sharded.start(2, 1);
  onTestFinished(() => sharded.stop());
  const [main, s2] = [await sharded.leader('main'), await sharded.leader('s2')];
  // The slots of the tags a, b and c are 15495, 3300 and 7365.
  await call(main, 'SET', '{a}moved', 'far');
  await call(main, 'SET', '{b}stays', 'near');
  const fill = "for i = 1, 300 do redis.call('SET', '{c}' .. i, string.rep('x', 10000)) end";
  await call(main, 'EVAL', fill, '1', '{c}');
  await sharded.move('8192-16383', 's2');
  await sharded.ask('POST', '/move', { slots: '7365', to: 's2', bytesPerSecond: 16_384 });
  await until('keys to arrive', async () => ((await sharded.lastMove())?.keys ?? 0) > 0);

  const page = await visit(s2);
  await waitForText(page, 'Overview of shard s2');
  await go(page, 'Shards');
  const card = page.getByRole('article', { name: 'main' });
  await waitForText(card, '0-8191');
  await waitForText(card, '301');
  expect(await card.getByRole('link').getAttribute('href')).toBe(urlOf(main));
  await waitForText(page.getByRole('row', { name: /copying/ }), /\d+ % · \d+ key/);
  await waitForText(page.getByRole('row', { name: /done/ }), '8192-16383');
  await waitForText(page.getByRole('region', { name: 'Totals' }), '302');
  await page.getByRole('img', { name: 's2 owns 8,192 slots: 8192-16383' }).waitFor();
  await waitForText(card, /\d\/s/);
  await expectAccessible(page);

  // Keys that have been copied to the target stay hidden until their slot is cut over.
  const largest = await post(s2, '/v1/console/largest', { from: 0 });
  expect(await largest.json()).toMatchObject({ keys: [{ key: '{a}moved' }] });

  await go(page, 'Command line');
  await page.getByRole('main').getByRole('textbox').fill('GET {b}stays');
  await page.keyboard.press('Enter');
  await waitForText(page, '"near"');
  await go(page, 'Keys');
  await waitForText(page, '{a}moved');
  await page.getByText('{b}stays').click();
  await waitForText(page, 'near');
  await waitForText(page, /^302 keys$/);
  await page.getByLabel('Glob').check();
  await page.getByLabel('Prefix or pattern').fill('{[ac]}*');
  await waitForText(page, '301 matching keys');
  await click(page, 'Delete matching keys');
  await waitForText(page, '301 keys will be deleted');
  await confirm(page, { 'Type the number': '301' });
  expect(await send(s2, 'KEYS', '*')).toEqual(['{b}stays']);

  await send(s2, 'PEXPIREAT', '{b}stays', '9000000000000');
  await waitForText(page, /^in [\d,]+ d$/);
  for (const name of ['{a}renamed', '{b}stays']) {
    await click(page, 'Rename');
    await confirm(page, { Name: name });
    await page.getByRole('heading', { name }).waitFor();
    expect(await send(s2, 'KEYS', '*')).toEqual([name]);
    expect([await send(s2, 'GET', name), await send(s2, 'PEXPIRETIME', name)]).toEqual(['near', 9e12]);
  }

  await send(main, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '~{a}*', '+@all');
  await send(main, 'SET', '{a}hers', '1');
  const query = { prefix: '', pattern: '', type: '', lease: 0, from: 0, to: 4096, purpose: 'read' };
  const names = await post(s2, '/v1/console/names', query, 'ann:pw');
  expect(await names.json()).toMatchObject({ parts: [{ matched: 0, keys: [] }, { matched: 1 }] });

  const lease = await send(s2, 'KVORUM.LEASE', 'GRANT', '600000');
  for (const name of ['{a}lock', '{b}lock']) await send(s2, 'KVORUM.LOCK', name, lease);
  await go(page, 'Locks and leases');
  for (const text of ['{a}lock', '{b}lock', 'of 10 min']) await waitForText(page, text);

  // The keys of the migration are deleted, so it ends after its current pause.
  await until('the migration to end', async () => (await sharded.lastMove())?.phase === 'done');
  await sharded.shards.get('main')!.kill(main);
  await go(page, 'Shards');
  await waitForText(card, 'unreachable');
  await waitForText(page, '8,191 slots unavailable');
  await page.getByRole('img', { name: 'Unavailable: 0-7364, 7366-8191' }).waitFor();
  await expectAccessible(page);
});

test('shows a transaction that stays open while its coordinator is down', async () => {
  const sharded = await Sharded.start(2, 1);
  onTestFinished(() => sharded.stop());
  const [main, s2] = [await sharded.leader('main'), await sharded.leader('s2')];
  await sharded.move('8192-16383', 's2');
  await leaveTransactionOpen(sharded, main, s2);

  const page = await visit(main);
  await go(page, 'Shards');
  await waitForText(page.getByRole('article', { name: 'main' }), 'waiting for the coordinator shard s2');
  expect(await rowsOf(page, 'Oldest open transactions')).toEqual([
    expect.stringMatching(/^overdue [\d.]+ s \w{8} 3300 in main coordinator s2$/),
  ]);
  await waitForText(page, '8,193 slots unavailable');
  await expectAccessible(page);

  await sharded.shards.get('s2')!.launch(s2);
  await waitForText(page, 'Healthy');
  expect(await page.getByRole('region', { name: 'Transactions' }).innerText()).toMatch(
    /Open\s+0.*Resolved\s+1/is,
  );
});
