/**
 * The key browser on a million keys. The assertions bound the work that the page and the node do at once; the
 * times are only printed.
 */
import { expect, test } from 'vitest';
import { connectTo, startProcessCluster } from '../../support/resources.ts';
import { click, confirm, rowsOf, send, visit, waitForText } from './browser.ts';

const FILL = `for i = ARGV[1] + 1, ARGV[1] + 5000 do
  redis.call('SET', 'user:' .. i .. ':name', 'v')
  redis.call('SET', 'session:' .. i, 'v', 'EX', 86400)
end`;
const WATCH_TASKS = `globalThis.longestTask = 0;
new PerformanceObserver((tasks) => {
  for (const { duration } of tasks.getEntries()) longestTask = Math.max(longestTask, duration);
}).observe({ type: 'longtask' })`;

test('a million keys are counted, searched and deleted with small responses and a small page', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const client = await connectTo(node);
  for (let from = 0; from < 500_000; from += 5000) await client.call('EVAL', FILL, '0', `${from}`);
  const page = await visit(node, '#clients');
  page.setDefaultTimeout(240_000);
  await page.evaluate(WATCH_TASKS);
  let longestResponse = 0;
  page.on('response', (response) => {
    longestResponse = Math.max(longestResponse, Number(response.headers()['content-length'] ?? 0));
  });
  const cpuMs = async (): Promise<number> => {
    const times = (await client.call<string>('INFO', 'cpu')).matchAll(/used_cpu_(?:sys|user):([\d.]+)/g);
    return 1000 * [...times].reduce((sum, [, seconds]) => sum + Number(seconds), 0);
  };
  const figures: Record<string, Record<string, number>> = {};
  const step = async (name: string, act: () => Promise<unknown>, text: string | RegExp): Promise<void> => {
    await page.evaluate('longestTask = 0');
    const [cpuBefore, start] = [await cpuMs(), performance.now()];
    const state = { isDone: false };
    const work = act()
      .then(() => waitForText(page, text))
      .finally(() => (state.isDone = true));
    let longestPing = 0;
    while (!state.isDone) {
      const sent = performance.now();
      await client.call('PING');
      longestPing = Math.max(longestPing, performance.now() - sent);
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    await work;
    figures[name] = {
      ms: Math.round(performance.now() - start),
      'node CPU ms': Math.round((await cpuMs()) - cpuBefore),
      'longest PING ms': Math.round(longestPing),
      'longest page task ms': await page.evaluate<number>('longestTask'),
    };
    expect(await page.locator('*').count()).toBeLessThan(5000);
  };
  const search = (text: string) => () => page.getByLabel('Prefix or pattern').fill(text);

  await step('count', () => page.evaluate('location.hash = "keys"'), /^1,000,000 keys$/);
  expect(await rowsOf(page, 'Keys')).toEqual(['session: 500,000 keys Delete', 'user: 500,000 keys Delete']);
  await page.getByLabel('Live').uncheck();
  await step('open a folder', () => click(page, 'user:'), /^user:100000:$/);
  await step('pattern', search('*:4242*'), /^222 matching keys$/);
  await step('prefix', search('s'), /^500,000 matching keys$/);
  expect(longestResponse).toBeLessThan(100_000);
  await step('preview', () => click(page, 'Delete matching keys'), '500,000 keys will be deleted');
  await click(page, 'Cancel');
  await search('session:1')();
  await waitForText(page, /^111,111 matching keys$/);
  await click(page, 'Delete matching keys');
  await step('delete', () => confirm(page, { 'Type the number': '111111' }), 'Deleted 111,111 keys.');
  expect(longestResponse).toBeLessThan(3 * 2 ** 20);
  expect(await send(node, 'DBSIZE')).toBe(888_889);
  console.table(figures);
}, 600_000);
