/**
 * The table of all keyspace commands. Each command is a row in a file in `commands/`, and each such file is
 * listed here.
 */
import { ScriptPermissions } from './acl/script-permissions.ts';
import { invariant } from './base/invariant.ts';
import { type Call, type CommandSpec, type DataCommand, NAME_MAX, isKnownAt } from './command.ts';
import { FORMAT_OF } from './entry-format.ts';
import { bitFieldCommands } from './commands/bitfields.ts';
import { bitmapCommands } from './commands/bitmaps.ts';
import { bloomCommands } from './commands/bloom.ts';
import { commonSubsequenceCommands } from './commands/common-subsequence.ts';
import { databaseCommands, withOneDatabase } from './commands/databases.ts';
import { dumpCommands } from './commands/dump.ts';
import { expiryCommands } from './commands/expiry.ts';
import { hashExpiryCommands } from './commands/hash-expiry.ts';
import { geoSearchCommands } from './commands/geo-searches.ts';
import { geoCommands } from './commands/geo.ts';
import { hashCommands } from './commands/hashes.ts';
import { hyperLogLogCommands } from './commands/hyperloglogs.ts';
import { jsonReadCommands } from './commands/json-reads.ts';
import { jsonUpdateCommands } from './commands/json-updates.ts';
import { jsonWriteCommands } from './commands/json-writes.ts';
import { keyCommands } from './commands/keys.ts';
import { leaseSubcommands } from './commands/leases.ts';
import { listMoveCommands } from './commands/list-moves.ts';
import { listPopCommands } from './commands/list-pops.ts';
import { listCommands } from './commands/lists.ts';
import { lockCommands } from './commands/locks.ts';
import { pureCalls } from './commands/pure.ts';
import { functionCommands, functionSubcommands } from './commands/functions.ts';
import { type OnBehalfCommands, onBehalfCommands } from './commands/on-behalf.ts';
import { NO_KEYS } from './commands/positions.ts';
import { publishingCommands } from './commands/publishing.ts';
import { memorySubcommands, objectSubcommands } from './commands/objects.ts';
import { scriptCommands, scriptSubcommands } from './commands/scripts.ts';
import { sessionCommands } from './commands/sessions.ts';
import { sortedSetAlgebraCommands } from './commands/sorted-set-algebra.ts';
import { sortedSetPopCommands } from './commands/sorted-set-pops.ts';
import { sortCommands } from './commands/sort.ts';
import { sortedSetRangeCommands } from './commands/sorted-set-ranges.ts';
import { sortedSetCommands } from './commands/sorted-sets.ts';
import { settingCommands } from './commands/settings.ts';
import { setAlgebraCommands } from './commands/set-algebra.ts';
import { setCommands } from './commands/sets.ts';
import { streamGroupCommands, streamGroupSubcommands } from './commands/stream-groups.ts';
import { streamInfoSubcommands } from './commands/stream-info.ts';
import { streamPendingCommands } from './commands/stream-pending.ts';
import { streamReadCommands } from './commands/stream-reads.ts';
import { streamCommands } from './commands/streams.ts';
import { streamReleaseCommands } from './commands/stream-releases.ts';
import { boundedIncrementCommands } from './commands/bounded-increment.ts';
import { stringCommands } from './commands/strings.ts';
import { userCommands } from './commands/users.ts';
import { transferSubcommands } from './commands/transfer.ts';
import { undoCommands } from './commands/undo.ts';
import { versionCommands } from './commands/versions.ts';
import type { CommandFinder } from './scripts/calls.ts';
import { comparisonCommands } from './commands/comparisons.ts';
import { streamDeletionCommands } from './commands/stream-deletions.ts';
import { streamProducerCommands } from './commands/stream-producers.ts';
import { pubsubCalls, scriptOnlyCallOf, waitCalls } from './commands/script-only.ts';

/** Finds commands that scripts may call. Used only while a script runs: the tables below exist by then. */
const finder: CommandFinder = {
  find(args, format) {
    const command =
      dataCommandOf(args) ?? pureCalls.get((args[0] ?? '').toLowerCase()) ?? scriptOnlyCallOf(args);
    return command === undefined || isKnownAt(command, format) ? command : withOneDatabase.get(command.name);
  },
  isContainer: (name, format) => format >= (containers.get(name) ?? Infinity),
  permissionsOf: (user, rules) => permissions.of(user, rules),
};
const permissions = new ScriptPermissions(() => [
  ...dataCommands.values(),
  ...pureCalls.values(),
  ...waitCalls,
  { ...containerOf('pubsub'), subcommands: pubsubCalls },
  ...Array.from(containers.keys(), (name) => containerOf(name)),
]);

/** By name in lower case. */
export const dataCommands: ReadonlyMap<string, DataCommand> = new Map(
  [
    ...stringCommands, //
    ...boundedIncrementCommands,
    ...comparisonCommands,
    ...commonSubsequenceCommands,
    ...keyCommands,
    ...versionCommands,
    ...undoCommands,
    ...databaseCommands,
    ...expiryCommands,
    ...listCommands,
    ...listPopCommands,
    ...listMoveCommands,
    ...sortCommands,
    ...hashCommands,
    ...hashExpiryCommands,
    ...sortedSetCommands,
    ...sortedSetRangeCommands,
    ...sortedSetPopCommands,
    ...sortedSetAlgebraCommands,
    ...geoCommands,
    ...geoSearchCommands,
    ...bitmapCommands,
    ...bitFieldCommands,
    ...bloomCommands,
    ...jsonWriteCommands,
    ...jsonUpdateCommands,
    ...jsonReadCommands,
    ...dumpCommands,
    ...setCommands,
    ...setAlgebraCommands,
    ...streamCommands,
    ...streamDeletionCommands,
    ...streamProducerCommands,
    ...streamReadCommands,
    ...publishingCommands,
    ...hyperLogLogCommands,
    ...streamGroupCommands,
    ...streamPendingCommands,
    ...streamReleaseCommands,
    ...lockCommands,
    ...scriptCommands(finder),
    ...functionCommands(finder),
  ].map((command) => [command.name, command]),
);

/** Subcommands, by `container|name` in lower case. Their containers are in `src/server/commands`. */
export const dataSubcommands: ReadonlyMap<string, DataCommand> = new Map(
  [
    ...sessionCommands, //
    ...settingCommands,
    ...userCommands,
    ...objectSubcommands,
    ...memorySubcommands,
    ...streamGroupSubcommands,
    ...streamInfoSubcommands,
    ...scriptSubcommands,
    ...functionSubcommands,
    ...leaseSubcommands,
    ...transferSubcommands,
  ].map((command) => [command.name, command]),
);

/** Commands that have subcommands, each with the first log format in which scripts know it. */
const containers: ReadonlyMap<string, number> = new Map([
  ...Array.from(dataSubcommands.keys(), (name) => [name.slice(0, name.indexOf('|')), 0] as const),
  ['kvorum.lease', FORMAT_OF.leases],
  ['kvorum.transfer', FORMAT_OF.transfers],
]);

/** Describes a container command for ACL rules, with the subcommands that this table has. */
function containerOf(name: string): CommandSpec {
  return {
    name,
    arity: -2,
    flags: [],
    keys: NO_KEYS,
    keySpecs: [],
    categories: ['slow'],
    summary: '',
    since: '2.0.0',
    group: 'server',
    complexity: '',
    subcommands: [...dataSubcommands.values()].filter((command) => command.name.startsWith(`${name}|`)),
  };
}

/** Internal commands with which nodes wrap a command to record its user. Clients can't call them. */
export const onBehalf: OnBehalfCommands = onBehalfCommands((args) => dataCommandOf(args));
const internalCommands: ReadonlyMap<string, DataCommand> = new Map(
  [onBehalf.writing, onBehalf.reading].map((command) => [command.name, command]),
);

/**
 * By names in all lower or all upper case, as nearly all clients send them. Converting a name to lower case
 * takes longer than the rest of the lookup.
 */
const asTyped: ReadonlyMap<string, DataCommand> = new Map(
  Array.from(dataCommands.values()).flatMap((command) => [
    [command.name, command],
    [command.name.toUpperCase(), command],
  ]),
);

/** Builds a call from arguments that kvorum has generated itself. */
export function callOf(args: readonly string[]): Call {
  const command = dataCommandOf(args);
  invariant(command !== undefined, `unknown command ${args[0]}`);
  return { command, args };
}

/** Returns the command or subcommand that a request names. Does not check the arity. */
export function dataCommandOf(args: readonly string[]): DataCommand | undefined {
  const command = asTyped.get(args[0] ?? '');
  if (command !== undefined) return command;
  const [name = '', subcommand = ''] = args;
  // Reject overlong names early, because looking up a megabyte-sized string is slow.
  if (name.length > NAME_MAX) return undefined;
  const found = dataCommands.get(name.toLowerCase()) ?? internalCommands.get(name);
  if (found !== undefined || subcommand.length > NAME_MAX) return found;
  return dataSubcommands.get(`${name}|${subcommand}`.toLowerCase());
}
