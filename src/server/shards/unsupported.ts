/**
 * Requests that work only in a cluster of one shard, other than cross-slot requests. `kvorum shard check`
 * reports them.
 */
import { type Call, changesCommon } from '../../store/command.ts';
import { needsAllShards } from '../../store/scope.ts';

export type Unsupported =
  'undeclaredKey' | 'inScript' | 'inTransaction' | 'swap' | 'atProxy' | 'notifications';

/**
 * Returns why a command that a proxy handles locally would miss events in other shards, or null if it would
 * not.
 */
export function unsupportedAtProxy(name: string, args: readonly string[]): Unsupported | null {
  if (name === 'client|tracking') return args[2]?.toLowerCase() === 'on' ? 'atProxy' : null;
  if (name !== 'subscribe' && name !== 'psubscribe') return null;
  return args.some((channel) => channel.startsWith('__key')) ? 'notifications' : null;
}

/** Returns why a sharded cluster would reject this call inside a transaction, or null if it would run it. */
export function unsupportedInTransaction(call: Call, isProxied: boolean): Unsupported | null {
  if (call.command.scope === 'databases') return 'swap';
  return changesCommon(call.command) || (isProxied && needsAllShards(call)) ? 'inTransaction' : null;
}
