/**
 * Defines the subcommands and their options for commander. The code of a subcommand is loaded only when it
 * runs.
 */
import { Command, Option } from 'commander';

import { heapBytes } from '../memory/heap.ts';
import { tooLittleMemory } from '../memory/minimum.ts';
import { availableMemory } from '../memory/process-memory.ts';
import { FORMATS, IMPORT_FORMATS } from '../formats/format.ts';
import { VERSION } from '../server/version.ts';
import { checkDisposable } from '../server/config/disposable.ts';
import { readConfigFile } from '../server/config/file.ts';
import { adviceOn } from '../server/config/redis-directives.ts';
import { ConfigError } from '../server/config/values.ts';
import { readConfig, withVariables } from '../server/config/read.ts';
import type { DevFlags } from './dev/dev.ts';
import { EXIT_NO_RESPONSE, EXIT_UNKNOWN, isCheck } from './is-check.ts';
import { backupCommand, restoreCommand } from './backup/commands.ts';
import { backupKeyOption, type KeyFlags, keyFilesOf, memoryOption } from './backup/source.ts';
import { CliError, NoResponse } from '../common/cli-error.ts';
import { withDefaultFlags } from './builtin-cache.ts';
import { addExamples, addSettings, firstSentenceOf } from './help.ts';
import { historyCommand, undoCommand } from './history/commands.ts';
import { gatewayCommand } from './gateway/command.ts';
import { applyCommand } from './apply/command.ts';
import { initCommand } from './init/command.ts';
import { flagsOf, jsonOption, type PrepareProcess, prepareWith } from './options.ts';
import { redactUsageError } from './redact.ts';
import { shardCommand } from './shard/commands.ts';
import { lockCommand, locksCommand, watchCommand } from './shell/commands.ts';
import { requireStrictArguments } from './strict-arguments.ts';
import { type TargetFlags, withTargetOptions } from './target/options.ts';
import { dataDirectoryOf } from './target/installed-node.ts';
import { clusterTargetOf, operatorTargetOf, READ_ONLY } from './target/target.ts';
import { topCommand } from './top/commands.ts';
import type { CompareFlags, ExportFlags, ImportFlags } from './transfer/flags.ts';
import { withLiveOptions, withRedisOptions } from './transfer/live-options.ts';
import type { ReplFlags } from './repl/repl.ts';
import { type JsonFlag, noteError } from './visible.ts';
import { DEV_DEFAULTS } from './target/defaults.ts';

const ADDRESS = /^(?:\[[0-9a-fA-F:.]+\]|[^\s:/]*):\d+$|^\d+$|^(?:rediss?|https?):\/\//;

/** Runs a command line, and sets `process.exitCode`. */
export async function run(argv: readonly string[], prepare?: PrepareProcess): Promise<void> {
  const checks = isCheck(argv);
  const kvorum = program(prepare);
  if (checks) exitAsUnknown(kvorum);
  try {
    if (/^--config(?:=|$)|^[^-].*\.conf$/.test(argv[2] ?? ''))
      throw new CliError('to start a node with a configuration file, run: kvorum serve <file>');
    if (argv[2] === 'start')
      throw new CliError('to start a node, run: kvorum serve; for a cluster on this machine: kvorum dev');
    await kvorum.parseAsync(argv[2] === 'version' ? argv.with(2, '--version') : withReplOptionsFirst(argv));
  } catch (error) {
    if (!(error instanceof ConfigError) && !(error instanceof CliError)) throw error;
    noteError(error instanceof ConfigError ? withVariables(error.message) : error.message);
    // The checks of `kvorum shard` count a cluster that does not respond as not checked.
    const isOutage = error instanceof NoResponse && argv[2] !== 'shard';
    process.exitCode = !checks ? 1 : isOutage ? EXIT_NO_RESPONSE : EXIT_UNKNOWN;
  }
}

/**
 * Makes usage errors exit as "unknown": scripts must not mistake a misspelt option for the state of a cluster
 * or a directory.
 */
function exitAsUnknown(command: Command): void {
  command.exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : EXIT_UNKNOWN));
  for (const verb of command.commands) exitAsUnknown(verb);
}

/**
 * Builds the command tree. Each run needs a new one, because commander keeps the values that it has parsed.
 */
export function program(prepare: PrepareProcess = async () => null): Command {
  const kvorum = new Command('kvorum')
    .description('A strongly consistent, Raft-replicated key-value cluster that speaks the Redis protocol.')
    .version(VERSION)
    // With their arguments, the commands leave so little room that commander does not wrap the descriptions.
    .configureHelp({
      subcommandTerm: (command) => command.name(),
      subcommandDescription: (command) => firstSentenceOf(command.description()),
    });
  // For `repl`, all arguments after the name of a Redis command belong to that command, even if they look
  // like options.
  kvorum.enablePositionalOptions();
  const groups = {
    'Run nodes:': [serveCommand(prepare), devCommand(), gatewayCommand(), initCommand(), applyCommand()],
    'Use the data:': [replCommand(), watchCommand(), lockCommand(), locksCommand()],
    'Inspect and manage a cluster:': [
      statusCommand(),
      doctorCommand(),
      topCommand(),
      clusterCommand(),
      shardCommand(),
    ],
    'Back up and recover:': [
      backupCommand(prepare),
      restoreCommand(prepare),
      historyCommand(prepare),
      undoCommand(prepare),
      checkCommand(),
      recoverCommand(),
    ],
    'Move data in and out:': [importCommand(prepare), exportCommand(), compareCommand()],
  };
  for (const [heading, commands] of Object.entries(groups))
    for (const command of commands) kvorum.addCommand(command.helpGroup(heading));
  kvorum.commandsGroup('Help:').helpCommand('help [command]', 'Show the options and examples of a command.');
  addExamples(kvorum);
  requireStrictArguments(kvorum);
  redactUsageErrors(kvorum);
  return kvorum;
}

function redactUsageErrors(command: Command): void {
  const reword = { serve: withRedisAdvice, repl: withRedisCliAdvice }[command.name()] ?? String;
  command.configureOutput({ outputError: (text, write) => write(reword(redactUsageError(text))) });
  for (const verb of command.commands) redactUsageErrors(verb);
}

type ClusterFlags = TargetFlags & JsonFlag;
type ShardOptions = ClusterFlags & { readonly shard?: string };

function shardOption(): Option {
  return new Option('--shard <name>', 'cover only the nodes of this shard (default: all shards)');
}

function statusCommand(): Command {
  const command = new Command('status')
    .description(
      'Show the state of all nodes, given the address of any one. Without one, it also tries KVORUM_HOST and kvorum dev. Exits with 1 if none responds.',
    )
    .addOption(jsonOption())
    .option(
      '--check',
      'for monitoring: exit with 0 if healthy, 1 on a warning (a member is down), 2 on an error (no leader, writes rejected), 3 on invalid arguments',
    )
    .option(
      '--digest',
      'also show a hash of the data on each node, with its log index; takes each node a few seconds per GB',
    )
    .addOption(shardOption())
    .action(async (options: ShardOptions & { digest?: true; check?: true }) => {
      const { status } = await import('./status.ts');
      const { json = false, digest = false, check = false } = options;
      // Monitoring must not take a healthy development cluster for the node that is down.
      const { urls, login } = await operatorTargetOf(options, {
        ...READ_ONLY,
        search: check ? 'configured' : 'any',
      });
      // Only digests need the secret. Without `--digest` it is not read, so an invalid secret causes no
      // error.
      const secret = digest ? login.secret : null;
      await status(urls, json, { digest, secret, check, shard: options.shard });
    });
  return withTargetOptions(command);
}

function devCommand(): Command {
  return new Command('dev')
    .description('Run a cluster on this machine, with one log for all nodes, until Ctrl-C.')
    .argument(
      '[settings...]',
      'after --: flags of kvorum serve for every node, for example -- --log-level debug',
    )
    .option(
      '--cluster-enabled <switch>',
      'with "no", every node serves all requests, like a single Redis server',
    )
    .option('--nodes <count>', 'number of nodes in each shard', `${DEV_DEFAULTS.nodes}`)
    .option('--shards <count>', 'number of shards, which get equal shares of the slots', '1')
    .option(
      '--port <port>',
      'client port of the first node; further nodes use the following ports, and each HTTP port is 1000 higher',
      `${DEV_DEFAULTS.port}`,
    )
    .option('--data-dir <path>', 'directory for the data directories of all nodes', DEV_DEFAULTS.dataDir)
    .action(
      async (settings: string[], { clusterEnabled, ...flags }: DevFlags & { clusterEnabled?: string }) => {
        const { dev } = await import('./dev/dev.ts');
        await dev(
          flags,
          clusterEnabled === undefined ? settings : [`--cluster-enabled=${clusterEnabled}`, ...settings],
        );
      },
    );
}

const DOCTOR_CHECKS = `
Warns when:
  disk          the median sync exceeds 10 ms, or one exceeds three heartbeats;
                less than twice the data plus 512 MiB is free; or the file
                system may be shared
  memory        the nodes on a machine may use more than it has, or one node has
                25 % more than another
  files         the open file limit is too low for --max-clients
  settings      a setting is unsafe, such as --insecure or --fsync never
  users         an enabled user needs no password or has an empty one, or a rule
                names an unknown command
  backups       the bucket keeps old versions forever, or the backups to keep do
                not fit on the data's disk
  network       a member does not respond to another, or a round trip exceeds a
                heartbeat
  clock         a clock is 250 ms off the majority's, or 2 s off this machine's
  addresses     this machine cannot reach an address that clients are redirected
                to, or the certificate does not include it
  members       no further voter may fail, the number of voters is even, or
                voters share a machine
  versions      nodes run different releases
  transactions  a transaction across shards is overdue
  limits        a client has hit a limit in the last hour
  alarms        a node has an alarm

A data directory that is in memory or not writable is an error, and so is an
unusable backup location. The nodes run the first five checks one at a time
while they serve clients, so a busy node measures longer syncs. To run them
before a node has started, pass --config or --data-dir on its machine, as its
user.`;

function doctorCommand(): Command {
  const command = new Command('doctor')
    .description(
      'Examine disks, clocks, memory, versions and addresses of a running cluster. Exits as status --check does.',
    )
    .addHelpText('after', DOCTOR_CHECKS)
    .addOption(
      new Option(
        '--data-dir <path>',
        'instead: examine this machine for a node that will keep its data there, with the settings in KVORUM_* variables',
      ).conflicts(['url', 'shard']),
    )
    .addOption(
      new Option(
        '--config <file>',
        'instead: examine this machine for a node with this configuration file',
      ).conflicts(['url', 'shard']),
    )
    .addOption(shardOption())
    .addOption(backupKeyOption())
    .addOption(jsonOption())
    .action(async (options: ShardOptions & KeyFlags & { dataDir?: string; config?: string }) => {
      const { doctorOfCluster, doctorOfMachine } = await import('./doctor.ts');
      const { dataDir, config, json = false } = options;
      if (dataDir === undefined && config === undefined)
        return doctorOfCluster(
          await clusterTargetOf(options, READ_ONLY),
          json,
          options.shard,
          keyFilesOf(options),
        );
      const file = config === undefined ? undefined : readConfigFile(config);
      await doctorOfMachine(readConfig(dataDir === undefined ? {} : { dataDir }, process.env, file), json);
    });
  return withTargetOptions(command);
}

function checkCommand(): Command {
  return new Command('check')
    .description(
      'Show what is in a data directory and what a node would do with it at startup, without changing anything. Exits with 0 if the directory is valid, 1 if the node would repair it, 2 if the node would not start, 3 on invalid arguments.',
    )
    .argument(
      '[data-dir]',
      "the data directory, preferably of a stopped node (default: that of this machine's node)",
    )
    .addOption(jsonOption())
    .action(async (directory: string | undefined, options: { json?: true }) => {
      const { check } = await import('./check.ts');
      await check(dataDirectoryOf(directory).directory, options.json ?? false);
    });
}

function replCommand(): Command {
  const command = new Command('repl')
    .description(
      'Run commands on a server or a file: interactively, from a pipe, or from the arguments. Exits with 1 when a command from a pipe or the command line failed.',
    )
    .argument('[host:port]', 'the same as --url; may also be a Redis server')
    .argument('[command...]', 'one command and its arguments')
    .addOption(
      new Option(
        '--file <file>',
        'use the data of this file, or the directory of an embedded store, instead of a server; -file works, too',
      ).conflicts('url'),
    )
    .option('--json', 'print replies as JSON, one line each')
    .passThroughOptions()
    .action(async (first: string | undefined, others: string[], flags: ReplFlags) => {
      const { repl } = await import('./repl/repl.ts');
      await repl(first === undefined ? [] : [first, ...others], flags);
    });
  return withTargetOptions(command);
}

/**
 * Moves the options of `repl` to the front. They may come before or after the address, but not after the name
 * of a Redis command. `-file` is accepted for `--file`.
 */
export function withReplOptionsFirst(argv: readonly string[]): readonly string[] {
  const start = 3;
  if (argv[start - 1] !== 'repl') return argv;
  const takesValue = new Set(replCommand().options.flatMap(({ long, required }) => (required ? long : [])));
  const options: string[] = [];
  const addresses: string[] = [];
  let at = start;
  for (; at < argv.length; at += 1) {
    const arg = argv[at] ?? '';
    if (arg.startsWith('-')) {
      const option = arg.replace(/^-(?=file\b)/, '--');
      options.push(option);
      if (takesValue.has(option) && at + 1 < argv.length) options.push(argv[(at += 1)] ?? '');
    } else if (addresses.length === 0 && ADDRESS.test(arg)) addresses.push(arg);
    else break;
  }
  return [...argv.slice(0, start), ...options, ...addresses, ...argv.slice(at)];
}

function recoverCommand(): Command {
  return new Command('recover')
    .description(
      'Create a new cluster from the data directory of one member, after a majority is permanently lost.',
    )
    .argument(
      '[data-dir]',
      "the data directory of the stopped member whose log is newest (default: that of this machine's node)",
    )
    .option('--id <name>', 'name of the node in the new cluster (default: its own)')
    .option(
      '--url <url>',
      "URL at which the other nodes will reach it, for example http://10.0.0.1:7380 (default: that of this machine's node)",
    )
    .option('--force-new-cluster', 'make it the only voter of a new cluster; acknowledged writes may be lost')
    .option('--yes-i-accept-data-loss', 'make the change; without this flag, only show what may be lost')
    .addOption(jsonOption())
    .action(
      async (
        argument: string | undefined,
        options: JsonFlag & { id?: string; url?: string; forceNewCluster?: true; yesIAcceptDataLoss?: true },
      ) => {
        const { recover } = await import('./recover.ts');
        const { id, url, forceNewCluster = false, yesIAcceptDataLoss: accepted = false } = options;
        const { directory, node: installed } = dataDirectoryOf(argument);
        await recover(directory, { id, url, installed, forceNewCluster, accepted, json: options.json });
      },
    );
}

/**
 * The membership subcommands. Each can be sent to any member, and exits with 1 and a reason if the change was
 * not made.
 */
function clusterCommand(): Command {
  const cluster = new Command('cluster').description(
    'Change the members and the leader of a running cluster.',
  );
  const verbs: Command[] = [];
  const verb = (usage: string, description: string): Command => {
    const command = cluster.command(usage).description(description).addOption(jsonOption());
    verbs.push(command);
    return command;
  };
  verb('alarms', 'List the problems of the cluster and how to fix them. Exits as status --check does.')
    .addOption(shardOption())
    .action(async (options: ShardOptions) => {
      const { alarms } = await import('./alarms.ts');
      const { urls } = await operatorTargetOf(options, READ_ONLY);
      await alarms(urls, options.json ?? false, options.shard);
    });
  verb('add <node-url>', 'Add the node that waits at this HTTP address (kvorum serve --join wait).')
    .option('--learner', 'keep it a non-voting learner until it is promoted')
    .option('--replace <id>', 'the voter that the new node replaces when it has caught up')
    .action(async (nodeUrl: string, options: ClusterFlags & { learner?: true; replace?: string }) => {
      const { add } = await import('./cluster.ts');
      const { learner = false, replace = null } = options;
      await add(await clusterTargetOf(options), nodeUrl, { learner, replaces: replace }, options);
    });
  verb('remove <id>', 'Remove a member permanently. The leader can be removed, too.').action(
    async (id: string, options: ClusterFlags) => {
      const { remove } = await import('./cluster.ts');
      await remove(await clusterTargetOf(options), id, options);
    },
  );
  verb('move <id> <node-url>', 'Change the HTTP address at which the other nodes reach a member.').action(
    async (id: string, nodeUrl: string, options: ClusterFlags) => {
      const { move } = await import('./cluster.ts');
      await move(await clusterTargetOf(options), id, nodeUrl, options);
    },
  );
  verb('promote <id>', 'Promote a learner that has caught up to a voter.')
    .option('--replace <id>', 'the voter that leaves in the same change')
    .action(async (id: string, options: ClusterFlags & { replace?: string }) => {
      const { promote } = await import('./cluster.ts');
      await promote(await clusterTargetOf(options), id, options.replace ?? null, options);
    });
  verb('transfer [id]', 'Transfer leadership to this voter, or to the most up-to-date one.').action(
    async (id: string | undefined, options: ClusterFlags) => {
      const { transfer } = await import('./cluster.ts');
      await transfer(await clusterTargetOf(options), id ?? null, options);
    },
  );
  verb(
    'finalize',
    'Finish an upgrade of all nodes of all shards. After that, no node can return to the previous release.',
  )
    .option('--this-shard', 'finalize only the shard at --url')
    .action(async (options: ClusterFlags & { thisShard?: true }) => {
      const { finalize } = await import('./shard/finalize.ts');
      await finalize(await clusterTargetOf(options), options.thisShard === true, options);
    });
  verb('skip', 'Drop the one request at which all nodes are stuck. The rest of the log is applied.')
    .argument('<index>', 'the log entry, as kvorum status shows it')
    .action(async (index: string, options: ClusterFlags) => {
      const { skip } = await import('./cluster.ts');
      await skip(await clusterTargetOf(options), index, options);
    });
  verb('retry', 'Make the stuck node at --url apply its entry once more.').action(
    async (options: ClusterFlags) => {
      const { retry } = await import('./cluster.ts');
      await retry(await clusterTargetOf(options), options);
    },
  );
  for (const command of verbs) withTargetOptions(command);
  return cluster;
}

function importCommand(prepare: PrepareProcess): Command {
  const command = new Command('import')
    .description(
      'Import a data file or a backup into a cluster or a data directory, or follow a running Redis. The whole file is checked before anything is written. The import stops if it would change existing keys or leave something out, unless an option allows that.',
    )
    .argument(
      '[file]',
      'the file; for append-only files from Redis 7 on, their directory or manifest; the directory of an embedded store; a --backup-to location; or the URL of Redis',
    )
    .addOption(formatOption('detected from the name and the first bytes of the file').choices(IMPORT_FORMATS))
    .addOption(new Option('--to <host:port>', 'the same as --url').conflicts('url'))
    .addOption(
      new Option(
        '--into <dir>',
        'instead of a cluster: the data directory of an embedded store, created if missing',
      ).conflicts('url'),
    )
    .option(
      '--db <number|all>',
      'import only this database of the file, or merge all (default: each key keeps its database)',
    )
    .option(
      '--to-db <number>',
      'put the keys into this database of the target (default with --db: 0, but for a backup the same)',
    )
    .option('--until <time>', 'backup: point in time, for example 2026-03-01T14:30:00Z (default: the latest)')
    .option('--prefix <text>', 'backup: import only the keys that start with this text')
    .option('--shard <name>', 'backup: import only the keys of this shard')
    .option(
      '--replace',
      'let the import overwrite, change or delete existing keys; with --follow: delete the data that the target holds',
    )
    .addOption(
      new Option('--keep-existing', 'backup: import only the keys that the target lacks').conflicts(
        'replace',
      ),
    )
    .addOption(backupKeyOption())
    .addOption(memoryOption())
    .option(
      '--encoding <name>',
      'encoding of a text file, such as windows-1252 (default: UTF-8, or by its BOM)',
    )
    .option(
      '--key <name>',
      'csv, jsonl: the column or member with the key; without --value, all the rest is stored',
    )
    .option('--value <name>', 'csv, jsonl: the column or member with the value')
    .option('--no-header', 'csv: the first row holds data; columns are named 1, 2, and so on')
    .option('--delimiter <character>', 'csv: a character, or tab (default: detected from the first row)')
    .addOption(
      new Option(
        '--quotes <meaning>',
        'csv: whether quotes enclose cells or are ordinary text (default: csv, unless that is ambiguous)',
      ).choices(['csv', 'text']),
    )
    .option(
      '--unescape-formulas',
      "csv: remove the apostrophe of cells like '=1+1 (default: only in files that kvorum exported)",
    )
    .option('--lossy', "skip what can't be imported, and list it; with --cutover, accept differences")
    .option(
      '--allow-eviction',
      'files and backups: continue if the maxmemory-policy of the target evicts keys',
    )
    .option(
      '--torn-end',
      'accept a log (kvlg, resp) whose last record is truncated, as after a crash, and import everything before it',
    )
    .addOption(jsonOption())
    .action(async (file: string | undefined, options: ImportFlags) => {
      const { importInto } = await withDefaultFlags(() => import('./transfer/verbs.ts'));
      await importInto(file, options, prepare);
    });
  return withTargetOptions(withLiveOptions(command));
}

function exportCommand(): Command {
  const command = new Command('export')
    .description(
      'Write all keys of a cluster or a data directory to a file, or keep a running Redis current. An export is not a backup: it has no users or settings. An export from Redis is not a point-in-time copy. See kvorum backup.',
    )
    .argument('[file]', 'output file; - for standard output; or the URL of Redis')
    .addOption(formatOption('from the file extension'))
    .addOption(
      new Option(
        '--from <host:port|dir>',
        'the same as --url, or the data directory of an embedded store',
      ).conflicts('url'),
    )
    .option(
      '--db <number>',
      'only this database, as database 0 (default: all, but only rdb and resp hold several)',
    )
    .option('--key <name>', 'csv: write hashes instead of strings, with their keys in a column of this name')
    .option('--delimiter <character>', 'csv: "," ";" "|" or tab (default: tab for .tsv, otherwise ",")')
    .option('--replace', 'overwrite an existing file; with --follow: delete the data that the target holds')
    .option(
      '--lossy',
      "skip what the format or Redis can't hold, such as leased keys, and list it; with --follow, also ignore other clients that write to Redis; with --cutover, accept differences",
    )
    .addOption(jsonOption())
    .action(async (file: string | undefined, options: ExportFlags) => {
      const { exportFrom } = await import('./transfer/verbs.ts');
      await exportFrom(file, options);
    });
  return withTargetOptions(withLiveOptions(command));
}

function compareCommand(): Command {
  const command = new Command('compare')
    .description(
      'Compare the keys and functions of Redis and a cluster, also during a live import or export. Exits with 1 unless they are equal.',
    )
    .argument('<redis-url>', 'redis://<host>:<port>, or rediss://')
    .addOption(new Option('--to <host:port>', 'the same as --url').conflicts('url'))
    .option('--no-pause', 'do not pause writes for up to 0.5 s to compare keys that change all the time')
    .addOption(jsonOption())
    .action(async (url: string, options: CompareFlags) => {
      const { compareWith } = await import('./transfer/verbs.ts');
      await compareWith(url, options);
    });
  return withTargetOptions(withRedisOptions(command));
}

function formatOption(otherwise: string): Option {
  return new Option('--format <format>', `format of the file (default: ${otherwise})`).choices(FORMATS);
}

/** Replaces commander's suggestion for a flag of `redis-server`, which goes only by the spelling. */
function withRedisAdvice(text: string): string {
  const [error = '', name = ''] = /^.*unknown option '--([\w-]+).*/.exec(text) ?? [];
  const advice = adviceOn(name, (flag) => `--${flag}`);
  return advice === null ? text : `${error}; ${advice}\n`;
}

/** Explains what replaces the connection options of `redis-cli`. */
function withRedisCliAdvice(text: string): string {
  if (!/unknown option '(?:-[panu]|--port|--host)\b/.test(text)) return text;
  return `${text.split('\n', 1)[0]}; pass an address, as in kvorum repl 127.0.0.1:6380 or kvorum repl redis://127.0.0.1:6380/1, and a password with --password\n`;
}

function serveCommand(prepare: PrepareProcess): Command {
  const command = new Command('serve')
    .description('Run one node of a cluster, or a cluster of one.')
    .argument('[file]', 'configuration file in the syntax of redis.conf; flags and variables override it')
    .option('--config <file>', 'the same as the argument')
    .option('--check', 'check the settings without starting the node; exit with 1 if they are invalid')
    .addOption(new Option('--disposable', 'for the nodes of kvorum dev and kvorum/testing').hideHelp());
  addSettings(command);
  return command.action(async (argument: string | undefined, given: Record<string, string | true>) => {
    const {
      config: option,
      check,
      disposable,
    } = command.opts<{ config?: string; check?: true; disposable?: true }>();
    if (argument !== undefined && option !== undefined)
      throw new CliError('--config: the argument names a configuration file too; specify only one');
    const path = argument ?? option;
    const file = path === undefined ? undefined : readConfigFile(path);
    const flags = flagsOf(given);
    // This may replace the process, so it comes before the other settings are read: a secret may come through
    // a pipe, which can be read only once.
    await prepareWith(prepare, flags.memory, file);
    const shortage = tooLittleMemory(availableMemory(), heapBytes());
    if (shortage !== null) throw new CliError(shortage);
    if (disposable) checkDisposable(flags, file);
    const config = readConfig(flags, process.env, file);
    const { checkSettings, serve } = await withDefaultFlags(() => import('./serve.ts'));
    await (check ? checkSettings : serve)(config, file);
  });
}
