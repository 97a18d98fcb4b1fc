/** Adapts the commands of a file to a target that requires all keys of a request to be in one slot. */
import { hasArity } from '../../store/arity.ts';
import { changesCommon, consumesSequence } from '../../store/command.ts';
import { NO_SLOT, SEVERAL_SLOTS, Footprint, footprintOf } from '../../store/slots/footprint.ts';
import { dataCommandOf } from '../../store/table.ts';
import type { Command } from '../commands.ts';
import type { CommandCheck } from './checks.ts';
import { positionsOf, isSeparable, type Item } from '../../store/slots/split.ts';
import { coversAllKeys } from '../../store/key-specs.ts';

export { NO_SLOT };

const footprint = new Footprint();

/** Returns the hash slot of a command's keys; negative if it has no keys, or keys in several slots. */
export function slotOf(args: Command): number {
  const command = dataCommandOf(args);
  return command === undefined || !hasArity(command, args)
    ? NO_SLOT
    : footprintOf({ command, args }, footprint).slot;
}

/**
 * Whether the command consumes a sequence number of the importer's exactly-once session, even outside a
 * transaction.
 */
export function isNumbered(args: Command): boolean {
  return consumesSequence(dataCommandOf(args) ?? { flags: [] });
}

/** Whether the command changes all shards, such as CONFIG SET. It would be rejected inside a transaction. */
export function isCommon(args: Command): boolean {
  const command = dataCommandOf(args);
  return command !== undefined && changesCommon(command);
}

/**
 * Whether the command may write, so that a transaction with it consumes a sequence number of the importer's
 * exactly-once session.
 */
export function mayWrite(args: Command): boolean {
  return dataCommandOf(args)?.write !== false;
}

/** Splits a command into single-slot commands with the same effect; otherwise returns the command itself. */
export function bySlot(args: Command): Command[] {
  const split = dataCommandOf(args)?.split;
  const layout = isSeparable(split) && slotOf(args) === SEVERAL_SLOTS ? split.layout(args) : null;
  if (layout === null) return [args];
  return positionsOf(layout, false).map((positions) => [
    args[0] ?? '',
    ...layout.argsOf(positions.map((at) => layout.items[at] as Item)),
  ]);
}

export const crossesSlots: CommandCheck = (args) =>
  slotOf(args) === SEVERAL_SLOTS
    ? 'has keys of several slots (the target rejects that; a snapshot of the same data has no such commands)'
    : null;

/**
 * Finds commands that cover the whole keyspace, but in a sharded cluster would reach the keys of only one
 * shard.
 */
export const needsAllShards: CommandCheck = (args) => {
  const command = dataCommandOf(args);
  if (command?.write === true && coversAllKeys(command))
    return 'affects the keys of all shards (a snapshot of the same data has no such commands)';
  return command?.runsScripts === true && slotOf(args) === NO_SLOT
    ? 'names no key to choose its shard by'
    : null;
};
