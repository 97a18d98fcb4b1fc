/** `kvorum restore`, `kvorum backup verify` and `kvorum backup list`. None of them needs a cluster. */
import { Archive } from '../../backup/archive.ts';
import { nameOf, timeText } from '../../backup/catalogue.ts';
import { load, type Loaded, withTarget } from '../../backup/load.ts';
import { assertEmpty, restoreInto } from '../../backup/restore.ts';
import { partOf } from '../../backup/shard-part.ts';
import { columns } from '../columns.ts';
import { quoted } from '../recover.ts';
import { say } from '../visible.ts';
import { hostOf } from '../../server/addresses.ts';

/** More writes than a cluster makes in ten days at a million per second. */
const TOKENS_SKIPPED = 1e12;

export async function verify(source: string, until: number | null): Promise<void> {
  say([`${source} is valid`, ...described(await load(source, until, process.env))].join('\n'));
}

export async function restore(
  source: string,
  until: number | null,
  directory: string,
  node: Parameters<typeof restoreInto>[2],
): Promise<void> {
  // Check before loading the backup, which may take a long time.
  await assertEmpty(directory);
  const loaded = await load(source, until, process.env);
  const content = described(loaded);
  const clusterId = await restoreInto(directory, loaded.store, node, loaded.clusterId);
  const { id, url } = node;
  const lines = [
    `${directory} is node ${id} of the new cluster ${clusterId}`,
    ...content,
    'Start it with your usual secrets and settings, without --peers and --join:',
    `  kvorum serve --id ${id} --data-dir ${quoted(directory)} --host ${hostOf(url)} --http-url ${url}`,
    'Then add nodes, each with an empty directory:',
    `  kvorum serve --id <name> --data-dir <new> --host <address> --join ${url}`,
  ];
  if (partOf(loaded.store) !== undefined)
    lines.push(
      'The shard serves no keys yet. Restore and start the other shards, then pass one node of each:',
      `  kvorum shard recover ${url} <url>…`,
    );
  if (loaded.store.databases.leases.lastId !== 0)
    lines.push(
      'Fencing tokens that were granted after the backup will be granted again. Before clients connect, skip them:',
      `  KVORUM.ADVANCE ${loaded.store.writeNumber + TOKENS_SKIPPED}`,
    );
  say(lines.join('\n'));
}

export function list(location: string): Promise<void> {
  return withTarget(location, process.env, async (target) => {
    const [wanted, found] = [new Set<string>(), new Set<string>()];
    for (const archive of await Archive.allIn(target)) {
      const catalogue = await archive.catalogue();
      const shard = (await archive.readWriterStatus())?.shard;
      for (const name of shard?.all ?? []) wanted.add(name);
      if (shard !== undefined && catalogue.backups.length > 0) found.add(shard.name);
      const rows = [
        ...(shard === undefined ? [] : [['  shard', `${shard.name} of ${shard.all.join(', ')}`]]),
        ...catalogue.backups.map((backup) => ['  backup', nameOf(backup)]),
        ['  log files', `${catalogue.logs.length}`],
        ['  moments', catalogue.restorableRanges()],
      ];
      say([archive.path, ...columns(rows)].join('\n'));
    }
    const missing = [...wanted].filter((name) => !found.has(name));
    if (missing.length > 0)
      say(
        `this location has no backup of these shards: ${missing.join(', ')}; start their nodes with --backup-to, too`,
      );
  });
}

function described({ store, clusterId, time }: Loaded): string[] {
  const shard = partOf(store);
  const { visible, leases } = store.databases;
  return columns([
    [
      '  moment',
      `${timeText(time)}, entry ${store.appliedIndex}${clusterId === null ? '' : ` of the cluster ${clusterId}`}`,
    ],
    ...(shard === undefined
      ? []
      : [
          [
            '  shard',
            `only ${shard.name} of ${shard.all.join(', ')}, with the slots ${shard.slots || 'none'}`,
          ],
        ]),
    [
      '  keys',
      visible === store.size
        ? `${visible}, of which ${store.expiring} have a TTL`
        : `${visible}, and ${store.size - visible} hidden keys of a slot migration`,
    ],
    ...(leases.size === 0 ? [] : [['  leases', `${leases.size}`]]),
    ...(['users', 'settings', 'libraries', 'scripts'] as const).map((table) => [
      `  ${table}`,
      `${store.meta.entries(table).size}`,
    ]),
  ]);
}
