/** Options that several subcommands share: the cluster to connect to, and the settings of a node. */
import { type Command, Option } from 'commander';
import { type Config, type Setting, SETTINGS, variableOf } from '../server/config.ts';
import type { ClusterTarget } from './cluster.ts';
import { splitUrls } from './redact.ts';
import { note } from './visible.ts';
import { readOne } from '../server/read-config.ts';

export const DEFAULT_URLS: readonly string[] = ['http://127.0.0.1:7380'];

export interface TargetOptions {
  readonly url?: readonly string[];
  readonly clusterSecret?: string;
}

export function targetOf({ url = DEFAULT_URLS, clusterSecret }: TargetOptions): ClusterTarget {
  return { urls: url, secret: readOne('clusterSecret', clusterSecret, process.env) };
}

export function urlOption(): Option {
  const description = 'HTTP address of any node, or of several, which are tried in order until one responds';
  return new Option('--url <url,…>', `${description} (default: ${DEFAULT_URLS.join()})`).argParser(
    (text, before: readonly string[] | undefined) => [...(before ?? []), ...splitUrls(text)],
  );
}

export function userOption(): Option {
  return new Option('--user <name>', 'user to log in as').default('default');
}

export function passwordOption(): Option {
  const variable = variableOf(SETTINGS.password);
  return new Option('--password <text>', `password of that user (${variable}, default: none)`);
}

export function optionOf(setting: Setting<unknown>): Option {
  const { flag, argument, description } = setting;
  const fallback = setting.defaultNote ?? (argument === null ? undefined : setting.default);
  const notes = [variableOf(setting), ...(fallback === undefined ? [] : [`default: ${fallback}`])];
  const flags = argument === null ? `--${flag}` : `--${flag} ${argument}`;
  return new Option(flags, `${description} (${notes.join(', ').replaceAll('`', '')})`);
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
export async function prepareWith(prepare: PrepareProcess, memory: string | true | undefined): Promise<void> {
  const problem = await prepare(readOne('memory', memory, process.env));
  if (problem !== null) note(`kvorum: ${problem}`);
}

/** Adds a subcommand that sends requests to the HTTP port of a cluster. */
export function addClusterCommand(parent: Command, usage: string, description: string): Command {
  const command = parent.command(usage).description(description);
  return command.addOption(urlOption()).addOption(optionOf(SETTINGS.clusterSecret));
}
