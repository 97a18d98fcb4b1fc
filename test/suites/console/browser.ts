/** Launches Chromium, and provides the steps that the console tests share. */
import { spawnSync } from 'node:child_process';
import axe from 'axe-core';
import { type Browser, type BrowserContextOptions, chromium, type Locator, type Page } from 'playwright-core';
import { afterAll, expect, onTestFinished } from 'vitest';
import { type HttpAddress, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';

/**
 * A third-party domain that resolves to this machine, as in DNS rebinding. The browser resolves no other
 * name.
 */
export const FOREIGN = 'foreign.test';
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-proxy-server',
  `--host-resolver-rules=MAP ${FOREIGN} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
];

let browser: Browser | undefined;
afterAll(() => browser?.close());

export async function newPage(options?: BrowserContextOptions): Promise<Page> {
  const executablePath =
    process.env['CHROMIUM'] ?? String(spawnSync('sh', ['-c', 'command -v chromium']).stdout).trim();
  if (executablePath === '') throw new Error('install chromium, or set its path in CHROMIUM');
  browser ??= await chromium.launch({ executablePath, args: FLAGS });
  const page = await browser.newPage(options);
  onTestFinished(() => page.close());
  return page;
}

/**
 * Opens the console. An uncaught error, a Content Security Policy violation or a request to another origin
 * fails the test.
 */
export async function visit(node: HttpAddress, hash = ''): Promise<Page> {
  const page = await newPage();
  const faults: string[] = [];
  page.on('pageerror', ({ message }) => faults.push(message));
  page.on('console', (line) => /Security Policy|Trusted/.test(line.text()) && faults.push(line.text()));
  page.on('request', (request) => request.url().includes(urlOf(node)) || faults.push(request.url()));
  onTestFinished(() => expect(faults).toEqual([]));
  await page.goto(`${urlOf(node)}/${hash}`);
  return page;
}

export function waitForText(scope: Page | Locator, text: string | RegExp): Promise<void> {
  return scope.getByText(text).first().waitFor();
}

export function click(scope: Page | Locator, name: string): Promise<void> {
  return scope.getByRole('button', { name, exact: true }).click();
}

export function go(scope: Page | Locator, name: string): Promise<void> {
  return scope.getByRole('link', { name, exact: true }).click();
}

/** Returns the rows of a table, each as its text with single spaces. */
export async function rowsOf(page: Page, table: string): Promise<string[]> {
  const rows = await page
    .getByRole('table', { name: table, exact: true })
    .locator('tbody tr')
    .allInnerTexts();
  return rows.map((row) => row.replaceAll(/\s+/g, ' ').trim());
}

/** Fills in the dialog and submits it. Waits until it closes, or until it shows `rejection`. */
export async function confirm(
  page: Page,
  fields: Record<string, string> = {},
  rejection?: string,
): Promise<void> {
  const dialog = page.getByRole('dialog');
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label).fill(text);
  await dialog.getByRole('button').last().click();
  await (rejection === undefined ? dialog.waitFor({ state: 'hidden' }) : waitForText(dialog, rejection));
}

/** Closes a dialog that has a draft. */
export async function discard(page: Page): Promise<void> {
  await click(page, 'Cancel');
  await click(page, 'Discard');
}

/** Overrides the conflict that the dialog shows. */
export async function insist(page: Page): Promise<void> {
  await page.getByRole('button', { name: / anyway$/ }).click();
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
}

export function fieldOf(page: Page, label: string): Locator {
  return page.getByRole('dialog').getByLabel(label);
}

export function openKey(page: Page): Locator {
  return page.getByRole('region', { name: 'Open key' });
}

export async function paste(field: Locator, text: string): Promise<void> {
  await field.page().context().grantPermissions(['clipboard-write']);
  await field.focus();
  await field.page().evaluate(`navigator.clipboard.writeText(${JSON.stringify(text)})`);
  await field.press('ControlOrMeta+v');
}

/** Lets the next request to the URL reach the node, and drops its response. */
export async function loseNextResponse(page: Page, url: RegExp, body: RegExp = /^/): Promise<void> {
  let isLost = false;
  await page.route(url, async (route) => {
    if (isLost || !body.test(route.request().postData() ?? '')) return route.fallback();
    isLost = true;
    await route.fetch();
    await route.abort();
  });
}

/** Returns the function that resumes the node. */
export function freeze({ process }: NodeProcess): () => void {
  const resume = (): void => void process?.kill('SIGCONT');
  process?.kill('SIGSTOP');
  onTestFinished(resume);
  return resume;
}

export async function signIn(page: Page, user: string, password: string): Promise<void> {
  await page.getByLabel('User').fill(user);
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
}

/** Finds words that are split over two lines. Keys and values may be. */
export const BROKEN_WORDS = `(() => {
  const broken = [];
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let text; (text = texts.nextNode()); ) {
    if (text.parentElement.closest('.data, code')) continue;
    for (const { 0: word, index } of text.data.matchAll(/\\w+/g)) {
      const range = new Range();
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) broken.push(word);
    }
  }
  return broken;
})()`;

/**
 * Checks that axe finds no violations, nothing overflows the window and no word is broken, both in a narrow
 * dark view and in a wide light one.
 */
export async function expectAccessible(page: Page): Promise<void> {
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source);
  for (const [colorScheme, width] of [
    ['dark', 400],
    ['light', 1600],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    const found = await page.evaluate<axe.Result[]>(
      'axe.run({ resultTypes: ["violations"] }).then((all) => all.violations)',
    );
    expect(found.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`))).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(width);
    expect(await page.evaluate(BROKEN_WORDS)).toEqual([]);
  }
}

/** Sends a JSON POST request. `login` has the form `user:password`. */
export function post(node: HttpAddress, path: string, body: unknown, login?: string): Promise<Response> {
  const headers = {
    'content-type': 'application/json',
    ...(login && { authorization: `Basic ${btoa(login)}` }),
  };
  return fetch(urlOf(node) + path, { method: 'POST', headers, body: JSON.stringify(body) });
}

/**
 * Runs a command as `default`, whose password, if it has one, is "secret". Returns the result or the error.
 */
export async function send(node: HttpAddress, ...args: readonly unknown[]): Promise<unknown> {
  const response = await post(node, '/v1/command', args, 'default:secret');
  const { result, error } = (await response.json()) as { result?: unknown; error?: unknown };
  return error ?? result;
}
