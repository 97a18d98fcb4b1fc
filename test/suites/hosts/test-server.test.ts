/** docs/guides/testing.md, and `kvorum/testing` with each client in each runner. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { examplesOf, ROOT } from '../../support/examples.ts';
import { PROJECT, RUNNERS } from './hosts.ts';
import { runUnprivileged } from './unprivileged.ts';

const GUIDE = 'docs/guides/testing.md';
const HANDLES = '--detectOpenHandles';
/**
 * Loading node-redis binds a function, which Jest reports as a handle unless it has been garbage collected.
 */
const NODE_REDIS_FUNCTION = /^bound-anonymous-fn[^]*@redis\/client\/lib\/client\/command-deadlines/;

/** The runner must pass and exit without being forced to, and no node may leave its directory behind. */
async function expectToPass(command: string[], cwd: string, variables = {}): Promise<void> {
  const { code, out, err, scratch } = await runUnprivileged(command, cwd, variables);
  expect(code, out + err).toBe(0);
  expect(out + err).toMatch(/Tests:? +[1-9]\d* passed|pass [1-9]/);
  expect(out + err).not.toContain('did not exit');
  const [, ...handles] = (out + err).split(/● +/);
  expect(handles.filter((handle) => !NODE_REDIS_FUNCTION.test(handle))).toEqual([]);
  expect(readdirSync(scratch).filter((name) => name.startsWith('kvorum-'))).toEqual([]);
}

test.each(examplesOf(GUIDE))('the recipe under $section passes in a new project', async ({ source }) => {
  const [, file, command] = /^\/\/ (\S+): (?:npx )?(.+)/.exec(source)!;
  // Inside the installed project, so that it finds the packages.
  const cwd = mkdtempSync(join(PROJECT, 'recipe-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'package.json'), '{}');
  writeFileSync(join(cwd, file!), source);
  await expectToPass([...command!.split(' '), ...(command === 'jest' ? [HANDLES] : [])], cwd);
});

describe.each([
  ['Jest with CommonJS', 'jest', [...RUNNERS['Jest with CommonJS']!('test-server'), HANDLES]],
  ['Jest with ES modules', 'jest', [...RUNNERS['Jest with ES modules']!('test-server'), HANDLES]],
  ['Vitest', 'vi', RUNNERS['Vitest']!('test-server')],
  ['node:test with require', 'mock', ['--test', 'node/test-server.test.cjs']],
])('the clients in %s', (_, timers, args) => {
  test('pass with real timers', () => expectToPass(['node', ...args], PROJECT));

  test('pass with fake timers', async () => {
    const guide = readFileSync(join(ROOT, GUIDE), 'utf8');
    const [, FAKE_TIMERS] = new RegExp(`\\| \`(${timers}\\..+)\` \\|`).exec(guide)!;
    await expectToPass(['node', ...args], PROJECT, { FAKE_TIMERS });
  });
});
