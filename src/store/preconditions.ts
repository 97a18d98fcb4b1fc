/** Checks the preconditions of a transaction: see `DataCommand.precondition`. */
import type { Call } from './command.ts';
import { databaseAfter } from './commands/databases.ts';
import type { StoreContext } from './context.ts';
import { CommandRejection } from './errors.ts';

/**
 * Returns the error of the first precondition that fails, or null. `first`: the initially selected database.
 */
export function unmetPrecondition(
  context: StoreContext,
  calls: readonly Call[],
  first: number,
): string | null {
  let database = first;
  // Preconditions have no step limit, so a slow one must not run again when it is repeated.
  let checked: Set<string> | undefined;
  try {
    for (const call of calls) {
      database = databaseAfter(call, database);
      if (call.command.precondition === undefined) continue;
      if (call.command.needsTransaction === true) {
        const id = `${database} ${call.command.name} ${JSON.stringify(call.args.slice(1))}`;
        if (checked?.has(id) === true) continue;
        (checked ??= new Set()).add(id);
      }
      context.keyspace = context.databases.at(database);
      call.command.precondition(context, call.args);
    }
    return null;
  } catch (error) {
    if (error instanceof CommandRejection) return error.text;
    throw error;
  }
}
