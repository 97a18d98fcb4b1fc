/**
 * Commands that cover the whole keyspace. Each call of a transaction or script runs in one shard, so there
 * they would miss the keys of the other shards.
 */
import type { CommandSpec } from '../command.ts';

const NAMES: ReadonlySet<string> = new Set([
  'dbsize',
  'flushall',
  'flushdb',
  'keys',
  'kvorum.locks',
  'randomkey',
  'scan',
]);

export function coversAllKeys({ name }: Pick<CommandSpec, 'name'>): boolean {
  return NAMES.has(name);
}

/**
 * Whether the command is about leases or locks and names no key, so that it is not for the shard of a slot.
 */
export function isKeylessLeaseCommand({ group, keys }: Pick<CommandSpec, 'group' | 'keys'>): boolean {
  return group === 'lock' && keys.first === 0;
}

/** Whether a proxy runs the command in all shards, which it can't do inside a transaction. */
export function needsAllShards(command: Pick<CommandSpec, 'name' | 'group' | 'keys'>): boolean {
  if (coversAllKeys(command) || isKeylessLeaseCommand(command)) return true;
  return command.name === 'script|flush' || command.name === 'clusterscan';
}
