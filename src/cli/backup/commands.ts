/** The verbs `backup` and `restore`, for commander. Their code is loaded only when they are called. */
import { Command } from 'commander';
import { BackupError } from '../../backup/errors.ts';
import { readOne, SETTINGS } from '../../server/config.ts';
import { CommandError } from '../command-error.ts';
import { DEFAULT_URLS, optionOf, targetOf, type TargetOptions, urlOption } from '../options.ts';
import { inAWord } from '../transfer/system-error.ts';
import { note } from '../visible.ts';
import { readMoment } from './moment.ts';

/** See `own-process.ts`. */
type PrepareProcess = (memory: number | null) => Promise<string | null>;

interface SourceFlags {
  readonly until?: string;
  readonly memory?: string;
}

export function backupCommand(prepare: PrepareProcess): Command {
  const backup = new Command('backup')
    .description(
      'Write one moment of a running cluster into a file: keys, users, settings, functions and sessions.',
    )
    .argument('<file>', 'the file, or with several shards a new directory; - is the standard output')
    .addOption(urlOption())
    .option(
      '--direct',
      'take the backup from the node at --url (default: from a follower, if one can give it)',
    )
    .option('--shard <name>', 'of several shards, take only this one, as a file')
    .addOption(optionOf(SETTINGS.clusterSecret))
    .option('--user <name>', 'for a cluster without a secret: a user with all rights', 'default')
    .option('--password <text>', 'password of that user (KVORUM_PASSWORD, default: none)')
    .action(
      async (
        file: string,
        flags: TargetOptions & { direct?: true; shard?: string; user: string; password?: string },
      ) => {
        const { download } = await import('./download.ts');
        const password = flags.password ?? readOne('password', undefined, process.env);
        await inWords(
          download(file, {
            ...targetOf(flags),
            user: flags.user,
            password,
            direct: flags.direct ?? false,
            shard: flags.shard,
          }),
        );
      },
    );
  withSource(backup.command('verify'))
    .description(
      'Read a backup as a restore does, without a cluster, and show what it holds. Exits with 1 if it is damaged.',
    )
    .action(async (source: string, flags: SourceFlags) => {
      const until = await prepared(prepare, flags);
      const { verify } = await import('./verbs.ts');
      await inWords(verify(source, until));
    });
  backup
    .command('list')
    .description('Show the scheduled backups in a place, and the moments that can be restored.')
    .argument('<dir|s3://…>', 'the --backup-to of a node')
    .action(async (location: string) => {
      const { list } = await import('./verbs.ts');
      await inWords(list(location));
    });
  return backup;
}

export function restoreCommand(prepare: PrepareProcess): Command {
  return withSource(new Command('restore'))
    .description('Make the data directory of a new cluster from a backup. More nodes join it afterwards.')
    .addOption(optionOf({ ...SETTINGS.dataDir, description: 'a new or empty directory' }))
    .addOption(optionOf({ ...SETTINGS.id, description: 'name of the first node' }))
    .addOption(
      optionOf({
        ...SETTINGS.httpUrl,
        description: 'where the other nodes will reach it',
        defaultNote: DEFAULT_URLS.join(),
      }),
    )
    .action(
      async (source: string, flags: SourceFlags & { dataDir?: string; id?: string; httpUrl?: string }) => {
        const until = await prepared(prepare, flags);
        const directory = readOne('dataDir', flags.dataDir, process.env);
        const id = readOne('id', flags.id, process.env);
        const url = readOne('httpUrl', flags.httpUrl, process.env) ?? DEFAULT_URLS.join();
        if (directory === null || id === null) throw new CommandError('restore needs --data-dir and --id');
        const { restore } = await import('./verbs.ts');
        const { freshId } = await import('../../server/cluster/auto-id.ts');
        await inWords(restore(source, until, directory, { id: id === 'auto' ? freshId('node') : id, url }));
      },
    );
}

function withSource(command: Command): Command {
  return command
    .argument(
      '<source>',
      'a backup, - for the standard input, a .snap, or the directory or s3://… of --backup-to',
    )
    .option('--until <time>', 'the moment, for example 2026-03-01T14:30:00Z (default: the newest)')
    .addOption(
      optionOf({ ...SETTINGS.memory, description: 'memory for this process: as much as a node needs' }),
    );
}

/** Gives this process the heap of a node. Returns the moment that the flags ask for. */
async function prepared(prepare: PrepareProcess, { until, memory }: SourceFlags): Promise<number | null> {
  const moment = until === undefined ? null : readMoment(until);
  const problem = await prepare(readOne('memory', memory, process.env));
  if (problem !== null) note(`kvorum: ${problem}`);
  return moment;
}

async function inWords(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    throw error instanceof BackupError ? new CommandError(error.message, { cause: error }) : inAWord(error);
  }
}
