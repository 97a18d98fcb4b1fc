/** The summary of the whole cluster, for the Shards page. */
import type { Guard } from '../../transport/identity.ts';
import { probeNode } from '../../transport/node-request.ts';
import { NOT_ASKED, Operator } from '../shards/admin/operator.ts';
import type { Shards } from '../shards/shards.ts';
import { statusOf } from '../shards/admin/status.ts';
import type { NodeActivity, ShardStatus } from '../shards/admin/status-types.ts';
import { summaryOf } from '../shards/admin/summary.ts';
import type { NodeStatus } from '../reports/status.ts';
import type { ShardsView } from './views.ts';

export async function shardsView(own: Shards, guard: Guard): Promise<ShardsView> {
  const operator = new Operator(own);
  const status = statusOf(await operator.standings(), operator.needsGivenPassword);
  const nodes = new Map(
    await Promise.all(status.shards.map(async (shard) => [shard.name, await nodesOf(shard, guard)] as const)),
  );
  const summary = summaryOf(status, (name) => nodes.get(name) ?? []);
  return {
    ...summary,
    missing: summary.totals.withoutKeys.map((name) => `the shard ${name}`),
    shards: summary.shards.map((shard) => {
      const alarms = nodes.get(shard.name)?.flatMap((node) => node.alarms) ?? [];
      return {
        ...shard,
        leaderUrl: shard.members?.find(({ id }) => id === shard.leader)?.url ?? null,
        alarms: [...new Map(alarms.map((alarm) => [alarm.name, alarm])).values()],
      };
    }),
  };
}

/** Returns the status of each node that responds. Unlike the shard's report, it needs no majority. */
async function nodesOf(
  { name, urls, problem }: ShardStatus,
  guard: Guard,
): Promise<(NodeStatus & NodeActivity)[]> {
  if (problem === NOT_ASKED) return [];
  const responses = await Promise.all(urls.map((url) => probeNode(url, '/v1/status', { guard })));
  return responses.flatMap((response) => {
    const status = response?.body as (NodeStatus & NodeActivity) | null | undefined;
    return status?.shard === name ? status : [];
  });
}
