/**
 * The whole command table: commands over the keyspace (`src/store/table.ts`) and commands that a node handles
 * locally (`commands/`). Dispatch, the arity check and COMMAND read it. A new command is an entry in one of
 * its files.
 */
import { wrongArity } from '../../store/errors.ts';
import { Catalogue } from '../../store/acl/catalogue.ts';
import { hasArity } from '../../store/arity.ts';
import { dataCommands } from '../../store/table.ts';
import { aclCommands } from './acl.ts';
import { clientCommands } from './client.ts';
import { clusterCommands } from './cluster.ts';
import { commandCommands } from './command.ts';
import { configCommands } from './config.ts';
import { connectionCommands } from './connection.ts';
import { dataContainers } from './data-containers.ts';
import { hotKeyCommands } from './hot-keys.ts';
import { infoCommands } from './info.ts';
import { latencyCommands } from './latency.ts';
import { memoryCommands } from './memory.ts';
import { monitorCommands } from './monitor.ts';
import { notApplicableCommands } from './not-applicable.ts';
import { operationCommands } from './operations.ts';
import { pubsubCommands } from './pubsub.ts';
import { pureCommands } from './pure.ts';
import { replicationCommands } from './replication.ts';
import { sessionCommands } from './session.ts';
import { slowLogCommands } from './slow-log.ts';
import { syncCommands } from './sync.ts';
import { transactionCommands } from '../../store/commands/transaction.ts';
import { unknownCommand, unknownSubcommand } from '../errors.ts';
import type { Command, CommandTable } from './context.ts';
import { clusterScanCommands } from '../../store/commands/cluster-keys.ts';

/**
 * Every command under its name in lower and in upper case, so that a lookup need not allocate a converted
 * string.
 */
export const commandTable: CommandTable = new Map(
  [
    ...dataCommands.values(),
    ...pureCommands,
    ...transactionCommands,
    ...connectionCommands,
    ...clientCommands,
    ...aclCommands,
    ...commandCommands,
    ...configCommands,
    ...hotKeyCommands,
    ...infoCommands,
    ...latencyCommands,
    ...memoryCommands,
    ...monitorCommands,
    ...notApplicableCommands,
    ...operationCommands,
    ...slowLogCommands,
    ...pubsubCommands,
    ...replicationCommands,
    ...syncCommands,
    ...clusterCommands,
    ...clusterScanCommands,
    ...sessionCommands,
    ...dataContainers,
  ].flatMap((command): [string, Command][] => [
    [command.name, command],
    [command.name.toUpperCase(), command],
  ]),
);

/** All commands, for resolving the names in ACL rules. */
export const catalogue: Catalogue = new Catalogue(new Set(commandTable.values()));

/** Returns the command or subcommand that a request names; the container if no subcommand is known. */
export function named(args: readonly string[]): Command | undefined {
  const name = args[0] ?? '';
  const command = commandTable.get(name) ?? commandTable.get(name.toLowerCase());
  if (command?.kind !== 'local' || command.subcommands === undefined || args.length === 1) return command;
  const subcommand = `${command.name}|${(args[1] ?? '').toLowerCase()}`;
  return command.subcommands.find((candidate) => candidate.name === subcommand) ?? command;
}

/** Returns the write that a request names, even if the request is malformed; `null` for anything else. */
export function writeNamed(args: readonly string[]): Command | null {
  const command = named(args);
  return command !== undefined && mayWrite(command) ? command : null;
}

export function mayWrite(command: Command): boolean {
  return command.kind === 'data' && command.write;
}

/** Returns the command that a request names, if its arity is right, or the error. `args` is not empty. */
export function resolve(args: readonly string[]): Command | string {
  const command = named(args);
  if (command === undefined) return unknownCommand(args);
  if (command.kind === 'local' && command.subcommands !== undefined && args.length > 1)
    return unknownSubcommand(command.name, args[1] ?? '');
  return hasArity(command, args) ? command : wrongArity(command.name);
}
