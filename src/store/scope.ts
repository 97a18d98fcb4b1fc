/**
 * Commands that cover the whole keyspace. Each call of a transaction or script runs in one shard, so there
 * they would miss the keys of the other shards.
 */
import type { CommandSpec, DataCommand } from './command.ts';

/**
 * Whether the command is about leases or locks and names no key, so that it is not for the shard of a slot.
 */
export function isKeylessLeaseCommand({ group, keys }: Pick<CommandSpec, 'group' | 'keys'>): boolean {
  return group === 'lock' && keys.first === 0;
}

/** Whether a proxy runs the command in all shards, which it can't do inside a transaction. */
export function needsAllShards(command: DataCommand): boolean {
  const { needsEveryShard, scope } = command;
  return (
    scope === 'allKeys' || scope === 'cursor' || needsEveryShard === true || isKeylessLeaseCommand(command)
  );
}
