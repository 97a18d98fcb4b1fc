import { expect, test } from 'vitest';
import { urlOf } from '../../../support/nodes/cluster.ts';
import { tryKvorum } from '../../../support/processes.ts';
import { startProcessCluster } from '../../../support/resources.ts';
import { call } from '../../../support/resp-client.ts';

test('status shows a transfer, and its check fails only if the transfer has a problem', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const check = () => tryKvorum('status', '--check', '--url', urlOf(node));
  await call(node, 'KVORUM.TRANSFER', 'START', 'IMPORT', 'old:6379', '', 'copier');
  await call(node, 'KVORUM.TRANSFER', 'BATCH', 'copier', '1', '0');
  const healthy = await check();
  expect(healthy.output).toMatch(/^the import from old:6379 is .* s behind, and the cluster is read-only$/m);
  expect(healthy.output).not.toContain('live-transfer');
  await call(node, 'KVORUM.TRANSFER', 'BATCH', 'copier', '2', '0', 'diverged', 'Redis was emptied');
  expect(await check()).toEqual({
    code: 1,
    output: expect.stringMatching(/was emptied.*--follow --replace/),
  });
  const metrics = await (await fetch(`${urlOf(node)}/metrics`)).text();
  expect(metrics).toMatch(/^kvorum_alarm\{.*alarm="live-transfer".*\} 1$/m);
});
