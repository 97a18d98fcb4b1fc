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

const QUOTED_WORD = /(?<=['"[])[\w.+]+(?=['"\]])/g;
const REFERENCES = ['keepref', 'delref', 'acked'];
/**
 * For each command with a `newOption`, the words that may show it. Where none does, the command's own name.
 */
export const NEW_OPTIONS: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    bitcount: ['bitcount'],
    bitop: ['diff', 'diff1', 'andor', 'one'],
    geosearch: ['bypolygon'],
    geosearchstore: ['bypolygon'],
    hscan: ['novalues'],
    ...Object.fromEntries(
      ['hexpire', 'hpexpire', 'hexpireat', 'hpexpireat'].map((name) => [name, ['nx', 'xx', 'gt', 'lt']]),
    ),
    hgetex: ['hgetex'],
    hsetex: ['hsetex'],
    restore: ['restore'],
    set: ['ifeq', 'ifne', 'ifdeq', 'ifdne'],
    xadd: REFERENCES,
    xread: ['+'],
    xreadgroup: ['claim'],
    xtrim: REFERENCES,
    ...Object.fromEntries(
      ['zinter', 'zinterstore', 'zunion', 'zunionstore'].map((name) => [name, ['count']]),
    ),
    zrank: ['withscore'],
    zrevrank: ['withscore'],
    zscan: ['noscores'],
  }),
);

/** Whether the call needs a newer version than the store has. */
export function needsNewVersion(
  machine: StateMachine,
  command: DataCommand,
  args: readonly string[],
): boolean {
  if (machine.format >= FORMAT_WITH_DATABASES) return false;
  if (command.runsScripts !== true) return tooNew({ command, args }, FORMAT_OF_ALL) !== null;
  const source = sourceOf(machine, command, args[1] ?? '') ?? '';
  if (/\bserver\.p?call\b/.test(source)) return true;
  const quoted = source.match(QUOTED_WORD) ?? [];
  const words = new Set(
    [...quoted, ...args].filter(({ length }) => length <= NAME_MAX).map((word) => word.toLowerCase()),
  );
  return [...words].some((name) => isNew(name) || NEW_OPTIONS.get(name)?.some((option) => words.has(option)));
}

function sourceOf({ meta }: StateMachine, { name }: DataCommand, first: string): string | undefined {
  if (name.startsWith('evalsha')) return meta.get('scripts', first.toLowerCase());
  if (name.startsWith('fcall')) return functionIndex(meta).functions.get(first.toLowerCase())?.library.code;
  return first;
}

function isNew(name: string): boolean {
  const command = withOneDatabase.get(name) ?? dataCommands.get(name);
  return command !== undefined && !isKnownAt(command, FORMAT_OF_ALL);
}
