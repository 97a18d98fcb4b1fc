/** Defines the subcommands `backup` and `restore`. Their code is loaded only when they run. */
import { Command, Option } from 'commander';
import { SETTINGS } from '../../server/config/config.ts';
import { CliError } from '../../common/cli-error.ts';
import { httpUrlOf } from '../../server/addresses.ts';
import { withDefaultFlags } from '../builtin-cache.ts';
import { jsonOption, optionOf, type PrepareProcess } from '../options.ts';
import { DEFAULT_ADDRESSES } from '../target/defaults.ts';
import { type TargetFlags, withTargetOptions } from '../target/options.ts';
import { operatorTargetOf } from '../target/target.ts';
import type { JsonFlag } from '../visible.ts';
import { readUrl } from '../read-url.ts';
import { findInstalledNode } from '../target/installed-node.ts';
import type { DestinationFlags } from './destination.ts';
import {
  adoptS3Variables,
  backupKeyOption,
  backupLocationOf,
  memoryOption,
  prepareSource,
  type SourceFlags,
} from './source.ts';
import { throwCliError } from '../system-error.ts';

const DEFAULT_URL = httpUrlOf(DEFAULT_ADDRESSES.http);

type BackupFlags = TargetFlags & JsonFlag & { direct?: true; replace?: true; shard?: string };

interface RestoreFlags extends SourceFlags, DestinationFlags, JsonFlag {
  readonly shard?: string;
  readonly mainUrl?: string;
  readonly merge?: true;
}

export function backupCommand(prepare: PrepareProcess): Command {
  const backup = new Command('backup')
    .description(
      'Write a point-in-time backup of a running cluster to a file: keys, users, settings, functions and sessions.',
    )
    .argument('<file>', 'output file, or a new directory if there are several shards; - for standard output')
    .option(
      '--direct',
      'take the backup from the node at --url (default: from a follower, if one is available)',
    )
    .option('--shard <name>', 'back up only this shard, to a single file')
    .option('--replace', 'overwrite a file that is not a backup')
    .addOption(jsonOption())
    .action(async (file: string, flags: BackupFlags) => {
      const { download } = await import('./download.ts');
      const { direct = false, shard, replace, json } = flags;
      const { urls, login } = await operatorTargetOf(flags);
      const { secret, user, password } = login;
      await download(file, { urls, secret, user, password, direct, shard, replace, json }).catch(
        throwCliError,
      );
    });
  withTargetOptions(backup);
  // `backup` takes its options from anywhere in the command line, including the `--json` of its subcommands.
  withSource(backup.command('verify'))
    .description(
      'Load a backup as a restore would, without a cluster, and show its contents. Exits with 1 if it is corrupt.',
    )
    .action(async (locations: string[], flags: SourceFlags) => {
      const source = await prepareSource(locations, flags, findInstalledNode(locations.length > 0), prepare);
      const { verify } = await withDefaultFlags(() => import('./verbs.ts'));
      await verify(source, backup.opts()).catch(throwCliError);
    });
  backup
    .command('list')
    .description('List the scheduled backups at a location, and the time ranges that can be restored.')
    .argument('[dir|s3://…]', "the --backup-to location of a node (default: that of this machine's node)")
    .addOption(jsonOption())
    .action(async (given: string | undefined) => {
      const installed = findInstalledNode(given !== undefined);
      const location = given ?? backupLocationOf(installed);
      // Only a new process reads NODE_EXTRA_CA_CERTS.
      if (adoptS3Variables([location], installed)) await prepare(null);
      const { list } = await withDefaultFlags(() => import('./verbs.ts'));
      await list(location, backup.opts()).catch(throwCliError);
    });
  return backup;
}

export function restoreCommand(prepare: PrepareProcess): Command {
  return withSource(new Command('restore'))
    .description(
      "Create the data directory of a new cluster from a backup. More nodes join it afterwards. On a node's machine, the defaults come from its configuration file.",
    )
    .addOption(optionOf({ ...SETTINGS.dataDir, description: 'a new or empty directory' }))
    .addOption(optionOf({ ...SETTINGS.id, description: 'name of the first node' }))
    .addOption(
      optionOf({
        ...SETTINGS.httpUrl,
        description: 'URL at which the other nodes will reach it',
        defaultNote: DEFAULT_URL,
      }),
    )
    .option('--shard <name>', 'restore this shard of a backup of several shards; run once for each shard')
    .option('--main-url <url>', 'with --shard: the --http-url of the restored first shard')
    .addOption(
      new Option('--merge', 'restore all shards of the backup into a single shard').conflicts('shard'),
    )
    .action(async (locations: string[], flags: RestoreFlags) => {
      const { shard = null, merge: merges = false } = flags;
      const mainUrl = flags.mainUrl === undefined ? null : readUrl('--main-url', flags.mainUrl);
      if (mainUrl !== null && shard === null) throw new CliError('--main-url needs --shard');
      const installed = findInstalledNode(locations.length > 0 && flags.dataDir !== undefined);
      const source = await prepareSource(locations, flags, installed, prepare);
      const { destinationOf } = await withDefaultFlags(() => import('./destination.ts'));
      const { restore } = await withDefaultFlags(() => import('./verbs.ts'));
      const destination = await destinationOf(flags, installed);
      await restore(source, { ...destination, shard, mainUrl, merges, json: flags.json }).catch(
        throwCliError,
      );
    });
}

function withSource(command: Command): Command {
  return command
    .argument(
      '[source...]',
      "a backup, - for standard input, a snapshot file, or --backup-to locations: directories or s3://… (default: that of this machine's node)",
    )
    .option('--until <time>', 'point in time, for example 2026-03-01T14:30:00Z (default: the latest)')
    .addOption(backupKeyOption())
    .addOption(memoryOption())
    .addOption(jsonOption());
}
