/** Checks of the scheduled backups of an installed cluster. */
import { Cluster, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import type { InstalledCluster } from '../../support/nodes/installed.ts';
import { kvorum } from '../../support/processes.ts';
import { type Address, type Args, ReplyError, RespClient } from '../../support/resp-client.ts';
import { destroyAfter, SoakError } from '../../support/soak.ts';
import { retryTransient, until } from '../../support/wait.ts';

interface Value {
  readonly dump: unknown;
  /** The reply to `PEXPIRETIME`. */
  readonly expiresAt: number;
}

export function backupsWritten(cluster: Cluster): number[] {
  return cluster.nodes.map((node) => cluster.logOf(node).split('"backup written"').length - 1);
}

/** Kills a cluster that gets no more writes, and checks that the backups of each node restore its data. */
export async function checkRestores(cluster: InstalledCluster): Promise<void> {
  const now = Date.now();
  for (const node of cluster.nodes)
    await until(
      `${node.id} to archive the last write`,
      async () => ((await cluster.status(node))?.backup?.lastArchiveAt ?? 0) > now,
    );
  const expected = await retryTransient(async () => dataOf(await cluster.leader()));
  await cluster.compareDigests();
  await cluster.killAll();
  for (const node of cluster.nodes) {
    const found = await restoredData(cluster, node);
    const different = [...new Set([...expected.keys(), ...found.keys()])].filter((key) => {
      const [before, after] = [expected.get(key), found.get(key)];
      const hasExpired = before !== undefined && before.expiresAt !== -1 && before.expiresAt <= Date.now();
      return !hasExpired && (before?.dump !== after?.dump || before?.expiresAt !== after?.expiresAt);
    });
    if (different.length > 0)
      throw new SoakError(
        `${different.length} keys differ in the backups of ${node.id}, such as ${different[0]}`,
      );
    console.log(`the backups of ${node.id} restore the same ${found.size} keys`);
  }
}

function restoredData(source: InstalledCluster, from: NodeProcess): Promise<Map<string, Value>> {
  const cluster = new Cluster(['--proxy']);
  return destroyAfter(cluster, async () => {
    const node = await cluster.add('restored');
    const flags = ['--id', node.id, '--data-dir', node.directory, '--http-url', urlOf(node)];
    await kvorum('restore', source.backupsOf(from), ...flags);
    await cluster.launch(node);
    return dataOf(await cluster.leader(), source.credentials.password);
  });
}

async function dataOf(node: Address, password?: string): Promise<Map<string, Value>> {
  const client = await RespClient.connect(node);
  const send = async (requests: readonly Args[]) => {
    const replies = await client.send(requests);
    for (const reply of replies) if (reply instanceof ReplyError) throw new Error(reply.text);
    return replies;
  };
  try {
    if (password !== undefined) await client.call('AUTH', password);
    const keys = (await send([['KEYS', '*']]))[0] as string[];
    const dumps = await send(keys.map((key) => ['DUMP', key]));
    const times = await send(keys.map((key) => ['PEXPIRETIME', key]));
    const values = keys.map((key, at) => [key, { dump: dumps[at], expiresAt: Number(times[at]) }] as const);
    // KEYS also lists keys that have expired, until the log removes them.
    return new Map(values.filter(([, { expiresAt }]) => expiresAt !== -2));
  } finally {
    client.close();
  }
}
