/**
 * Installs `project` outside the checkout, with the packed package. `KVORUM_PACKAGE` names another tarball or
 * built checkout to test.
 */
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { build } from 'rolldown';
import type { TestProject } from 'vitest/node';
import { run } from '../../support/processes.ts';

declare module 'vitest' {
  interface ProvidedContext {
    /** The path of the installed project. */
    hostProject: string;
  }
}

const ROOT = resolve(import.meta.dirname, '../../..');
const NPM_OPTIONS = ['--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund'];

export async function setup(project: TestProject): Promise<() => void> {
  const cwd = mkdtempSync(join(tmpdir(), 'kvorum-hosts-'));
  const remove = (): void => rmSync(cwd, { recursive: true, force: true });
  try {
    await install(cwd);
  } catch (error) {
    remove();
    throw error;
  }
  project.provide('hostProject', cwd);
  return remove;
}

async function install(cwd: string): Promise<void> {
  const npm = (...args: string[]): Promise<string> => run('npm', [...args, ...NPM_OPTIONS], { cwd });
  cpSync(join(import.meta.dirname, 'project'), cwd, { recursive: true });
  await npm('ci');
  await npm('pack', resolve(process.env['KVORUM_PACKAGE'] ?? ROOT));
  await npm('install', '--no-save', `./${readdirSync(cwd).find((name) => name.endsWith('.tgz'))}`);
  // Jest's default configuration runs only CommonJS.
  await build({
    input: join(cwd, 'conformance/runner.js'),
    platform: 'node',
    output: { file: join(cwd, 'conformance/runner.cjs'), format: 'cjs' },
  });
}
