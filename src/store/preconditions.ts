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
  try {
    for (const call of calls) {
      database = databaseAfter(call, database);
      if (call.command.precondition === undefined) continue;
      context.keyspace = context.databases.at(database);
      call.command.precondition(context, call.args);
    }
    return null;
  } catch (error) {
    if (error instanceof CommandRejection) return error.text;
    throw error;
  }
}
