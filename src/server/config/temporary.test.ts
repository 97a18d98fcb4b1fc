import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../../test/support/temporary.ts';
import { readConfigFile } from './file.ts';
import { readConfig } from './read.ts';

test.each([
  ['--data-dir', { dataDir: './data' }, {}],
  ['KVORUM_DATA_DIR', {}, { KVORUM_DATA_DIR: '/data' }],
  ['--peers', { peers: 'n1=http://127.0.0.1:7380' }, {}],
  ['--join', { join: 'wait' }, {}],
  ['--require-bootstrap-marker', { requireBootstrapMarker: true }, {}],
  ['--backup-to', { backupTo: '/backups' }, {}],
] as const)('--temporary is rejected with %s', (name, flags, variables) => {
  expect(() => readConfig({ ...flags, temporary: true }, variables)).toThrow(
    new RegExp(`^--temporary: .*${name}`),
  );
});

test('--temporary is rejected with a file that names a directory', () => {
  const path = join(temporaryDirectory(), 'redis.conf');
  writeFileSync(path, 'dir /var/lib/redis\n');
  expect(() => readConfig({}, { KVORUM_TEMPORARY: 'yes' }, readConfigFile(path))).toThrow(
    /^--temporary: .*redis.conf.*dir/,
  );
});

test("a temporary node gets a new directory instead of the image's volume", () => {
  const read = () => readConfig({ temporary: true }, { KVORUM_DEFAULT_DATA_DIR: '/data' }).dataDir;
  expect(read()).not.toBe(read());
  expect(existsSync(read())).toBe(false);
});
