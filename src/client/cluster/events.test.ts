import { expect, onTestFinished, test } from 'vitest';
import { folder } from '../../../test/support/resources.ts';
import { httpUrlOf } from '../../server/addresses.ts';
import { readConfig } from '../../server/read-config.ts';
import { startServer } from '../../server/server.ts';
import { connect } from '../index.ts';

test('a watched prefix may be as long as a listed one', async () => {
  const dataDir = folder();
  const node = await startServer(readConfig({ dataDir, port: '0', httpPort: '0', logLevel: 'silent' }, {}));
  onTestFinished(() => node.stop());
  const kv = await connect(httpUrlOf(node.httpAddress));
  onTestFinished(() => kv.close());
  const prefix = `é +%&#/../${'a'.repeat(15_000)}`;
  const changes = await kv.watch({ prefix });
  await kv.set(prefix, 'value');
  expect((await changes.next()).value).toMatchObject({ type: 'set', key: prefix });
  await expect(kv.watch({ prefix: prefix + prefix })).rejects.toMatchObject({ code: 'KEY_TOO_LARGE' });
});
