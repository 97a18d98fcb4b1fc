/** The page of locks and leases, and how both appear in the key browser. */
import { hostname } from 'node:os';
import { expect, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { startProcessCluster, suiteCluster } from '../../support/resources.ts';
import { click, confirm, expectAccessible, go, post, rowsOf, send, visit, waitForText } from './browser.ts';

const cluster = suiteCluster(1);

test("a lock shows its holder and queue, and revoking another user's lease passes it on", async () => {
  const node = await cluster.leader();
  await send(node, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all');
  const asAnn = async (...args: unknown[]): Promise<number> =>
    ((await (await post(node, '/v1/command', args, 'ann:pw')).json()) as { result: number }).result;
  const grant = () => asAnn('KVORUM.LEASE', 'GRANT', 600_000);
  const leases = [await grant(), await grant(), await grant()];
  const [first, second, third] = leases;
  const token = await asAnn('KVORUM.LOCK', '<i>billing', first, 'VALUE', '<b>a');
  for (const lease of [third, second]) await asAnn('KVORUM.LOCK', '<i>billing', lease, 'QUEUE');
  await asAnn('SET', 'registered', 'v', 'LEASE', first);
  await asAnn('SET', 'plain', 'v');

  const page = await visit(node, '#locks');
  await expect
    .poll(() => rowsOf(page, 'Locks'))
    .toEqual([
      `<i>billing 1 of 1 held, 2 waiting ${first} token ${token} <b>a Revoke 1. ${third} 2. ${second}`,
    ]);
  await expectAccessible(page);
  await page
    .getByRole('row', { name: `Revoke ${first}` })
    .getByRole('link')
    .first()
    .click();
  await waitForText(page, '2 matching keys');
  await waitForText(page, 'by lease');
  await click(page, 'Delete matching keys');
  await waitForText(page, '1 key will be deleted');
  await click(page, 'Cancel');
  await go(page, '<i>billing');
  await expect.poll(() => rowsOf(page, 'Queue')).toEqual([`1 ${third}`, `2 ${second}`]);
  await go(page, 'registered');
  await waitForText(page, 'with its lease');
  await go(page.getByRole('region', { name: 'Open key' }), `${first}`);
  await expect
    .poll(() => rowsOf(page, 'Leases'))
    .toEqual([expect.stringMatching(`^${first} ann .* of 10 min 1 1`)]);
  await click(page, `Revoke ${first}`);
  await confirm(page);
  await waitForText(page, 'This lease has ended');
  await waitForText(page, `${third} token`);
  expect(await send(node, 'MGET', 'registered', 'plain')).toEqual([null, 'v']);
});

test("revoking one's own lease is audited", async () => {
  const node = await cluster.leader();
  const lease = Number(await send(node, 'KVORUM.LEASE', 'GRANT', 600_000));
  await send(node, 'KVORUM.LOCK', 'own', lease);
  const page = await visit(node, '#locks');
  await click(page, `Revoke holder ${lease}`);
  await confirm(page);
  await expect.poll(() => cluster.logOf(node)).toContain(`audit: KVORUM.LEASE KILL ${lease}`);
});

test('the dialog that deletes a lock says that its queue is discarded', async () => {
  const node = await cluster.leader();
  for (const options of [[], ['QUEUE']])
    await send(node, 'KVORUM.LOCK', 'queued', await send(node, 'KVORUM.LEASE', 'GRANT', 600_000), ...options);
  const page = await visit(node, '#keys?key=queued');
  await click(page, 'Delete');
  expect(await page.getByRole('dialog').innerText()).toContain('Its queue is discarded');
  await confirm(page);
  expect(await send(node, 'KVORUM.LOCKINFO', 'queued')).toBeNull();
});

test('a lock that has passed to a holder whom the user did not see is not deleted', async () => {
  const node = await cluster.leader();
  const grant = () => send(node, 'KVORUM.LEASE', 'GRANT', 600_000);
  const [first, second] = [await grant(), await grant()];
  for (const lease of [first, second]) await send(node, 'KVORUM.LOCK', 'passed', lease, 'QUEUE');
  const page = await visit(node, '#keys?key=passed');
  await page.getByRole('table', { name: 'Holders' }).waitFor();
  await click(page, 'Delete');
  await send(node, 'KVORUM.LEASE', 'REVOKE', first);
  await confirm(page, {}, 'another holder');
  expect(await send(node, 'KVORUM.LOCKINFO', 'passed')).toMatchObject({ holders: [{ lease: second }] });
  await send(node, 'KVORUM.LEASE', 'REVOKE', second);
});

test('the leases go back a page when the last one of theirs is revoked', async () => {
  const node = await (await startProcessCluster(1)).leader();
  let last = 0;
  for (let count = 0; count < 26; count += 1)
    last = Number(await send(node, 'KVORUM.LEASE', 'GRANT', 600_000));
  const page = await visit(node, '#locks');
  await click(page, 'Next');
  await click(page, `Revoke ${last}`);
  await confirm(page);
  await expect.poll(() => rowsOf(page, 'Leases')).toHaveLength(25);
  expect(await page.getByText('There are no leases').count()).toBe(0);
});

test('a lock from connect() shows the host and the process that hold it', async () => {
  const node = await cluster.leader();
  await using kv = await connect(urlOf(node));
  await using grant = await kv.lock('report');
  const page = await visit(node, '#locks?prefix=report');
  await expect
    .poll(() => rowsOf(page, 'Locks'))
    .toEqual([expect.stringContaining(`token ${grant.token} ${hostname().slice(0, 60)}`)]);
  await go(page, 'report');
  await waitForText(page, `${hostname()} pid ${process.pid}`);
});
