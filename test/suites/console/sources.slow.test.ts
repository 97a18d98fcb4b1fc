/** What the pages say when their data is old, incomplete or not allowed. */
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster, LONG_HEARTBEAT, urlOf } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { connectTo, startProcessCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import {
  click,
  confirm,
  expectAccessible,
  freeze,
  go,
  rowsOf,
  send,
  signIn,
  visit,
  waitForText,
} from './browser.ts';

const INCOMPLETE = 'Nothing to show, but the list may be incomplete';

const textOf = (page: Page): Promise<string> => page.getByRole('main').innerText();

test.each([
  ['overview', 'Healthy'],
  ['clients', 'No client is connected'],
  ['locks', 'No lock is held'],
  ['keys', '0 keys'],
])('the page %s is out of date while its node is frozen, before a request times out', async (name, text) => {
  const node = await (await startProcessCluster(1)).leader();
  const page = await visit(node, `#${name}`);
  await page.clock.install();
  await page.reload();
  await waitForText(page, text);
  const resume = freeze(node);
  const alert = page.getByRole('alert').first();
  const { host } = new URL(urlOf(node));
  await page.clock.runFor(7000);
  await waitForText(alert, 'Out of date, loaded at');
  expect(await alert.innerText()).toContain(`No response from ${host} yet.`);
  if (name !== 'keys') await page.getByText(text).waitFor({ state: 'detached' });
  await page.clock.runFor(30_000);
  await waitForText(page, `No response from ${host}.`);
  expect(await textOf(page)).not.toContain('may have been applied');
  await expectAccessible(page);
  resume();
  await alert.waitFor({ state: 'detached' });
  await waitForText(page, text);
});

test('a tab that was hidden marks its figures as out of date when it is shown', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const page = await visit(node, '#overview');
  await waitForText(page, 'Healthy');
  await page.evaluate("Object.defineProperty(document, 'hidden', { value: true })");
  let time = Date.now();
  // A poll that was in flight may still arrive.
  await until('the warning', async () => {
    await page.clock.setFixedTime((time += 3_600_000));
    await page.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
    return (await textOf(page)).includes('A hidden tab is not refreshed');
  });
});

test('with Live off, the figures have an age', async () => {
  const page = await visit(await (await startProcessCluster(1)).leader(), '#overview');
  await page.clock.install();
  await page.reload();
  await waitForText(page, 'Healthy');
  await Promise.all([page.waitForResponse(/console\/overview/), page.getByLabel('Live').uncheck()]);
  await until('an age of minutes', async () => {
    await page.clock.fastForward(600_000);
    return /Loaded at .*, \d+ min ago/.test(await textOf(page));
  });
  await expectAccessible(page);
});

test('the slowest command is found among all entries of the slow log, and the list says that it is cut', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const client = await connectTo(node);
  await client.call('CONFIG', 'SET', 'slowlog-max-len', '1000', 'slowlog-log-slower-than', '0');
  await client.call('EVAL', 'for slowest = 1, 3000000 do end', '0');
  await client.send(Array.from({ length: 200 }, (_, at) => ['SET', 'k', `${at}`]));
  const page = await visit(node, '#slowlog');
  await waitForText(page, 'for slowest');
  await waitForText(page, 'Only the first 128 are shown');
  await click(page, 'Newest');
  expect((await rowsOf(page, 'Slow commands'))[0]).toContain('SET k 199');
});

test('an open tab notices a new shard', async () => {
  const sharded = new Sharded(...(await Promise.all([Cluster.start(1), Cluster.start(1)])));
  onTestFinished(() => sharded.stop());
  const page = await visit(await sharded.leader('main'));
  await waitForText(page, 'Healthy');
  await sharded.addAll();
  await go(page, 'Shards');
  await waitForText(page, '2 shards');
});

test('the timeline has every pause of a node, also one that changes no leader', async () => {
  const cluster = await startProcessCluster(3, ['--heartbeat', '200']);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  const page = await visit(leader, '#timeline');
  await click(page, 'Stalls');
  for (const count of [1, 2]) {
    const resume = freeze(follower);
    // The leader gives up on a report after more than half an election timeout.
    await waitForText(page, `No data from ${follower.id}`);
    resume();
    await expect
      .poll(
        async () =>
          (await rowsOf(page, 'Events')).filter((row) => row.includes(`${follower.id} this node was paused`))
            .length,
      )
      .toBeGreaterThanOrEqual(count);
  }
});

test('a change without a response may have been applied', async () => {
  const cluster = await startProcessCluster(1);
  const node = await cluster.leader();
  const page = await visit(node, '#slowlog');
  await click(page, 'Change threshold');
  await cluster.kill(node);
  await confirm(page, { milliseconds: '5' }, 'may have been applied');
});

test('a removed node says so on every page, and names the members', async () => {
  const cluster = await startProcessCluster(3, LONG_HEARTBEAT);
  const [leader, node] = [await cluster.leader(), await cluster.follower()];
  const page = await visit(node);
  await waitForText(page, 'Healthy');
  await cluster.request(leader, `DELETE /v1/cluster/members/${node.id}`);
  for (const name of ['Overview', 'Timeline', 'Clients', 'Traffic', 'Slow log']) {
    await go(page, name);
    await waitForText(page, `${node.id} was removed from the cluster; ask`);
    expect(await textOf(page)).toContain(urlOf(leader));
    expect(await textOf(page)).not.toMatch(/No leader|respond/);
  }
  await cluster.kill(node);
});

test('the migrations of a shard that does not respond are unknown', async () => {
  const sharded = await Sharded.start(2, 1);
  onTestFinished(() => sharded.stop());
  const [main, s2] = [await sharded.leader('main'), await sharded.leader('s2')];
  await sharded.move('8192-16383', 's2');
  await sharded.shards.get('s2')!.kill(s2);
  const page = await visit(main, '#shards');
  await waitForText(page, '8,192 slots unavailable');
  expect(await textOf(page)).not.toContain('No slots have moved');
  await waitForText(page, 'No data from the shard s2');
});

test('a lost permission is named, hides the figures, and can be tried again', async () => {
  const node = await (await startProcessCluster(1, ['--password', 'secret'])).leader();
  await send(node, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all');
  const page = await visit(node);
  await signIn(page, 'ann', 'pw');
  for (const [name, command, text] of [
    ['Overview', 'info', 'Nodes up'],
    ['Clients', 'client|list', 'No client is connected'],
    ['Locks and leases', 'kvorum.locks', 'No lock is held'],
  ] as const) {
    await go(page, name);
    await waitForText(page, text);
    await send(node, 'ACL', 'SETUSER', 'ann', `-${command}`);
    await page.getByRole('alert').waitFor();
    expect(await page.getByRole('alert').innerText()).toMatch(/^Not allowed: /);
    expect(await textOf(page)).not.toContain(text);
    await send(node, 'ACL', 'SETUSER', 'ann', `+${command}`);
    await click(page, 'Try again');
    await waitForText(page, text);
  }
});

test('locks that the user may not read, and the clients of a frozen node, do not count as none', async () => {
  const cluster = await startProcessCluster(3, LONG_HEARTBEAT);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  await send(leader, 'KVORUM.LOCK', 'billing', await send(leader, 'KVORUM.LEASE', 'GRANT', 600_000));
  await send(leader, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '~ann:*', '+@all');
  await connectTo(follower);
  const page = await visit(leader, '#locks');
  await click(page, 'Change user');
  await signIn(page, 'ann', 'pw');
  await waitForText(page, 'You are not allowed to see 1 of them');
  await waitForText(page, INCOMPLETE);
  freeze(follower);
  await go(page, 'Clients');
  await waitForText(page, `No data from ${follower.id}`);
  await waitForText(page, INCOMPLETE);
});

test('the timeline keeps the start of an outage, counts all of it, and clears no alarm during it', async () => {
  const cluster = await startProcessCluster(3, ['--heartbeat', '200']);
  await cluster.connected();
  const first = await cluster.leader();
  const others = await cluster.followers();
  const resumeFirst = freeze(first);
  const raising = (alarm: string) =>
    others.find((node) => cluster.logOf(node).includes(`"alarm":"${alarm}"`));
  await until('the new leader to miss the old one', () => raising('member-silent') !== undefined);
  const second = raising('member-silent')!;
  const resumeOther = freeze(others.find((node) => node !== second)!);
  const page = await visit(second, '#timeline');
  await waitForText(page, '1 of 3 voters responds');
  const during = await rowsOf(page, 'Events');
  expect(during.join('\n')).not.toContain('alarm cleared');
  const [, silentMs, seconds] =
    /no message from \w+ for (\d+) ms.* ([\d.]+) s on/.exec(during.join('\n')) ?? [];
  expect(Number(seconds)).toBeGreaterThanOrEqual(2);
  expect(Number(silentMs)).toBeGreaterThanOrEqual(2000);
  const start = during.find((row) => row.includes('No leader'));
  expect(start).toContain('no majority of the voters');

  resumeFirst();
  resumeOther();
  await waitForText(page, /alarm cleared .* 1 of 3 voters/);
  await cluster.converged();
  await waitForText(page, new RegExp(`no majority.* without a leader for.* \\d[\\d.]* s on ${second.id}`));
  expect((await rowsOf(page, 'Events')).filter((row) => row.includes('No leader')).join()).toContain(
    'no majority of the voters',
  );
});
