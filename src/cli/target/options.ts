/** The options that every command has if it connects to a cluster. `target.ts` interprets them. */
import { type Command, Option } from 'commander';
import { type Setting, SETTINGS, variableOf } from '../../server/config/config.ts';
import { splitUrls } from '../redact.ts';
import { DEFAULT_CONFIG, DEFAULT_HOST, URL_VARIABLE } from './defaults.ts';

/** The options as commander parses them. */
export interface TargetFlags {
  readonly url?: readonly string[];
  readonly user?: string;
  readonly password?: string;
  readonly passwordFile?: string;
  readonly clusterSecret?: string;
  readonly tls?: true;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

/**
 * Call after the command's own options have been added, so that its help lists those first. `userFlag`: for a
 * command whose own options include `--user`.
 */
export function withTargetOptions(command: Command, userFlag = '--user'): Command {
  const options = [
    new Option(
      '--url <url,…>',
      `either port of one or more nodes: host:port, http(s)://… or redis(s)://… (${URL_VARIABLE}, default: the node of ${DEFAULT_CONFIG}, or at ${DEFAULT_HOST})`,
    ).argParser((text, before: readonly string[] | undefined) => [...(before ?? []), ...splitUrls(text)]),
    new Option(`${userFlag} <name>`, 'user to log in as (default: default)'),
    settingOption(SETTINGS.password, 'password of that user').conflicts('passwordFile'),
    new Option('--password-file <file>', `file with that password (${variableOf(SETTINGS.password)}_FILE)`),
    settingOption(SETTINGS.clusterSecret, 'secret of the nodes, to manage a cluster'),
    new Option('--tls', 'use TLS; implied by https://, rediss:// and the options below'),
    settingOption(SETTINGS.tlsCa, 'trust the CAs in this PEM file instead of the public ones'),
    settingOption(SETTINGS.tlsCert, 'present this client certificate'),
    settingOption(SETTINGS.tlsKey, 'private key of --tls-cert'),
  ];
  for (const option of options) command.addOption(option.helpGroup('Connection:'));
  return command;
}

function settingOption(setting: Setting<unknown>, description: string): Option {
  return new Option(`--${setting.flag} ${setting.argument}`, `${description} (${variableOf(setting)})`);
}
