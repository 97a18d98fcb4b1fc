import { expect, test } from 'vitest';
import { dev } from './dev.ts';

test('a flag that each node has for itself is refused before anything starts', async () => {
  const flags = { nodes: '0', shards: '1', port: '1', dataDir: '' };
  await expect(dev(flags, ['--proxy', '--http-port', '9000'])).rejects.toThrow(
    "--http-port can't be the same",
  );
});
