/** Clusters in several zones: a preferred leader, a read replica, and a standby site. */
import { expect, test } from 'vitest';
import { kvorum, tryKvorum } from '../../support/processes.ts';
import { emptyCluster, startProcessCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { type Cluster, isReady, type NodeProcess, scrape, urlOf } from '../../support/nodes/cluster.ts';

function untilLeads(cluster: Cluster, node: NodeProcess): Promise<void> {
  return until(`${node.id} to lead`, async () => (await cluster.leader()) === node);
}

test('leadership returns to the preferred node after a crash', async () => {
  const cluster = emptyCluster();
  const [preferred, second] = (await cluster.addPeers(3)) as [NodeProcess, NodeProcess];
  preferred.entry = [...preferred.entry, '--leader-priority', '2'];
  second.env = { KVORUM_LEADER_PRIORITY: '1' };
  await cluster.launchAll();
  await untilLeads(cluster, preferred);
  expect((await scrape(preferred))['leader_priority']).toBe(2);
  expect(await call(preferred, 'SET', 'a', '1')).toBe('OK');

  await cluster.kill(preferred);
  await untilLeads(cluster, second);
  await cluster.launch(preferred);
  await untilLeads(cluster, preferred);
  expect(await call(preferred, 'GET', 'a')).toBe('1');
}, 240_000);

test('a learner replaces the voter of another site without losing a write', async () => {
  const cluster = await startProcessCluster(1);
  const [voter] = cluster.nodes as [NodeProcess];
  const standby = await cluster.join('r1', voter, ['--learner']);
  expect(await call(voter, 'SET', 'a', '1')).toBe('OK');
  await cluster.converged();
  const promote = ['cluster', 'promote', standby.id, '--replace', voter.id, '--url', urlOf(standby)];
  await until(
    'the learner to be ready',
    async () => !(await tryKvorum(...promote)).output.includes('has not caught up'),
  );
  await untilLeads(cluster, standby);
  await cluster.kill(voter);
  expect(await call(standby, 'INCR', 'a')).toBe(2);
});

test('a learner serves reads, and becomes a cluster when the voters are lost', async () => {
  const cluster = await startProcessCluster(1);
  const [voter] = cluster.nodes as [NodeProcess];
  const flags = ['--learner', '--follower-reads', '--proxy', '--leader-priority', '9'];
  const replica = await cluster.join('r1', voter, flags);
  await until('the replica to be ready', () => isReady(replica));
  expect(await call(replica, 'SET', 'a', '1')).toBe('OK');
  expect(await call(replica, 'GET', 'a')).toBe('1');
  // A node counts only the commands that it runs itself.
  expect(await call(replica, 'INFO', 'commandstats')).toContain('cmdstat_get:calls=1,');
  expect(await call(voter, 'INFO', 'commandstats')).not.toContain('cmdstat_get');
  expect((await cluster.status(voter))?.preferredLeader).toBeUndefined();

  await cluster.kill(voter);
  expect(await call(replica, 'GET', 'a')).toMatch(/^-CLUSTERDOWN/);
  const stale = await cluster.request(replica, 'GET /v1/kv/a?consistency=stale');
  expect([stale.status, await stale.text()]).toEqual([200, expect.stringContaining('1')]);

  await cluster.kill(replica, 'SIGTERM');
  const identity = ['--id', replica.id, '--url', urlOf(replica)];
  await kvorum('recover', replica.directory, '--force-new-cluster', ...identity, '--yes-i-accept-data-loss');
  replica.entry = [];
  await cluster.launch(replica);
  await untilLeads(cluster, replica);
  expect(await call(replica, 'INCR', 'a')).toBe(2);
});
