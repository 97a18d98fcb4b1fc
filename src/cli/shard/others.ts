/** `status`, `doctor` and `cluster alarms` look at the nodes of one shard. This names the other shards. */
import { askNode, NoAnswer } from '../../server/cluster/node-request.ts';
import type { ShardsStatus } from '../../server/shards/status.ts';
import type { NodeReport } from '../status.ts';
import { note, say } from '../visible.ts';

/** The node waits some seconds for a shard that is down. */
const ANSWER_MS_MAX = 8000;

/** Ends the output of `kvorum <verb>`; beside JSON on the standard error. Silent with one shard. */
export async function sayOtherShards(
  reports: readonly NodeReport[],
  verb: string,
  json: boolean,
): Promise<void> {
  const asked = reports.filter((report) => report.reachable).find(({ status }) => status.shard !== undefined);
  if (asked === undefined) return;
  const own = asked.status.shard;
  const { SHARDS_PATH } = await import('../../server/shards/routes.ts');
  const answer = await askNode(asked.url, {
    method: 'GET',
    path: SHARDS_PATH,
    timeoutMs: ANSWER_MS_MAX,
  }).catch((error: unknown) => {
    if (error instanceof NoAnswer) return null;
    throw error;
  });
  const shards = answer?.status === 200 ? (answer.body as ShardsStatus).shards : [];
  const lines = [
    `\nThis covers only the nodes of the shard ${own}; kvorum shard status shows all shards.`,
    ...shards
      .filter(({ name }) => name !== own)
      .map(({ name, state, urls }) => `  ${name} (${state}): kvorum ${verb} --url ${urls.join()}`),
  ];
  (json ? note : say)(lines.join('\n'));
}
