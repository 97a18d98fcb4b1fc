import { expect, test, vi } from 'vitest';
import { findLocalNode } from './local-node.ts';

const listening = vi.hoisted(() => ({ addresses: [] as string[] }));
vi.mock('node:fs', () => ({ existsSync: (path: string) => path === './data-dev' }));
vi.mock('./probe.ts', () => ({
  probe: async ({ host, port }: { host: string; port: number }) =>
    listening.addresses.includes(`${host}:${port}`) ? 'http' : null,
}));

test.each([
  ['any', { KVORUM_HOST: 'db' }, ['db:7380', '127.0.0.1:7380'], '127.0.0.1:7380'],
  ['configured', { KVORUM_HOST: 'db' }, ['db:7380'], 'db:7380'],
  ['configured', { KVORUM_HOST: '0.0.0.0', KVORUM_PORT: '6000' }, ['127.0.0.1:7000'], '127.0.0.1:7000'],
  ['any', {}, ['127.0.0.1:7382'], '127.0.0.1:7382'],
  ['configured', {}, ['127.0.0.1:7381'], '127.0.0.1:7380'],
] as const)('a search for %s node with %j among %j finds %s', async (search, env, addresses, expected) => {
  listening.addresses = [...addresses];
  const { host, port } = await findLocalNode(search, env);
  expect(`${host}:${port}`).toBe(expected);
});
