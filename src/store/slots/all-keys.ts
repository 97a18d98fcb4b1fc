/** Commands over all keys. A transaction or script runs in one shard, where they would miss the others. */
import type { CommandSpec } from '../command.ts';

const NAMES: ReadonlySet<string> = new Set(['dbsize', 'flushall', 'flushdb', 'keys', 'randomkey', 'scan']);

export function coversAllKeys({ name }: Pick<CommandSpec, 'name'>): boolean {
  return NAMES.has(name);
}
