/** Defines the subcommands `history` and `undo`. Their code is loaded only when they run. */
import { Command, Option } from 'commander';
import { backupKeyOption, memoryOption } from '../backup/source.ts';
import { withDefaultFlags } from '../builtin-cache.ts';
import { jsonOption, type PrepareProcess } from '../options.ts';
import { throwCliError } from '../system-error.ts';
import { withTargetOptions } from '../target/options.ts';
import type { HistoryFlags, UndoFlags } from './flags.ts';

export function historyCommand(prepare: PrepareProcess): Command {
  const command = withSelectors(new Command('history'))
    .description(
      "Show who has changed which keys, from the cluster's log. With the same selectors, kvorum undo reverts these changes.",
    )
    .option('--summary', 'count the changes by author, command and prefix, with their first and last time')
    .option('--limit <count>', 'show at most this many changes or rows', '1000')
    .addOption(backupKeyOption())
    .addOption(memoryOption())
    .addOption(jsonOption())
    .action(async (locations: string[], flags: HistoryFlags) => {
      const { history } = await withDefaultFlags(() => import('./history.ts'));
      await history(locations, flags, prepare).catch(throwCliError);
    });
  return withTargetOptions(command, '--login');
}

export function undoCommand(prepare: PrepareProcess): Command {
  const command = withSelectors(new Command('undo'))
    .description(
      'Revert the selected changes in the running cluster. A key that another write has changed since is left as it is, and listed. Exits with 2 if anything is left out, and with 1 after an error.',
    )
    .option('--dry-run', 'only print the plan')
    .option('--yes', 'do not ask; needed without a terminal')
    .option(
      '--separately',
      'undo the keys of a transaction, script or command one by one, even if some are left out',
    )
    .option('--to-db <number>', 'also copy the earlier state of what is left out into this empty database')
    .option('--allow-eviction', 'continue if the maxmemory-policy of the cluster evicts keys')
    .addOption(backupKeyOption())
    .addOption(memoryOption())
    .addOption(jsonOption())
    .action(async (locations: string[], flags: UndoFlags) => {
      const { undo } = await withDefaultFlags(() => import('./undo.ts'));
      await undo(locations, flags, prepare).catch(throwCliError);
    });
  return withTargetOptions(command, '--login');
}

function withSelectors(command: Command): Command {
  const repeatable = (flags: string, description: string): Option =>
    new Option(flags, description).argParser((text, before: readonly string[] | undefined) => [
      ...(before ?? []),
      text,
    ]);
  const options = [
    new Option(
      '--since <time>',
      'from this time on: as printed by kvorum history, a local time such as 14:02, or an age such as 2h (default: the start of the cluster)',
    ),
    new Option('--until <time>', 'up to and including this time (default: now)'),
    repeatable('--user <name>', 'by this user'),
    repeatable('--client <name>', 'by a client with this name'),
    repeatable('--command <name>', 'by this command, such as FLUSHDB or EVAL'),
    repeatable('--key <key>', 'of this key'),
    repeatable('--prefix <text>', 'of the keys that start with this text'),
    new Option('--db <number>', 'in this database (default: all)'),
  ];
  for (const option of options)
    command.addOption(option.helpGroup('Select changes; names and keys can be repeated:'));
  return command.argument(
    '[backups...]',
    "--backup-to locations: directories or s3://… (default: that of this machine's node, or what the node at --url has)",
  );
}
