/**
 * A store writes the oldest version of the log until a write needs version 6, so that older releases can open
 * its directory. The version of an entry is fixed before the entry runs. Scripts are therefore judged by
 * their quoted words and their arguments. If that misses a command, the script gets the error of the older
 * version, both now and in every replay.
 */
import { type DataCommand, isKnownAt, NAME_MAX } from '../store/command.ts';
import { withOneDatabase } from '../store/commands/databases.ts';
import { tooNew } from '../store/encoding/logged.ts';
import { FORMAT_OF_ALL, FORMAT_WITH_DATABASES } from '../store/entry-format.ts';
import { functionIndex } from '../store/scripts/function-index.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { dataCommands } from '../store/table.ts';

const QUOTED_WORD = /(?<=['"[])[a-z][\w.]*(?=['"\]])/gi;
/** Options that version 6 adds to older commands. */
const NEW_OPTIONS: ReadonlySet<string> = new Set(
  'acked andor bypolygon claim delref diff diff1 ifdeq ifdne ifeq ifne keepref noscores novalues one withscore'.split(
    ' ',
  ),
);

/** Whether the call needs a newer version than the store has. */
export function needsNewVersion(
  machine: StateMachine,
  command: DataCommand,
  args: readonly string[],
): boolean {
  if (machine.format >= FORMAT_WITH_DATABASES) return false;
  if (command.runsScripts !== true) return tooNew({ command, args }, FORMAT_OF_ALL) !== null;
  const quoted = sourceOf(machine, command, args[1] ?? '')?.match(QUOTED_WORD) ?? [];
  return quoted.some(isNew) || args.some(isNew);
}

function sourceOf({ meta }: StateMachine, { name }: DataCommand, first: string): string | undefined {
  if (name.startsWith('evalsha')) return meta.get('scripts', first.toLowerCase());
  if (name.startsWith('fcall')) return functionIndex(meta).functions.get(first.toLowerCase())?.library.code;
  return first;
}

function isNew(word: string): boolean {
  if (word.length > NAME_MAX) return false;
  const name = word.toLowerCase();
  const command = withOneDatabase.get(name) ?? dataCommands.get(name);
  return command === undefined ? NEW_OPTIONS.has(name) : !isKnownAt(command, FORMAT_OF_ALL);
}
