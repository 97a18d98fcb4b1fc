/**
 * Defines the subcommands of `kvorum shard` and their options. The code of a subcommand is loaded only when
 * it runs.
 */
import { Command } from 'commander';
import { jsonOption } from '../options.ts';
import { withTargetOptions } from '../target/options.ts';
import { clusterTargetOf, READ_ONLY } from '../target/target.ts';
import type { ShardFlags } from './flags.ts';

export function shardCommand(): Command {
  const shard = new Command('shard').description(
    'Spread the keys of a running cluster over several shards: see docs/operations/shards.md.',
  );
  const verb = (usage: string, description: string): Command =>
    shard.command(usage).description(description).addOption(jsonOption());
  const moving = (text: string, description: string): Command =>
    verb(text, description)
      .option(
        '--max-pause <duration>',
        'how long a cutover may hold requests for its slots (default: 200ms, and up to 4s for large keys that keep changing)',
      )
      .option(
        '--rate <size>',
        'bytes that each migration copies per second, such as 20mb (default: no limit)',
      );
  const noWait = ['--no-wait', 'queue the migrations, and exit immediately'] as const;

  verb(
    'check',
    'List the requests and clients that would break with several shards. Exits with 0 when there are none, 1 when there are some or a node does not respond, 3 when nothing was checked.',
  ).action(async (flags: ShardFlags) =>
    (await import('./check.ts')).check(await clusterTargetOf(flags, READ_ONLY), flags),
  );
  verb(
    'add <name> <node-url>',
    'Add the empty cluster at this HTTP address as a shard without slots, or update the addresses of a shard.',
  ).action(async (name: string, nodeUrl: string, flags: ShardFlags) =>
    (await import('./verbs.ts')).add(await clusterTargetOf(flags), name, nodeUrl, flags),
  );
  moving('remove <name>', "Migrate a shard's slots to the other shards, then remove it.").action(
    async (name: string, flags: ShardFlags) =>
      (await import('./verbs.ts')).remove(await clusterTargetOf(flags), name, flags),
  );
  verb('status', 'Show the shards and the slot migrations. Exits with 1 if no node responds.')
    .option(
      '--check',
      'for monitoring: exit with 0 when all shards serve, 2 when one does not, 3 when nothing was checked',
    )
    .action(async (flags: ShardFlags) =>
      (await import('./verbs.ts')).status(await clusterTargetOf(flags, READ_ONLY), flags),
    );
  moving(
    'move <slots> <name>',
    'Migrate slots, such as 0-999,4000, to a shard. Exits with 1 if any migration fails.',
  )
    .option(...noWait)
    .action(async (slots: string, name: string, flags: ShardFlags) =>
      (await import('./verbs.ts')).move(await clusterTargetOf(flags), slots, name, flags),
    );
  moving(
    'rebalance',
    'Migrate slots until all shards hold about the same amount of data. Exits with 1 if any migration fails.',
  )
    .option(...noWait)
    .option('--dry-run', 'only show the planned migrations')
    .option(
      '--empty <name,…>',
      'shards to leave without slots',
      (text, before: readonly string[] | undefined) => [...(before ?? []), ...text.split(',')],
    )
    .action(async (flags: ShardFlags) =>
      (await import('./verbs.ts')).rebalance(await clusterTargetOf(flags), flags),
    );
  verb(
    'cancel [id]',
    'Cancel all migrations, or those whose id starts with this prefix. That includes those queued at a shard that is down. Slots whose cutover is complete stay with the target.',
  ).action(async (id: string | undefined, flags: ShardFlags) =>
    (await import('./verbs.ts')).cancel(await clusterTargetOf(flags), id, flags),
  );
  verb(
    'recover <node-url...>',
    'After a restore, or when a shard is permanently lost: join the shards into one cluster. Pass the HTTP address of one node of each.',
  )
    .option('--yes-i-accept-data-loss', 'make the change; without this flag, only show what would be lost')
    .action(async (nodeUrls: string[], flags: ShardFlags) => {
      // Use neither KVORUM_URL nor the default address: they may belong to the cluster from which the backups
      // were taken.
      const given = flags.url === undefined ? { name: '<node-url>', texts: nodeUrls } : undefined;
      await (await import('./verbs.ts')).recover(await clusterTargetOf(flags, { given }), nodeUrls, flags);
    });
  for (const command of shard.commands) withTargetOptions(command);
  return shard;
}
