/** Finds the backup that a command reads, and prepares this process to load it. */
import { Option } from 'commander';
import { useBackupKeys } from '../../backup/encryption.ts';
import { isUrl } from '../../backup/location.ts';
import { CliError } from '../../common/cli-error.ts';
import { SETTINGS } from '../../server/config/config.ts';
import { optionOf, type PrepareProcess, prepareWith } from '../options.ts';
import { readTime } from '../read-time.ts';
import { BACKUP_KEY_VARIABLE } from '../target/defaults.ts';
import { type InstalledNode, missingWithoutNode } from '../target/installed-node.ts';

/**
 * With one of these, the caller has chosen an account or a server, which must not be mixed with the node's.
 */
const S3_CHOICES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SHARED_CREDENTIALS_FILE',
  'AWS_ENDPOINT_URL',
  'AWS_ENDPOINT_URL_S3',
];

export interface Source {
  readonly locations: readonly [string, ...string[]];
  /** Unix time in ms; `null` for the latest. */
  readonly until: number | null;
  /** The values of `--backup-key`. */
  readonly keyFiles?: readonly string[] | undefined;
}

export interface KeyFlags {
  readonly backupKey?: readonly string[];
}

export interface SourceFlags extends KeyFlags {
  readonly until?: string;
  readonly memory?: string;
}

export function memoryOption(): Option {
  return optionOf({
    ...SETTINGS.memory,
    description: 'memory for loading a backup: as much as a node needs',
  });
}

export function backupKeyOption(): Option {
  return new Option(
    '--backup-key <file>',
    `identity file of age that opens encrypted backups; can be repeated (${BACKUP_KEY_VARIABLE})`,
  ).argParser((file, earlier: readonly string[] | undefined) => [...(earlier ?? []), file]);
}

export function keyFilesOf({ backupKey }: KeyFlags): readonly string[] {
  const variable = process.env[BACKUP_KEY_VARIABLE];
  const files = backupKey ?? (variable ? [variable] : []);
  // Other errors would show the value.
  if (files.some((file) => /AGE-SECRET-KEY-|^age1\w{58,}$/i.test(file)))
    throw new CliError(
      `--backup-key and ${BACKUP_KEY_VARIABLE} take the path of the file with the private key, not a key`,
    );
  return files;
}

/** Also gives this process the heap size of a node, for which it may replace the process. */
export async function prepareSource(
  [first, ...others]: readonly string[],
  flags: SourceFlags,
  node: InstalledNode | null,
  prepare: PrepareProcess,
): Promise<Source> {
  const locations = [first ?? backupLocationOf(node), ...others] as const;
  const until = flags.until === undefined ? null : readTime('--until', flags.until, Date.now());
  adoptS3Variables(locations, node);
  useBackupKeys(keyFilesOf(flags));
  await prepareWith((memory) => prepare(memory ?? node?.memory ?? null), flags.memory);
  return { locations, until, keyFiles: flags.backupKey };
}

export function backupLocationOf(node: InstalledNode | null): string {
  if (node === null) throw missingWithoutNode('a backup or its location');
  if (node.backupTo === null)
    throw new CliError(`${node.path} has no backup-to; specify a backup or its location`);
  return node.backupTo;
}

/** Copies the node's variables for S3 into this process, if it needs them. Returns whether it does. */
export function adoptS3Variables(locations: readonly string[], node: InstalledNode | null): boolean {
  if (node === null || !locations.some(isUrl) || S3_CHOICES.some((name) => process.env[name])) return false;
  // The SDK would prefer the shell's profile to the node's keys.
  if (node.variables['AWS_ACCESS_KEY_ID']) delete process.env['AWS_PROFILE'];
  for (const [name, value] of Object.entries(node.variables))
    if (name.startsWith('AWS_') || name === 'NODE_EXTRA_CA_CERTS') process.env[name] ||= value;
  return true;
}
