/** Which reads wait for a ReadIndex round when the leader has a read lease. */
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import type { ClusterView } from '../../../src/server/engine/status-view.ts';
import {
  type Cluster,
  jsonOf,
  LONG_HEARTBEAT,
  type NodeProcess,
  request,
  scrape,
  urlOf,
} from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { connectTo, suiteInstalled } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const READS = 40;

async function awaitLease(cluster: Cluster, ms: number | undefined): Promise<void> {
  const configured = async () =>
    (await jsonOf<ClusterView>(request(await cluster.leader(), 'GET /v1/cluster')))!.configuration
      .readLeaseMs;
  await until(`a lease of ${ms} ms`, async () => (await configured()) === ms);
}

/**
 * Returns how many rounds each read has waited for at the leader. Rounding hides those of background work.
 */
async function roundsOf(leader: NodeProcess, read: () => Promise<unknown>): Promise<number> {
  const count = async () => (await scrape(leader))['read_round_duration_seconds_count']!;
  const before = await count();
  for (let left = READS; left > 0; left--) await read();
  return Math.round(((await count()) - before) / READS);
}

describe('on the installed cluster', () => {
  const cluster = suiteInstalled(LONG_HEARTBEAT);

  beforeAll(async () => {
    await call(await cluster.leader(), 'SET', 'a', '1');
    await call(await cluster.follower(), 'CONFIG', 'SET', 'read-lease', '1s');
    await awaitLease(cluster, 1000);
  });

  test.each([
    ['GET a', 0],
    ['MULTI;GET a;EXEC', 0],
    ['WATCH a', 0],
    ['WATCH a;GET a', 1],
    ['EVAL_RO return(1) 0', 1],
    ['CONFIG GET read-lease', 0],
    ['KVORUM.LOCKINFO lock', 1],
    ['MULTI;GET a;KVORUM.LOCKINFO lock;EXEC', 1],
  ])('%s waits for %i rounds, directly and through a follower', async (lines, rounds) => {
    const leader = await cluster.leader();
    for (const node of [leader, await cluster.follower()]) {
      const client = await connectTo(node);
      const read = async () => {
        const replies = await client.send(lines.split(';').map((line) => line.split(' ')));
        expect(JSON.stringify(replies)).not.toContain('ERR');
      };
      expect(await roundsOf(leader, read)).toBe(rounds);
    }
  });

  test.each([
    ['GET /v1/kv/a', 0],
    ['GET /v1/kv', 0],
    ['GET /v1/locks', 1],
    ['GET /v1/leases', 1],
    ['DELETE /v1/kv?prefix=missing', 1],
  ])('%s waits for %i rounds', async (route, rounds) => {
    const leader = await cluster.leader();
    expect(
      await roundsOf(leader, async () =>
        expect(
          (await request(leader, route, undefined, { secret: cluster.credentials.password })).status,
        ).toBe(200),
      ),
    ).toBe(rounds);
  });

  test('the lease survives a restart from snapshots, and can be turned off', async () => {
    const roundsOfGet = async () => {
      const leader = await cluster.leader();
      const client = await connectTo(leader);
      return roundsOf(leader, async () => expect(await client.call('GET', 'a')).toBe('1'));
    };
    for (const node of cluster.nodes) await call(node, 'SAVE');
    await cluster.killAll();
    await cluster.launchAll();
    expect(await roundsOfGet()).toBe(0);
    await call(await cluster.leader(), 'CONFIG', 'SET', 'read-lease', '0');
    expect(await roundsOfGet()).toBe(1);
    await awaitLease(cluster, undefined);
  });

  test('a former leader can be removed while its successor waits for the lease', async () => {
    const [former, successor] = [await cluster.leader(), await cluster.follower()];
    await call(former, 'CONFIG', 'SET', 'read-lease', '1s');
    await awaitLease(cluster, 1000);
    await request(former, 'POST /v1/cluster/transfer', { to: successor.id });
    await until(
      'the election',
      async () => (await jsonOf<{ role: string }>(request(successor, 'GET /v1/status')))?.role === 'leader',
    );
    expect((await request(successor, `DELETE /v1/cluster/members/${former.id}`)).status).toBe(200);
  });
});

test('reads of another shard use its lease, and reads across shards and deletions a round', async () => {
  const sharded = await Sharded.start(2, 1, ['--proxy']);
  onTestFinished(() => sharded.stop());
  await sharded.move('8192-16383', 's2');
  const [proxy, owner] = sharded.nodes as [NodeProcess, NodeProcess];
  const client = await connectTo(proxy);
  await client.call('SET', 'a', '1');
  await client.call('CONFIG', 'SET', 'read-lease', '1s');
  await awaitLease(sharded.shards.get('s2')!, 1000);
  await using kv = await connect(urlOf(owner));
  const reads = [
    () => client.call('GET', 'a'),
    () => request(proxy, 'GET /v1/kv/a'),
    () => kv.get('a'),
    () => client.call('MGET', 'a', 'b'),
    () => request(proxy, 'DELETE /v1/kv?prefix=missing'),
  ];
  const rounds = [];
  for (const read of reads) rounds.push(await roundsOf(owner, read));
  expect(rounds).toEqual([0, 0, 0, 1, 1]);
});
