/** A node whose data directory disappears while it runs. */
import { mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { emptyCluster } from '../../support/resources.ts';

test.each(['deleted', 'replaced'])('a node exits and says why when its directory is %s', async (how) => {
  const cluster = emptyCluster();
  const node = await cluster.add('n1');
  await cluster.launch(node);
  await cluster.leader();
  if (how === 'deleted') rmSync(node.directory, { recursive: true, maxRetries: 3 });
  else renameSync(node.directory, `${node.directory}.old`);
  mkdirSync(node.directory);
  expect(await cluster.ended(node)).toBe(1);
  expect(cluster.logOf(node)).toContain('the data directory was deleted, moved or replaced');
  expect(readdirSync(node.directory)).toEqual([]);
});
