/** Restores a backup of several shards, and reads from the result. */
import { Cluster, urlOf } from '../../support/nodes/cluster.ts';
import { kvorum } from '../../support/processes.ts';
import { send } from '../../support/resp-client.ts';
import { waitFor } from '../../support/wait.ts';
import type { Args } from './environment.ts';

/**
 * Resolves to the replies to the commands, and the time that the restore reports. If `shards` is null,
 * everything is restored into one shard.
 */
export async function readRestored(
  backup: string,
  shards: readonly string[] | null,
  commands: readonly Args[],
): Promise<{ replies: readonly unknown[]; reported: number }> {
  const cluster = new Cluster(['--proxy']);
  try {
    for (const name of shards ?? ['main']) await cluster.add(name);
    const mainUrl = urlOf(cluster.nodes[0]!);
    let output = '';
    for (const node of cluster.nodes) {
      const layout = shards === null ? ['--merge'] : ['--shard', node.id, '--main-url', mainUrl];
      output = await kvorum(
        'restore',
        backup,
        '--id',
        node.id,
        '--data-dir',
        node.directory,
        '--http-url',
        urlOf(node),
        ...layout,
      );
    }
    const reported = Date.parse(/complete +until (\S+)/.exec(output)![1]!);
    await cluster.launchAll();
    return await waitFor(`the data of ${backup}`, async () => {
      const replies = await send(cluster.nodes[0]!, ['multi'], ...commands, ['exec']).catch(() => []);
      const last = replies.at(-1);
      return Array.isArray(last) && { replies: last, reported };
    });
  } finally {
    await cluster.destroy();
  }
}
