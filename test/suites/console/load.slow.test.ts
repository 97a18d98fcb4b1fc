/** Finding the source of load. With SCREENSHOTS set to a directory, the test saves each page there. */
import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { LONG_HEARTBEAT } from '../../support/nodes/cluster.ts';
import { repeatDuringTest } from '../../support/repeat.ts';
import { connectTo, startProcessCluster } from '../../support/resources.ts';
import { lines } from '../../support/resp-client.ts';
import { expectAccessible, go, rowsOf, send, visit, waitForText } from './browser.ts';

async function expectFirst(page: Page, table: string, row: RegExp): Promise<void> {
  await expect.poll(async () => (await rowsOf(page, table))[0], { timeout: 30_000 }).toMatch(row);
}

async function inspect(page: Page, name: string): Promise<void> {
  await expectAccessible(page);
  const directory = process.env['SCREENSHOTS'];
  if (directory !== undefined) await page.screenshot({ path: `${directory}/${name}.png` });
}

test("a large prefix, and a proxy's hot key and noisy client, come first and stay text", async () => {
  const cluster = await startProcessCluster(2, ['--proxy', ...LONG_HEARTBEAT]);
  const [leader, proxy] = [await cluster.leader(), await cluster.follower()];
  const [quiet, noisy] = [await connectTo(leader), await connectTo(proxy)];
  await quiet.send([
    ...lines('CLIENT SETNAME shop', 'RPUSH jobs/mail 1', 'SET plain 1', 'COPY plain plain DB 3'),
    ...Array.from({ length: 2000 }, (_, at) => ['SET', `user:${at}`, 'x']),
    ...Array.from({ length: 100 }, (_, at) => ['HSET', `<i>cache:page:${at}`, 'html', 'x'.repeat(10_000)]),
  ]);
  await noisy.call('CLIENT', 'SETNAME', '<b>crawler</b>');
  repeatDuringTest(async () => {
    await noisy.send(Array.from({ length: 100 }, () => ['GET', '<img>hot\x1b']));
    await quiet.send(lines('SET user:1 y', 'TTL user:1', 'GET user:2'));
    await send(proxy, 'LLEN', 'jobs/mail');
  });

  const page = await visit(leader, '#memory');
  await waitForText(page, 'in 2,102 keys');
  await expectFirst(page, 'By prefix', /^<i>cache: 100 /);
  await expectFirst(page, 'By type', /^Hash 100 /i);
  await waitForText(page, 'Other databases with keys: 3');
  await inspect(page, 'memory');
  await go(page, '<i>cache:');
  await expectFirst(page, 'By prefix', /^<i>cache:page: 100 .* 100.0 %$/);

  await go(page, 'Hot keys');
  await expectFirst(page, 'By key', /^<img>hot\\x1b /);
  await inspect(page, 'hot-keys');

  await go(page, 'Traffic');
  await expectFirst(page, 'By client', /^<b>crawler<\/b> 127.0.0.1 /);
  await expectFirst(page, 'By command', /^GET /);
  await expectFirst(page, 'Largest downloads', /127.0.0.1 .*B\/s$/);
  await waitForText(page, 'user default · HTTP');
  await inspect(page, 'traffic');

  await go(page, 'Clients');
  await page.getByLabel('Order').selectOption('Commands');
  await expectFirst(page, 'Clients', /^<b>crawler<\/b> /);
  await inspect(page, 'clients');

  await page.setViewportSize({ width: 1280, height: 560 });
  await go(page, 'Command line');
});
