/** Checks which modules the build loads when a node starts, and which it loads lazily. */
import { expect, test } from 'vitest';
import { emptyCluster } from '../../support/resources.ts';
import { urlOf } from '../../support/nodes/cluster.ts';

/** Prints the name of every file that the node loads. */
const TRACE = `data:text/javascript,import { registerHooks } from 'node:module';
  registerHooks({ load: (url, context, next) => (console.error('loads ' + url), next(url, context)) });`;

test('a single node loads Ajv at its first validated request, and neither undici nor the S3 client', async () => {
  const cluster = emptyCluster();
  const node = await cluster.add('n1');
  node.nodeArgs = ['--import', TRACE];
  await cluster.launch(node);
  await cluster.leader();
  const loaded = (): string[] =>
    ['/serve-', 'ajv-compiler', 'undici', 's3-target'].filter((name) => cluster.logOf(node).includes(name));
  await expect.poll(loaded).toEqual(['/serve-']);
  expect((await fetch(`${urlOf(node)}/v1/kv?limit=none`)).status).toBe(400);
  expect((await fetch(`${urlOf(node)}/v1/kv?limit=1`)).status).toBe(200);
  await expect.poll(loaded).toEqual(['/serve-', 'ajv-compiler']);
});

test('a node with peers loads Ajv when it restarts, so that no request pauses a leader for it', async () => {
  const cluster = emptyCluster();
  const [node] = await cluster.addPeers(2);
  await cluster.launchAll();
  node!.nodeArgs = ['--import', TRACE];
  await cluster.restart(node!);
  await expect.poll(() => cluster.logOf(node!).includes('ajv-compiler')).toBe(true);
});
