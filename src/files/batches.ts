/** Groups the commands of an import into batches. */
import { requestBytes } from '../formats/commands.ts';
import type { ReadCommand } from '../formats/format.ts';
import type { Runs } from '../formats/runs.ts';

/**
 * Maximum commands in one batch. The limits on commands and bytes keep a batch from delaying other clients of
 * the target.
 */
export const BATCH_COMMANDS_MAX = 500;
export const BATCH_BYTES_MAX: number = 1024 * 1024;

export function inBatchesOf<Item extends ReadCommand>(all: Iterable<Item>): AsyncGenerator<Item[]> {
  return batchesOfRuns([all]);
}

export async function* batchesOfRuns<Item extends ReadCommand>(runs: Runs<Item>): AsyncGenerator<Item[]> {
  let commands: Item[] = [];
  let bytes = 0;
  for await (const run of runs)
    for (const command of run) {
      const size = requestBytes(command.args);
      if (commands.length === BATCH_COMMANDS_MAX || (commands.length > 0 && bytes + size > BATCH_BYTES_MAX)) {
        yield commands;
        commands = [];
        bytes = 0;
      }
      commands.push(command);
      bytes += size;
    }
  if (commands.length > 0) yield commands;
}
