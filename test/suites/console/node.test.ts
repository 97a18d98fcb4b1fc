/** The console's key browser, command line and security checks, on a single node without a password. */
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { LOCAL_COMMANDS } from '../../../src/server/console/local-commands.ts';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { suiteCluster } from '../../support/resources.ts';
import {
  click,
  confirm,
  discard,
  expectAccessible,
  FOREIGN,
  go,
  newPage,
  post,
  waitForText,
  send,
  visit,
} from './browser.ts';

const cluster = suiteCluster(1);
let node: NodeProcess;

beforeAll(async () => {
  node = await cluster.leader();
});

beforeEach(async () => void (await send(node, 'FLUSHALL')));

test('commands can be run with hints, and a key can be edited, using only the keyboard', async () => {
  const page = await visit(node);
  const { keyboard } = page;
  const focused = () => page.evaluate('document.activeElement.textContent');
  const activate = async (text: string, key = 'Tab'): Promise<void> => {
    await page.getByText(text, { exact: true }).waitFor();
    for (let left = 30; left > 0 && (await focused()) !== text; left -= 1) await keyboard.press(key);
    await keyboard.press('Enter');
  };
  await activate('Command line');
  await waitForText(page, 'Tab completes');
  await keyboard.type('appe');
  await keyboard.press('Tab');
  await waitForText(page, /append <?key>? <?value/);
  await keyboard.type('greeting "grüß dich"\nINFO server\nFLUSHALL\n');
  await waitForText(page, 'Delete all keys?');
  await keyboard.press('Escape');
  await waitForText(page, 'redis_version');
  await keyboard.press('ArrowUp');
  expect(await page.getByRole('textbox').inputValue()).toBe('INFO server');
  await expectAccessible(page);
  await activate('Keys', 'Shift+Tab');
  await activate('greeting');
  await activate('Edit');
  await expectAccessible(page);
  await keyboard.press('End');
  await keyboard.type('!');
  await activate('Save');
  await waitForText(page, 'The value is saved');
  expect(await send(node, 'GET', 'greeting')).toBe('grüß dich!');
  expect(await focused()).toBe('Edit');
  await expectAccessible(page);
});

test.each([
  ['hash', { Field: 'f', Value: 'old' }, 'Value', ['HGET', 'k', 'f'], '7'],
  ['list', { Value: 'old' }, 'Value', ['LINDEX', 'k', '0'], '7'],
  ['zset', { Member: 'm', Score: '1.5' }, 'Score', ['ZSCORE', 'k', 'm'], 7],
  ['set', { Member: 'm' }, null, ['SMEMBERS', 'k'], ['m']],
  ['stream', { Field: 'f', Value: 'v' }, null, ['XLEN', 'k'], 1],
])('a %s is created, changed and emptied', async (type, fields, edited, read, expected) => {
  const page = await visit(node, '#keys');
  await click(page, 'New key');
  await page.getByLabel('Type').selectOption(type);
  await confirm(page, { Name: 'k', ...fields });
  if (edited !== null) {
    await page.getByRole('button', { name: 'Edit' }).click();
    await confirm(page, { [edited]: '7' });
    await waitForText(page.getByRole('table', { name: 'Elements' }), /^7$/);
  }
  expect(await send(node, ...read)).toEqual(expected);
  await page.getByRole('button', { name: 'Remove' }).click();
  await confirm(page);
  expect([null, [], 0]).toContainEqual(await send(node, ...read));
});

test("an edit preserves binary data and the TTL, and does not overwrite another client's change", async () => {
  const bytes = '\xff\r\n"\\\0';
  await send(node, 'SET', '..', { base64: btoa(bytes) }, 'EX', '1000');
  await send(node, 'RPUSH', 'queue', ...Array.from({ length: 60 }, (_, at) => `job ${at}`));
  const page = await visit(node, '#keys');
  await go(page, '..');
  await click(page, 'Edit');
  await page.getByRole('dialog').getByLabel('Value').press('End');
  await page.keyboard.type(' 41');
  await confirm(page);
  expect(await send(node, 'GET', '..')).toEqual({ base64: btoa(`${bytes}A`) });
  expect(await send(node, 'TTL', '..')).toBeGreaterThan(0);
  await click(page, 'Edit');
  await send(node, 'SET', '..', 'theirs');
  await confirm(page, { Value: '00' }, 'Another client');
  await discard(page);
  await go(page, 'queue');
  await click(page, 'Next');
  await click(page, 'Remove 50');
  await send(node, 'LPOP', 'queue');
  await confirm(page, {}, 'Another client');
  expect([await send(node, 'GET', '..'), await send(node, 'LLEN', 'queue')]).toEqual(['theirs', 59]);
});

test('the key browser uses the selected database', async () => {
  await send(node, 'MSET', 'stays', '0', 'moved', '3');
  await send(node, 'MOVE', 'moved', '3');
  const page = await visit(node, '#keys');
  await waitForText(page, 'stays');
  await page.getByLabel('Database').selectOption('3');
  await go(page, 'moved');
  await click(page, 'Edit');
  await confirm(page, { Value: 'edited' });
  await send(node, 'SWAPDB', '0', '3');
  expect(await send(node, 'MGET', 'stays', 'moved')).toEqual([null, 'edited']);
});

test('a JSON document is shown exactly, edited, and searched by a path', async () => {
  await send(node, 'JSON.SET', 'doc', '$', '{"id":9007199254740993,"tags":["<b>"]}');
  const page = await visit(node, '#keys');
  await go(page, 'doc');
  await waitForText(page, '"id": 9007199254740993');
  await click(page, 'Edit');
  await confirm(page, { Value: '{"price": 1.0}' });
  await waitForText(page, '"price": 1.0');
  expect(await send(node, 'JSON.GET', 'doc')).toBe('{"price":1.0}');
  await page.getByLabel('Path').fill('.missing');
  await page.getByLabel('Path').press('Enter');
  await waitForText(page, 'does not exist');
});

test('an edited field keeps its TTL, a deleted key is not recreated, and a Bloom filter can be opened', async () => {
  await send(node, 'HSETEX', 'h', 'EX', '1000', 'FIELDS', '1', 'f', 'v');
  await send(node, 'BF.ADD', 'filter', 'x');
  const page = await visit(node, '#keys');
  await go(page, 'filter');
  await waitForText(page, 'BF.EXISTS');
  await go(page, 'h');
  await click(page, 'Edit f');
  await confirm(page, { Value: 'edited' });
  await waitForText(page, 'edited');
  expect(await send(node, 'HPERSIST', 'h', 'FIELDS', '1', 'f')).toEqual([1]);
  await click(page, 'Add element');
  await send(node, 'DEL', 'h');
  await confirm(page, { Field: 'g' }, 'does not exist any more');
});

test('a key can be given a TTL, renamed and deleted', async () => {
  await send(node, 'MSET', '', 'nameless', 'taken', 'kept');
  const page = await visit(node, '#keys');
  await go(page, '(empty name)');
  await click(page, 'Set TTL');
  await confirm(page, { Seconds: '720h' });
  await waitForText(page, 'in 30 d');
  await click(page, 'Rename');
  await confirm(page, { Name: 'taken' }, 'exists already');
  await confirm(page, { Name: 'free' });
  await click(page, 'Delete');
  await confirm(page);
  expect(await send(node, 'MGET', '', 'free', 'taken')).toEqual([null, null, 'kept']);
});

test('markup, formulas, control characters and a 10 MB value are shown as short plain text on every page', async () => {
  const markup = '=1+1<script>alert(1)</script><img src=x onerror=alert(1)>';
  const [hostile, shown] = [`${markup}\x1b\0\u202e`, String.raw`${markup}\x1b\x00\xe2\x80\xae`];
  await send(node, 'CONFIG', 'SET', 'slowlog-log-slower-than', '0');
  await send(node, 'HSET', hostile, hostile, hostile);
  await send(node, 'CONFIG', 'SET', 'slowlog-log-slower-than', '-1');
  await send(node, 'SET', 'huge', markup.padEnd(10_000_000, 'x'));
  await send(node, 'SET', 'n'.repeat(1_000_000), 'under a long name');
  const page = await visit(node, '#largest');
  const harmless = async (): Promise<void> => {
    await waitForText(page, shown);
    expect(await page.locator('main script, main img').count()).toBe(0);
    expect((await page.content()).length).toBeLessThan(100_000);
  };
  await waitForText(page, 'All keys scanned');
  const keys = page.getByRole('table', { name: 'Keys' }).getByRole('button');
  await keys.nth(0).click();
  const [file] = await Promise.all([page.waitForEvent('download'), click(page, 'Download')]);
  expect(statSync(await file.path()).size).toBe(10_000_000);
  await harmless();
  await keys.nth(1).click();
  await waitForText(page, 'under a long name');
  await keys.nth(2).click();
  await waitForText(page.getByRole('table', { name: 'Elements' }), shown);
  await expectAccessible(page);
  await go(page, 'Keys');
  await click(page, '=1+1<script>alert(1)</');
  await harmless();
  await page.getByRole('button', { name: /^n{200}/ }).click();
  await waitForText(page, 'under a long name');
  await expectAccessible(page);
  await go(page, 'Slow log');
  await harmless();
  await expectAccessible(page);
  await go(page, 'Command line');
  await page.getByRole('textbox').pressSequentially('GET huge\nKEYS *\n');
  await harmless();
});

test("each node-local command runs in the console's command line without a client connection", async () => {
  const samples = [[], ['default'], ['default', 'ping'], ['metrics', '1', 'cpu']];
  for (const name of LOCAL_COMMANDS) {
    const responses = await Promise.all(
      samples.map((rest) => post(node, '/v1/console/local', { args: [...name.split('|'), ...rest] })),
    );
    expect(new Set([400, ...responses.map(({ status }) => status)]), name).toEqual(new Set([200, 400]));
  }
  expect((await post(node, '/v1/console/local', { args: ['SHUTDOWN'] })).status).toBe(400);
});

test('a third-party page cannot read, write or frame the console, even if its domain resolves to the node', async () => {
  const url = urlOf(node);
  const site = createServer((_request, response) =>
    response.setHeader('content-type', 'text/html').end(`<iframe src="${url}/"></iframe>`),
  );
  await once(site.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void site.close());
  const page = await newPage();
  const requests = Object.entries({
    command: ['SET', 'foreign', '1'],
    'console/overview': {},
    'console/timeline': {},
    'console/slowlog': {},
    'console/largest': { from: 0 },
    'console/clients': { order: 'Newest', text: '' },
    'console/delete': { keys: [] },
    'console/local': { args: ['INFO'] },
    'console/newcomer': { url },
  });
  const statuses = async (base: string, type: string): Promise<Set<unknown>> => {
    const responses = requests.map(([path, body]) => {
      const init = JSON.stringify({
        method: 'POST',
        headers: { 'content-type': type },
        body: JSON.stringify(body),
      });
      return page.evaluate(
        `fetch('${base}/v1/${path}', ${init}).then((answer) => answer.status, () => 'blocked')`,
      );
    });
    return new Set(await Promise.all(responses));
  };
  await page.goto(`http://${FOREIGN}:${(site.address() as AddressInfo).port}/`);
  expect(page.frames()[1]?.url()).toMatch(/^chrome-error:/);
  for (const type of ['application/json', 'text/plain'])
    expect(await statuses(url, type)).toEqual(new Set(['blocked']));
  await page.goto(`http://${FOREIGN}:${node.httpPort}/`);
  await waitForText(page, 'may not send commands');
  expect(await statuses('', 'application/json')).toEqual(new Set([403]));
  expect(await send(node, 'DBSIZE')).toBe(0);
});
