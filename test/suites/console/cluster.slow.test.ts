/** Users, operator actions and failures, as seen in the console of a follower. */
import { statSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { connectTo, suiteCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import {
  click,
  confirm,
  discard,
  expectAccessible,
  go,
  post,
  rowsOf,
  waitForText,
  send,
  signIn,
  visit,
} from './browser.ts';

const SECRET = { 'Cluster secret': 'among-nodes' };
const cluster = suiteCluster(3, [
  '--password',
  'secret',
  '--cluster-secret',
  'among-nodes',
  // A long heartbeat, so that a busy machine causes no spurious election.
  '--heartbeat',
  '300',
  '--log-level',
  'warn',
]);

const cardOf = (page: Page, { id }: NodeProcess) => page.getByRole('article', { name: id });

test('a user can see and do only what the ACL rules allow', async () => {
  const node = await cluster.follower();
  await send(node, 'ACL', 'SETUSER', 'änn', 'on', '>pä:ss', '~ann:*', '+@read');
  await send(node, 'MSET', 'ann:1', 'hers', 'bob:1', 'his');
  const bodies = {
    session: {},
    commands: {},
    overview: {},
    shards: {},
    timeline: {},
    slowlog: {},
    clients: { order: 'Newest', text: '' },
    disconnect: { node: node.id, id: 1 },
    largest: { from: 0 },
    traffic: {},
    hotkeys: {},
    memory: {},
    tree: {},
    names: {},
    delete: {},
    denied: {},
    local: { args: ['INFO'] },
    newcomer: { url: urlOf(node) },
  };
  for (const [name, body] of Object.entries(bodies))
    expect((await post(node, `/v1/console/${name}`, body)).status, name).toBe(401);
  expect((await post(node, '/v1/console/local', bodies.local, 'änn:pä:ss')).status).toBe(403);
  const page = await visit(node);
  await signIn(page, 'änn', 'wrong');
  await waitForText(page, 'Wrong user or password');
  await expectAccessible(page);
  await signIn(page, 'änn', 'pä:ss');
  for (const [name, right] of Object.entries({
    overview: 'info',
    timeline: 'acl|log',
    clients: 'client|list',
    hotkeys: 'hotkeys|get',
    traffic: 'client|list',
    slowlog: 'slowlog|get',
  })) {
    await page.goto(`${urlOf(node)}/#${name}`);
    await waitForText(page, `no permissions to run the '${right}'`);
  }
  await go(page, 'Keys');
  await expect.poll(() => rowsOf(page, 'Keys')).toEqual(['ann: 1 key']);
  const forbidden = await post(node, '/v1/console/delete', { keys: [['ann:1', 1]] }, 'änn:pä:ss');
  expect(await forbidden.json()).toEqual({ deleted: 0, gone: 0, problem: expect.stringContaining("'del'") });
  await go(page, 'Largest keys');
  await waitForText(page, 'All keys scanned');
  expect(await page.content()).not.toContain('bob:1');
  await send(node, 'ACL', 'SETUSER', 'änn', '+set');
  await click(page, 'ann:1');
  await click(page, 'Edit');
  await send(node, 'ACL', 'SETUSER', 'änn', '-set');
  await send(node, 'SET', 'ann:1', 'loaded again');
  await confirm(page, { Value: 'changed' }, 'Not allowed');
  await discard(page);
  await waitForText(page, 'loaded again');
  await waitForText(page, 'All keys scanned');
  await send(node, 'ACL', 'DELUSER', 'änn');
  await signIn(page, 'default', 'secret');
  await click(page, 'Sign out');
  await page.getByLabel('Password').waitFor();
  expect(await page.evaluate('sessionStorage.length')).toBe(0);
});

test('actions ask for confirmation, require the cluster secret, and appear in the timeline', async () => {
  const node = await cluster.follower();
  const fresh = await cluster.add('n4', ['--join', 'wait']);
  cluster.spawn(fresh);
  const page = await visit(node);
  await signIn(page, 'default', 'secret');
  await click(page, 'Back up');
  await confirm(page, { 'Cluster secret': 'secret' }, 'not the --cluster-secret');
  const [file] = await Promise.all([page.waitForEvent('download'), confirm(page, SECRET)]);
  expect(statSync(await file.path()).size).toBeGreaterThan(0);
  const health = () => cluster.request(fresh, 'GET /health').then((response) => response.text(), String);
  await until('n4 to wait', async () => (await health()).includes('joining'));
  await click(page, 'Add a node');
  await confirm(page, { 'HTTP address': `${urlOf(fresh)}/`, ...SECRET });
  await until('n4 to become a voter', async () => (await fetch(`${urlOf(fresh)}/readyz`)).ok);
  await click(cardOf(page, fresh), 'Remove');
  await confirm(page, { 'Type the id': 'n3', ...SECRET }, 'Type n4');
  await confirm(page, { 'Type the id': 'n4' });
  await cardOf(page, fresh).waitFor({ state: 'detached' });
  await cluster.kill(fresh);
  await click(cardOf(page, node), 'Make leader');
  await confirm(page, SECRET);
  expect((await cluster.leader()).id).toBe(node.id);
  await go(page, 'Timeline');
  for (const text of ['backup sent', 'removed=n4', 'transfers leadership to']) await waitForText(page, text);
  await expectAccessible(page);
  await click(page, 'Elections');
  const { term } = (await cluster.status(node))!;
  const [latest, previous] = await rowsOf(page, 'Events');
  expect(latest).toContain(`n1, n2, n3 ${node.id} leads in term ${term}`);
  expect(previous).toContain(`in term ${term - 1}`);
});

test('the clients of all nodes are listed, and can be filtered', async () => {
  const [leader, node] = [await cluster.leader(), await cluster.follower()];
  const [worker, listener] = [await connectTo(leader), await connectTo(node)];
  await worker.call('HELLO', '2', 'AUTH', 'default', 'secret', 'SETNAME', '<b>worker</b>');
  await listener.call('AUTH', 'secret');
  await listener.call('SUBSCRIBE', 'news');
  const page = await visit(node, '#clients');
  await signIn(page, 'default', 'secret');
  await waitForText(page.getByRole('row', { name: 'subscribed' }), node.id);
  await expectAccessible(page);
  await page.getByLabel('Filter').fill('WORKER');
  await expect
    .poll(() => rowsOf(page, 'Clients'))
    .toEqual([expect.stringMatching(`^<b>worker</b> .* ${leader.id} default 0 .* HELLO Disconnect$`)]);
});

test("a follower shows the leader's slow log, the node that lags, and the loss of the majority", async () => {
  const leader = await cluster.leader();
  const [node, frozen] = (await cluster.followers()) as [NodeProcess, NodeProcess];
  await send(leader, 'CONFIG', 'SET', 'slowlog-log-slower-than', '0');
  await send(leader, 'SET', 'on-the-leader', '1');
  const page = await visit(node, '#slowlog');
  await signIn(page, 'default', 'secret');
  await waitForText(page, 'SET on-the-leader');
  frozen.process?.kill('SIGSTOP');
  await send(leader, 'SET', 'missed', '1');
  await go(page, 'Overview');
  await waitForText(cardOf(page, frozen), /^lags$/);
  await expectAccessible(page);
  await Promise.all([cluster.kill(frozen), cluster.kill(leader)]);
  await page.reload();
  await waitForText(page, /^No leader$/);
  await waitForText(cardOf(page, leader), 'no response');
  const curves = page.getByRole('img', { name: /^Writes/ }).locator('path[class^=line]');
  expect(await curves.nth(cluster.nodes.indexOf(leader)).getAttribute('d')).toMatch(/^M/);
  await go(page, 'Timeline');
  await waitForText(page, `the process of ${leader.id} is gone`);
  await cluster.kill(node);
});
