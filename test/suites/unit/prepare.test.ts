import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/temporary.ts';

const PREPARE = join(import.meta.dirname, '../../../scripts/build/prepare.js');
const prepareWithOldNode = (cwd: string): unknown =>
  spawnSync(process.execPath, ['--no-experimental-strip-types', PREPARE], { cwd, encoding: 'utf8' });

test('an installation without development packages builds nothing', () => {
  expect(prepareWithOldNode(temporaryDirectory())).toMatchObject({ status: 0, stderr: '' });
});

test.runIf(process.platform === 'linux')('a Node from npm that cannot start is removed, with advice', () => {
  const cwd = temporaryDirectory();
  for (const name of ['rolldown', '.bin']) mkdirSync(join(cwd, 'node_modules', name), { recursive: true });
  const node = join(cwd, 'node_modules/.bin/node');
  writeFileSync(node, '#!/missing/loader\n', { mode: 0o755 });
  expect(prepareWithOldNode(cwd)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/needs glibc.*\n.*install Node 24/),
  });
  expect(existsSync(node)).toBe(false);
});
