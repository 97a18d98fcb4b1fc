import { accessSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { temporaryDirectory } from '../../../test/support/temporary.ts';
import { prepareSource } from '../backup/source.ts';
import { findInstalledNode } from './installed-node.ts';

vi.mock('node:fs', async (original) => ({ ...(await original<object>()), accessSync: vi.fn() }));

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

test('an unreadable file does not stop a command, and a command that fails suggests sudo', () => {
  vi.mocked(accessSync).mockImplementationOnce(() => {
    throw Object.assign(new Error('EACCES: permission denied'), { code: 'EACCES' });
  });
  const once = vi.spyOn(process, 'once').mockReturnValue(process);
  const noted = vi.spyOn(console, 'error').mockReturnValue();
  expect(findInstalledNode()).toBeNull();
  const onExit = once.mock.calls[0]![1];
  onExit(0);
  expect(noted).not.toHaveBeenCalled();
  onExit(1);
  expect(noted).toHaveBeenCalledWith(expect.stringContaining('with sudo'));
});

test.each([
  ['', 'of-node'],
  ['http://127.0.0.1:1', ''],
])(
  "a backup is read with the node's memory, and at the endpoint %j with the key %j",
  async (endpoint, key) => {
    const folder = temporaryDirectory();
    writeFileSync(join(folder, 'kvorum.conf'), 'backup-to s3://bucket/shop\nmemory 1gb\n');
    writeFileSync(join(folder, 'kvorum.env'), 'AWS_ACCESS_KEY_ID=of-node\r\n');
    vi.stubEnv('KVORUM_CONFIG', join(folder, 'kvorum.conf'));
    vi.stubEnv('AWS_ACCESS_KEY_ID', '');
    vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', '');
    vi.stubEnv('AWS_PROFILE', 'of-shell');
    vi.stubEnv('AWS_ENDPOINT_URL', endpoint);
    const prepare = vi.fn(async () => null);
    expect((await prepareSource([], {}, findInstalledNode(), prepare)).locations).toEqual([
      's3://bucket/shop',
    ]);
    expect(prepare).toHaveBeenCalledWith(2 ** 30);
    expect(process.env['AWS_ACCESS_KEY_ID']).toBe(key);
    expect(process.env['AWS_PROFILE']).toBe(key === '' ? 'of-shell' : undefined);
  },
);

function installWith(variables: Buffer): string {
  const folder = temporaryDirectory();
  writeFileSync(join(folder, 'kvorum.conf'), 'port 7000\n');
  writeFileSync(join(folder, 'kvorum.env'), variables);
  vi.stubEnv('KVORUM_CONFIG', join(folder, 'kvorum.conf'));
  return join(folder, 'kvorum.env');
}

const VARIABLES = 'KVORUM_PASSWORD=sésame\r\n';

test.each([
  ['a byte order mark', Buffer.from(`\ufeff${VARIABLES}`)],
  ['UTF-16', Buffer.from(`\ufeff${VARIABLES}`, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(`\ufeff${VARIABLES}`, 'utf16le').swap16()],
  ['a comment in Latin-1', Buffer.concat([Buffer.from('# café\n', 'latin1'), Buffer.from(VARIABLES)])],
])('kvorum.env may have %s', (_, content) => {
  installWith(content);
  expect(findInstalledNode()?.password).toBe('sésame');
});

test.each(['utf16le', 'latin1'] as const)(
  'kvorum.env in %s without a mark is named as the cause, also by a command that has an address',
  (encoding) => {
    const cause = `${installWith(Buffer.from(VARIABLES, encoding))} is not text in UTF-8`;
    expect(() => findInstalledNode()).toThrow(cause);
    const once = vi.spyOn(process, 'once').mockReturnValue(process);
    const noted = vi.spyOn(console, 'error').mockReturnValue();
    expect([findInstalledNode(true), findInstalledNode(true)]).toEqual([null, null]);
    for (const [, onExit] of once.mock.calls) onExit(1);
    expect(noted).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(cause));
  },
);

test('KVORUM_CONFIG turns the files off with /dev/null, and must not be empty', () => {
  vi.stubEnv('KVORUM_CONFIG', '/dev/null');
  expect(findInstalledNode()).toBeNull();
  vi.stubEnv('KVORUM_CONFIG', '');
  expect(() => findInstalledNode(true)).toThrow('KVORUM_CONFIG is empty');
});
