/** Actions on locks, clients, members and shards. */
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { createServer, request as forward, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_HEARTBEAT, urlOf } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { connectTo, suiteCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import {
  BROKEN_WORDS,
  click,
  confirm,
  expectAccessible,
  fieldOf,
  post,
  rowsOf,
  send,
  visit,
  waitForText,
} from './browser.ts';

const cluster = suiteCluster(2, [...LONG_HEARTBEAT, '--cluster-secret', 'among-nodes']);

test("a lock's row revokes its holder, and both dialogs name the lock and the holder", async () => {
  const node = await cluster.leader();
  const lease = Number(await send(node, 'KVORUM.LEASE', 'GRANT', 600_000));
  await send(node, 'KVORUM.LOCK', 'billing', lease, 'VALUE', 'worker 7');
  const page = await visit(node, '#locks');
  await waitForText(page, 'billing');
  await click(page, `Revoke ${lease}`);
  await waitForText(page.getByRole('dialog'), 'It holds billing as worker 7');
  await click(page, 'Cancel');
  await click(page, `Revoke holder ${lease}`);
  for (const text of ['It holds billing as worker 7', 'from 1 lock'])
    await waitForText(page.getByRole('dialog'), text);
  await expectAccessible(page);
  await confirm(page);
  for (const text of ['No lock is held', 'There are no leases']) await waitForText(page, text);
});

test('the headers of Clients are not broken in a window of any width', async () => {
  const node = await cluster.leader();
  const client = await connectTo(node);
  await client.call('CLIENT', 'SETNAME', 'n'.repeat(200));
  const page = await visit(node, '#clients');
  await page.getByRole('table', { name: 'Clients' }).waitFor();
  for (const width of [1120, 1280, 1440]) {
    await page.setViewportSize({ width, height: 800 });
    expect(await page.evaluate(BROKEN_WORDS)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(width);
  }
});

test('a client of another node is disconnected, with the permission for CLIENT KILL', async () => {
  const [node, other] = [await cluster.leader(), await cluster.follower()];
  const [victim, bystander] = [await connectTo(other), await connectTo(other)];
  await victim.call('CLIENT', 'SETNAME', 'crawler');
  await bystander.call('CLIENT', 'SETNAME', 'shop');
  const id = await victim.call<number>('CLIENT', 'ID');
  const page = await visit(node, '#clients');
  await click(page, `Disconnect ${id}`);
  for (const text of [`from ${other.id}`, 'crawler at 127.0.0.1'])
    await waitForText(page.getByRole('dialog'), text);

  await send(node, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '+@all', '-client|kill');
  expect((await post(node, '/v1/console/disconnect', { node: other.id, id }, 'ann:pw')).status).toBe(403);
  await confirm(page);
  await waitForText(page, 'The client is disconnected');
  await expect.poll(() => rowsOf(page, 'Clients')).toEqual([expect.stringMatching(/^shop /)]);
  await expect(victim.call('PING')).rejects.toThrow();
  expect(await (await post(node, '/v1/console/disconnect', { node: other.id, id })).json()).toMatchObject({
    wasConnected: false,
  });
  expect((await post(node, '/v1/console/disconnect', { node: 'n9', id })).status).toBe(504);
});

test('the dialog to step down names the leader, and rejects a secret with Cyrillic letters as wrong', async () => {
  const node = await cluster.leader();
  const page = await visit(node);
  await click(page, 'Step down');
  await confirm(page, { 'Cluster secret': 'секрет' }, 'not the --cluster-secret');
  await waitForText(page, `Transfer leadership from ${node.id} to another node?`);
});

test('stepping down does not depose a node that has become the leader meanwhile', async () => {
  const [named, successor] = [await cluster.leader(), await cluster.follower()];
  const page = await visit(named);
  await click(page, 'Step down');
  await cluster.request(named, 'POST /v1/cluster/transfer', { to: successor.id });
  await until('the old leader to follow', async () => (await cluster.status(named))?.leader === successor.id);
  await confirm(page, { 'Cluster secret': 'among-nodes' }, `${named.id} does not lead; ${successor.id} does`);
  expect((await cluster.leader()).id).toBe(successor.id);
});

test.each(['stalled', 'broke off'])('the dialog says that a backup %s', async (end) => {
  const node = await cluster.leader();
  const backup = Promise.withResolvers<ServerResponse>();
  // Passes everything on, but sends only the beginning of a backup.
  const proxy = createServer((request, response) => {
    const { url: path, method, headers } = request;
    if (path === '/v1/snapshot') return void response.write('x'.repeat(2048), () => backup.resolve(response));
    const options = { host: '127.0.0.1', port: node.httpPort, path, method, headers };
    request.pipe(
      forward(options, (reply) => reply.pipe(response.writeHead(reply.statusCode!, reply.headers))),
    );
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => proxy.close().closeAllConnections());
  const page = await visit({ httpPort: (proxy.address() as AddressInfo).port });
  await page.clock.install();
  await click(page, 'Back up');
  await fieldOf(page, 'Cluster secret').fill('among-nodes');
  await Promise.all([page.waitForResponse(/snapshot/), click(page, 'Download')]);
  const alert = page.getByRole('dialog').getByRole('alert');
  if (end === 'broke off') (await backup.promise).destroy();
  else await until('the timeout', () => page.clock.fastForward(30_000).then(() => alert.isVisible()));
  expect(await alert.innerText()).toMatch(new RegExp(`^The response from \\S+ ${end} after`));
});

test('adding a learner is audited once', async () => {
  const node = await cluster.leader();
  const fresh = await cluster.add('n3', ['--join', 'wait']);
  cluster.spawn(fresh);
  await until(
    'n3 to wait',
    async () => (await cluster.request(fresh, 'GET /v1/join').catch(() => null))?.ok === true,
  );
  const page = await visit(node);
  await click(page, 'Add a node');
  await page.getByLabel('Keep it a learner').check();
  await confirm(page, { 'HTTP address': urlOf(fresh), 'Cluster secret': 'among-nodes' });
  await until('n3 to join', async () => (await cluster.status(fresh))?.state === 'member');
  expect(cluster.logOf(node).match(/audit: POST \/v1\/cluster\/members.*/g)).toEqual([
    expect.stringMatching(/learner\W+true/),
  ]);
});

test('a backup of a cluster with shards has the shard of the node', async () => {
  const sharded = await Sharded.start(2, 1);
  onTestFinished(() => sharded.stop());
  await sharded.move('8192-16383', 's2');
  const page = await visit(await sharded.leader('s2'));
  await click(page, 'Back up');
  await waitForText(page, 'the shard s2 alone');
  const [file] = await Promise.all([page.waitForEvent('download'), confirm(page)]);
  expect(statSync(await file.path()).size).toBeGreaterThan(0);
});
