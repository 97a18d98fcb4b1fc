/**
 * Commands that a node runs before it has caught up (`Engine.caughtUp`). Until then its users and data are
 * stale, so commands that depend on them wait or are rejected, as Redis does while it loads its data. The
 * other commands let a client connect, discover the other nodes and query the status, unless the node
 * can't tell yet whether that needs a login (`Users.isOpenInDoubt`).
 */
import type { Command } from '../commands/context.ts';

/**
 * Whether the reply depends on neither users nor data. Queued commands were checked when they were queued.
 */
export function worksEarly(command: Command): boolean {
  if (command.kind === 'local') return command.early === true;
  return command.kind === 'pure' || (command.kind === 'transaction' && command.name !== 'watch');
}
