/**
 * A new store starts at the newest log format version. An existing one keeps its version until a write needs
 * a newer one, so that the release that created it can open its directory. The version of an entry is fixed
 * before the entry runs. The version that a script needs is therefore estimated from its quoted words and its
 * arguments. If that misses a command, the script gets the error of the older version, both now and in every
 * replay.
 */
import type { RequestStopped } from '../store/base/meter.ts';
import { type DataCommand, NAME_MAX } from '../store/command.ts';
import { withOneDatabase } from '../store/commands/databases.ts';
import { BatchEncoder } from '../store/encoding/batch.ts';
import { tooNew } from '../store/encoding/logged.ts';
import { FORMAT_MAX, FORMAT_OF_ALL, FORMAT_OF } from '../store/entry-format.ts';
import { EVAL_SCRIPTS_MAX } from '../store/replicated/eval-scripts.ts';
import { cachedScript, cachedScriptCount } from '../store/scripts/cache.ts';
import { sha1OfScript } from '../store/scripts/sha1.ts';
import { sourceOf } from '../store/scripts/source.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { dataCommands } from '../store/table.ts';

/** The first version at which a release has created stores, instead of at the oldest. */
const NEW_STORE_VERSION_MIN = 12;
const OUT_OF_SCRIPT_MEMORY = /was stopped: it needs more than \d+ MB of memory/;
const QUOTED_WORD = /(?<=['"[])[\w.+]+(?=['"\]])/g;
/** Script features that need version 8: patterns for the source code, and for quoted words and arguments. */
const CODE_OF_VERSION_8 = /\bos\.clock\b|\bdecode_array_with_array_mt\b|call\(\s*['"]wait(?:aof)?['"]/i;
const WORD_OF_VERSION_8 =
  /^(?:b[lr]pop|brpoplpush|blmove|b[lz]mpop|bzpopm(?:in|ax)|idmp|idmpauto|kvorum\.lease)$/;
/** Script features whose results older versions get wrong. */
const CODE_OF_VERSION_13 = /call\s*\(?\s*['"](?:time|pubsub)['"]|\bmath\.randomseed\b/i;
/** From this version on, scripts have every command and option. */
const VERSION_OF_ALL_COMMANDS = Math.max(
  FORMAT_OF.redis8,
  ...Array.from(dataCommands.keys(), versionOfCommand),
);
const REFERENCES = ['keepref', 'delref', 'acked'];
/**
 * For each command with options that need log format 6 (`minFormat`), the words that indicate such an option
 * in a script. If no keyword does, the command's own name is listed.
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

/** Returns the payload of a new store's first log entry, which only sets the version. */
export function firstEntry(): Uint8Array {
  const batch = new BatchEncoder();
  batch.format = FORMAT_MAX;
  return batch.finish(0);
}

/** Only a store of an older release goes back to the version of a snapshot, which allows a downgrade. */
export function versionAfterRestore(current: number, ofSnapshot: number): number {
  return current < NEW_STORE_VERSION_MIN ? ofSnapshot : Math.max(current, ofSnapshot);
}

/** Returns the next version whose limits may let a stopped write finish; the current one if there is none. */
export function versionAfterStop({ format }: StateMachine, { reason, text }: RequestStopped): number {
  if ((reason === 'steps' || reason === 'work') && format < FORMAT_OF.layoutIndependentCharges)
    return Math.max(format + 1, FORMAT_OF.scriptStepLimit);
  return OUT_OF_SCRIPT_MEMORY.test(text) ? Math.max(format, FORMAT_OF.largeScripts) : format;
}

/** Returns the log format version in which the call has to run: the store's current one, or a newer one. */
export function versionFor(machine: StateMachine, command: DataCommand, args: readonly string[]): number {
  const { format } = machine;
  if (format >= FORMAT_MAX) return format;
  if (command.runsScripts === true) {
    const source = sourceOf(machine.replicated, command, args[1] ?? '') ?? '';
    if (CODE_OF_VERSION_13.test(source)) return Math.max(format, FORMAT_OF.distinctTimes);
    const evicts = command.name === 'eval' && overfillsCache(machine, args[1] ?? '');
    const least = evicts ? FORMAT_OF.scriptEviction : format;
    return least >= VERSION_OF_ALL_COMMANDS ? least : Math.max(least, versionOfScript(source, args));
  }
  const call = { command, args };
  if (tooNew(call, format) === null) return format;
  if (tooNew(call, FORMAT_OF.shards) === null) return Math.max(format, FORMAT_OF.newerCommands);
  let needed: number = FORMAT_OF.redis8;
  while (needed < FORMAT_MAX && tooNew(call, needed) !== null) needed++;
  return needed;
}

function overfillsCache({ replicated, format }: StateMachine, body: string): boolean {
  if (format >= FORMAT_OF.scriptEviction || cachedScriptCount(replicated) < EVAL_SCRIPTS_MAX) return false;
  return cachedScript(replicated, sha1OfScript(body)) === undefined;
}

function versionOfScript(source: string, args: readonly string[]): number {
  const quoted = source.match(QUOTED_WORD) ?? [];
  const words = new Set(
    [...quoted, ...args].filter(({ length }) => length <= NAME_MAX).map((word) => word.toLowerCase()),
  );
  let version = FORMAT_OF_ALL;
  if (CODE_OF_VERSION_8.test(source)) version = FORMAT_OF.redis8;
  else if (/\bserver\.p?call\b/.test(source)) version = FORMAT_OF.newerCommands;
  for (const word of words) version = Math.max(version, versionOfWord(word, words));
  return version;
}

function versionOfWord(word: string, words: ReadonlySet<string>): number {
  if (WORD_OF_VERSION_8.test(word)) return FORMAT_OF.redis8;
  const hasNewOption = NEW_OPTIONS.get(word)?.some((option) => words.has(option)) ?? false;
  return Math.max(versionOfCommand(word), hasNewOption ? FORMAT_OF.newerCommands : FORMAT_OF_ALL);
}

function versionOfCommand(name: string): number {
  const needed = (withOneDatabase.get(name) ?? dataCommands.get(name))?.clusterVersion ?? FORMAT_OF_ALL;
  return needed <= FORMAT_OF_ALL ? FORMAT_OF_ALL : Math.max(needed, FORMAT_OF.newerCommands);
}
