/**
 * Commands that cover the whole keyspace. Each call of a transaction or script runs in one shard, so there
 * they would miss the keys of the other shards.
 */
import { literalPrefixOf } from './base/glob.ts';
import type { Call, CommandSpec } from './command.ts';
import { tagEnd } from './slots/slot.ts';

/**
 * Whether the command is about leases or locks and names no key, so that it is not for the shard of a slot.
 */
export function isKeylessLeaseCommand({ group, keys }: Pick<CommandSpec, 'group' | 'keys'>): boolean {
  return group === 'lock' && keys.first === 0;
}

/**
 * Returns a key in the only slot that the call's pattern can match, because it has no wildcard up to the end
 * of its hash tag, or none at all. Returns null for any other call.
 */
export function keyOfPattern({ command, args }: Call): string | null {
  const pattern = command.keyPattern?.(args);
  if (pattern === undefined) return null;
  const prefix = literalPrefixOf(pattern);
  return prefix === pattern || tagEnd(prefix) !== -1 ? prefix : null;
}

/** Whether a proxy must run the call in all shards, which it can't do inside a transaction. */
export function needsAllShards(call: Call): boolean {
  const { needsEveryShard, scope } = call.command;
  if (scope === 'allKeys' && keyOfPattern(call) === null) return true;
  return scope === 'cursor' || needsEveryShard === true || isKeylessLeaseCommand(call.command);
}
