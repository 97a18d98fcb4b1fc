/** Renaming, scanning and bulk deletion over two shards, one of which loses its leader. */
import { expect, onTestFinished, test } from 'vitest';
import { Cluster, type NodeProcess } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { click, confirm, send, visit, waitForText } from './browser.ts';

/**
 * Returns the only node of `main`, and a function that replaces the leader of `s2`. The tag `{b}` is in
 * `main`, and `{a}` in `s2`.
 */
async function twoShards(): Promise<{ node: NodeProcess; failOver: () => Promise<void> }> {
  const [main, s2] = await Promise.all([Cluster.start(1), Cluster.start(3)]);
  const sharded = new Sharded(main, s2);
  onTestFinished(() => sharded.stop());
  await sharded.addAll();
  await sharded.move('8192-16383', 's2');
  return { node: await main.leader(), failOver: async () => void (await s2.kill(await s2.leader())) };
}

async function fill(node: NodeProcess, tag: string, length: number): Promise<void> {
  await send(node, 'MSET', ...Array.from({ length }, (_, at) => [`job:${tag}${at}`, 'v']).flat());
}

test('a rename into another shard overwrites nothing, and survives a failover', async () => {
  const { node, failOver } = await twoShards();
  await send(node, 'SET', '{a}from', 'old');
  await send(node, 'SET', '{b}taken', 'kept');
  const page = await visit(node, '#keys?key={a}from');
  await click(page, 'Rename');
  await confirm(page, { Name: '{b}taken' }, 'exists already');
  expect([await send(node, 'GET', '{a}from'), await send(node, 'GET', '{b}taken')]).toEqual(['old', 'kept']);
  await send(node, 'SET', '{a}from', 'new', 'PXAT', 9e12);
  await failOver();
  await expect.poll(() => send(node, 'GET', '{a}from')).toBe('new');
  await confirm(page, { Name: '{b}to' });
  expect(((await send(node, 'KEYS', '*')) as string[]).sort()).toEqual(['{b}taken', '{b}to']);
  expect([await send(node, 'GET', '{b}to'), await send(node, 'PEXPIRETIME', '{b}to')]).toEqual(['new', 9e12]);
});

test('a scan that a failover interrupts counts each key of both shards once', async () => {
  const { node, failOver } = await twoShards();
  for (const tag of ['{a}', '{b}']) await fill(node, tag, 1500);
  const page = await visit(node);
  let failure: Promise<void> | undefined;
  await page.route(/console\/tree/, async (route) => {
    const { from } = route.request().postDataJSON() as { from: number };
    if (from > 0) await (failure ??= failOver());
    await route.continue();
  });
  await page.getByRole('link', { name: 'Keys', exact: true }).click();
  expect(
    await page
      .getByText(/^[\d,]+ keys$/)
      .and(page.locator('p'))
      .innerText(),
  ).toBe('3,000 keys');
  expect(failure).toBeDefined();
});

test('a bulk deletion that a failover interrupts deletes its keys in both shards, and no others', async () => {
  const { node, failOver } = await twoShards();
  for (const tag of ['{a}', '{b}']) await fill(node, tag, 1500);
  await send(node, 'SET', '{a}other', 'v');
  const page = await visit(node, '#keys');
  await click(page, 'Delete job:');
  await waitForText(page, '3,000 keys will be deleted');
  for (const key of ['job:{a}7', 'job:{b}7', 'job:{a}new']) await send(node, 'SET', key, 'changed');
  let requests = 0;
  await page.route(/console\/delete/, async (route) => {
    if ((requests += 1) === 2) await failOver();
    await route.continue();
  });
  await page.getByLabel('Type the number').fill('3000');
  const dialog = page.getByRole('dialog');
  await click(dialog, 'Delete');
  // A request that was sent to the old leader may fail. The user then confirms again, which resumes.
  await dialog
    .getByRole('alert')
    .or(page.getByText(/^Deleted /))
    .waitFor();
  if (await dialog.isVisible()) {
    await expect.poll(() => send(node, 'GET', '{a}other')).toBe('v');
    await confirm(page);
  }
  expect(requests).toBeGreaterThan(1);
  expect(((await send(node, 'KEYS', '*')) as string[]).sort()).toEqual([
    'job:{a}7',
    'job:{a}new',
    'job:{b}7',
    '{a}other',
  ]);
});
