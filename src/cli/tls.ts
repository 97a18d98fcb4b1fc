/** Adds the TLS options to every subcommand that connects to a node, and applies them before it runs. */
import { type Command, Option } from 'commander';
import { type Config, SETTINGS, variableOf } from '../server/config.ts';
import { readOne } from '../server/read-config.ts';
import { secureWith } from './address.ts';
import { optionOf, type TargetOptions, urlOption } from './options.ts';

/** Subcommands that use the client port. Those that use HTTP are recognised by their {@link urlOption}. */
const CLIENT_SUBCOMMANDS: readonly string[] = ['repl', 'import', 'export'];

/** Subcommands that use `kvorum/client`. They log in as a user, and apply the TLS options themselves. */
const USER_SUBCOMMANDS: readonly string[] = ['lock', 'watch'];

const FILES = [
  [SETTINGS.tlsCa, 'use TLS, and trust the CAs in this PEM file'],
  [SETTINGS.tlsCert, 'use TLS, and present this client certificate'],
  [SETTINGS.tlsKey, 'private key of --tls-cert'],
] as const;

/** The TLS options that take a value. */
export const TLS_FILE_FLAGS: readonly string[] = FILES.map(([{ flag }]) => `--${flag}`);

interface TlsOptions extends TargetOptions {
  readonly tls?: true;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

/** Call after all subcommands have been added. */
export function addTlsOptions(command: Command): void {
  for (const verb of command.commands) addTlsOptions(verb);
  const overHttp = command.options.some(({ flags }) => flags === urlOption().flags);
  if (!overHttp && !CLIENT_SUBCOMMANDS.includes(command.name())) return;
  const files = FILES.map(
    ([row, text]) => new Option(`--${row.flag} <file>`, `${text} (${variableOf(row)})`),
  );
  if (USER_SUBCOMMANDS.includes(command.name())) return files.forEach((option) => command.addOption(option));
  const options = [
    overHttp ? optionOf(SETTINGS.clusterSecret) : new Option('--tls', 'use TLS, and trust the public CAs'),
    ...files,
  ];
  for (const option of options)
    if (!command.options.some(({ long }) => long === option.long)) command.addOption(option);
  command.hook('preAction', (_hooked, running) =>
    running === command ? apply(command, overHttp) : undefined,
  );
}

export function tlsFilesOf(given: TlsOptions): Pick<Config, 'tlsCa' | 'tlsCert' | 'tlsKey'> {
  return {
    tlsCa: readOne('tlsCa', given.tlsCa, process.env),
    tlsCert: readOne('tlsCert', given.tlsCert, process.env),
    tlsKey: readOne('tlsKey', given.tlsKey, process.env),
  };
}

async function apply(command: Command, overHttp: boolean): Promise<void> {
  const given = command.opts<TlsOptions>();
  const files = tlsFilesOf(given);
  const asked =
    given.tls === true || given.url?.some((url) => URL.parse(url)?.protocol === 'https:') === true;
  if (!asked && Object.values(files).every((file) => file === null)) return;
  const { useTls } = await import('../server/tls/client.ts');
  secureWith(await useTls(files));
  if (!overHttp) return;
  const secret = readOne('clusterSecret', given.clusterSecret, process.env);
  // The secret may have come through a pipe, which the subcommand could not read again.
  if (secret !== null) command.setOptionValue('clusterSecret', secret);
  const { setDefaultSecret } = await import('../transport/node-request.ts');
  setDefaultSecret(secret);
}
