/** Options that several subcommands share: `--json`, and the settings of a node. */
import { Option } from 'commander';
import { type Config, type Setting, SETTINGS, variableOf } from '../server/config/config.ts';
import type { ConfigFile } from '../server/config/file.ts';
import { note } from './visible.ts';
import { readOne } from '../server/config/read.ts';

/** The `--dir` of `init` and `apply`. */
export const DEFAULT_FOLDER = 'cluster';

export function jsonOption(): Option {
  return new Option('--json', 'print JSON instead of text');
}

export function optionOf(
  setting: Setting<unknown>,
  { namesVariable = true }: { namesVariable?: boolean } = {},
): Option {
  const { flag, argument, description } = setting;
  const fallback = setting.defaultNote ?? (argument === null ? undefined : setting.default);
  const notes = [
    ...(namesVariable ? [variableOf(setting)] : []),
    ...(fallback === undefined ? [] : [`default: ${fallback}`]),
  ];
  const flags = argument === null ? `--${flag}` : `--${flag} ${argument}`;
  const option = new Option(
    flags,
    notes.length === 0 ? description : `${description} (${notes.join(', ').replaceAll('`', '')})`,
  );
  return setting.repeats
    ? option.argParser((text, earlier?: string) => (earlier === undefined ? text : `${earlier},${text}`))
    : option;
}

/** Maps commander's option names (the flag in camel case) to the names in the table of settings. */
export function flagsOf(
  given: Readonly<Record<string, string | true>>,
): Partial<Record<keyof Config, string | true>> {
  const flags: Partial<Record<keyof Config, string | true>> = {};
  for (const name of Object.keys(SETTINGS) as (keyof Config)[]) {
    const value = given[optionOf(SETTINGS[name]).attributeName()];
    if (value !== undefined) flags[name] = value;
  }
  return flags;
}

/**
 * Prepares the process for a node that may use `memory` bytes; `null`: the default for this machine. Returns
 * a warning for the operator, or `null`. See `own-process.ts`.
 */
export type PrepareProcess = (memory: number | null) => Promise<string | null>;

/** Calls `prepare` with the value of `--memory`, and prints its warning. */
export async function prepareWith(
  prepare: PrepareProcess,
  memory: string | true | undefined,
  file?: ConfigFile,
): Promise<void> {
  const problem = await prepare(readOne('memory', memory, process.env, file));
  if (problem !== null) note(`kvorum: ${problem}`);
}
