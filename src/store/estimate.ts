/**
 * Estimates the time of a command before it runs, in steps of about one nanosecond. Nodes use estimates only
 * to schedule requests, so they are not part of a log format.
 */
import type { DataCommand } from './command.ts';
import type { Keyspace } from './keyspace/keyspace.ts';
import { allUnderKeys } from './scripts/costs.ts';

/** Whether the command's time can grow with the stored data, rather than only with its arguments. */
export function mayBeSlow(command: DataCommand): boolean {
  return command.scriptSteps !== undefined || command.runsScripts === true;
}

/** Returns the steps that the command may take on the current data; 0 unless it {@link mayBeSlow}. */
export function estimatedSteps(command: DataCommand, args: readonly string[], keyspace: Keyspace): number {
  const estimate = command.runsScripts === true ? allUnderKeys : command.scriptSteps;
  return estimate?.(command, args, keyspace) ?? 0;
}
