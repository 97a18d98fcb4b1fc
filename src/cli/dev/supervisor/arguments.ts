/**
 * Interprets the option `args` of `kvorum/testing`. As with `redis-server`, an option that is not a flag of
 * the command is a line of the configuration file, so `--maxmemory 10mb` works too.
 */
import { resolve } from 'node:path';
import { SETTINGS } from '../../../server/config/config.ts';
import { type FileValue, readConfigFile } from '../../../server/config/file.ts';
import { readFlag } from '../../../server/config/values.ts';
import { OWN_FLAGS, PROXY_FLAGS } from '../node-process.ts';

const DEFAULT_MEMORY = '256mb';
const UNSUPPORTED_FLAGS = /^--(host|temporary|check|help|tls-[a-z-]+)(=|$)/;

export interface NodeSettings {
  /** The flags of `kvorum serve` that all nodes get. */
  readonly flags: readonly string[];
  /** The text of their configuration file; empty if they need none. */
  readonly file: string;
  /** The bytes of `--memory`. */
  readonly memory: number;
}

export function settingsOf(args: readonly string[]): NodeSettings {
  const flags = ['--log-format=text', '--development'];
  /** The settings of the test's own files, which the defaults must not override. */
  const inFiles = new Map<string, FileValue>();
  const lines: string[] = [];
  let memory: string | undefined;
  for (const [option = '', ...values] of optionsIn(args)) {
    if (OWN_FLAGS.test(option) || UNSUPPORTED_FLAGS.test(option))
      throw new Error(
        `option args: remove ${option}; test nodes get their ids, addresses and directories automatically, and have no TLS`,
      );
    const name = option.slice(2);
    const setting = Object.values(SETTINGS).find(({ flag }) => flag === name);
    if (setting === undefined && name !== 'config') {
      lines.push([name, ...values.map((value) => JSON.stringify(value))].join(' '));
      continue;
    }
    const count = setting?.argument === null ? 0 : 1;
    if (values.length !== count)
      throw new Error(
        `option args: ${option} takes ${count === 0 ? 'no' : 'one'} value, but has ${values.length}`,
      );
    const [value = ''] = values;
    if (name === 'config') {
      lines.unshift(`include ${JSON.stringify(resolve(value))}`);
      for (const entry of readConfigFile(resolve(value)).values) inFiles.set(...entry);
    } else if (name === 'memory') memory = value;
    else flags.push(option, ...values);
  }
  const given = [...args, ...Array.from(inFiles.keys(), (name) => `--${name}`)];
  if (!given.some((arg) => PROXY_FLAGS.test(arg))) flags.push('--cluster-enabled=no');
  memory ??= inFiles.get('memory')?.text ?? DEFAULT_MEMORY;
  const bytes = readFlag('--memory', memory, SETTINGS.memory.read) ?? 0;
  return { flags: [...flags, `--memory=${memory}`], file: lines.join('\n'), memory: bytes };
}

/** Returns each option with its values. A first word that is no option names a configuration file. */
function optionsIn(args: readonly string[]): string[][] {
  const options: string[][] = [];
  for (const arg of args) {
    if (/^--[^=]*\s/.test(arg))
      throw new Error(
        `option args: ${JSON.stringify(arg)} contains a space; pass the value as the next element`,
      );
    const [, option, value] = /^(--[^=]+)(?:=(.*))?$/s.exec(arg) ?? [];
    if (option !== undefined) options.push(value === undefined ? [option] : [option, value]);
    else if (options.length === 0) options.push(['--config', arg]);
    else options.at(-1)?.push(arg);
  }
  return options;
}
