/** `kvorum import`, `export` and `compare`: turns their flags into options, and starts the work. */
import { isBackup } from '../../backup/is-backup.ts';
import type { TargetCapabilities } from '../../files/load.ts';
import { utf8Of } from '../../formats/text.ts';
import type { ImportTarget } from '../../transfer/cluster/target.ts';
import { prepareSource } from '../backup/source.ts';
import { withDefaultFlags } from '../builtin-cache.ts';
import type { PrepareProcess } from '../options.ts';
import { throwCliError, toCliError } from '../system-error.ts';
import { findInstalledNode } from '../target/installed-node.ts';
import { checkIsDirectory } from '../../embedded/options.ts';
import { DELIMITERS } from '../../formats/csv-export.ts';
import { delimiterNamed, FORMATS, type Format, formatNamed, type TextOptions } from '../../formats/format.ts';
import { FileError } from '../../formats/input.ts';
import { addressOf, ConnectionLost } from '../../resp-client/address.ts';
import { CliError } from '../../common/cli-error.ts';
import { splitUrls } from '../redact.ts';
import { DEFAULT_HOST } from '../target/defaults.ts';
import type { TargetFlags } from '../target/options.ts';
import { type ClientTarget, clientTargetOf } from '../target/target.ts';
import { note } from '../visible.ts';
import { readFlag, readPath } from '../../server/config/values.ts';
import { warnOfSkew } from '../../transfer/check/skew.ts';
import { abilitiesOf } from '../../transfer/cluster/abilities.ts';
import { ClusterLink } from '../../resp-client/cluster-link.ts';
import { EvictionCheck } from '../../transfer/cluster/eviction-check.ts';
import { Directory } from './directory.ts';
import { exportFile, JSON_NEEDS_FILE } from './export.ts';
import type { CompareFlags, ExportFlags, ImportFlags, LiveFlags } from './flags.ts';
import { importFile } from './import.ts';
import { offlineOrigin, serverOrigin } from '../../transfer/data/origin.ts';
import { SessionWriter } from '../../transfer/cluster/session-writer.ts';

const DATABASE = /^\d{1,9}$/;

export async function compareWith(url: string, flags: CompareFlags): Promise<void> {
  const { compareLive } = await import('./live.ts');
  return compareLive(url, flags, await serverOf(flags, '--to', flags.to));
}

/** Returns false if the command is for a file. */
function isLive(file: string | undefined, flags: LiveFlags): boolean {
  const { follow, scan, check, cutover, undo, abandon, force, replace } = flags;
  if (force === true && (cutover ?? undo) !== true) throw new CliError('--force needs --cutover or --undo');
  if (replace === true && (follow ?? scan) !== true && (check ?? cutover ?? undo ?? abandon) === true)
    throw new CliError('--replace needs --follow or a file');
  if ((follow ?? scan ?? check ?? cutover ?? undo ?? abandon) === true) return true;
  if (file === undefined) throw new CliError('specify a file, or the URL of Redis and --follow');
  if (/^rediss?:\/\//i.test(file))
    throw new CliError('with the URL of Redis, pass --follow to copy the data, and later --cutover');
  return false;
}

export async function importInto(
  file: string | undefined,
  flags: ImportFlags,
  prepare: PrepareProcess = async () => null,
): Promise<void> {
  const needsBackup =
    (flags.until ?? flags.prefix ?? flags.shard ?? flags.memory ?? flags.backupKey ?? flags.keepExisting) !==
    undefined;
  const fromBackup =
    file !== undefined && (await isBackup(file).catch(needsBackup ? throwCliError : () => false));
  if (needsBackup && !fromBackup)
    throw new CliError(
      '--until, --prefix, --shard, --keep-existing, --backup-key and --memory need a backup, or a --backup-to location that has one',
    );
  if (!isLive(file, flags))
    return runImport(
      fromBackup ? await backupImport(file, flags, prepare) : fileImport(file as string, flags),
      flags,
    );
  if (flags.allowEviction)
    throw new CliError('--allow-eviction needs a file; a cluster evicts nothing until the cutover');
  const { transferLive } = await import('./live.ts');
  return transferLive('import', file, flags, await serverOf(flags, '--to', flags.to));
}

export async function exportFrom(file: string | undefined, flags: ExportFlags): Promise<void> {
  if (!isLive(file, flags)) return exportToFile(file as string, flags);
  const { transferLive } = await import('./live.ts');
  return transferLive('export', file, flags, await serverOf(flags, '--from', flags.from));
}

/** An import that only lacks its target. */
type Import = (
  toDatabase: number | null,
  connect: (abilities: TargetCapabilities) => Promise<ImportTarget>,
  inspect?: () => Promise<TargetCapabilities>,
) => Promise<void>;

function fileImport(file: string, flags: ImportFlags): Import {
  const {
    format = null,
    lossy = false,
    tornEnd = false,
    replace = false,
    allowEviction = false,
    json,
  } = flags;
  const options = {
    format,
    text: textOf(flags),
    database: databaseOf(flags.db),
    lossy,
    tornEnd,
    replace,
    allowEviction,
    json,
  };
  return (toDatabase, connect, inspect) => importFile(file, { ...options, toDatabase }, connect, inspect);
}

async function backupImport(location: string, flags: ImportFlags, prepare: PrepareProcess): Promise<Import> {
  const {
    format,
    lossy = false,
    tornEnd,
    prefix = '',
    replace: replaces = false,
    keepExisting = false,
    shard = null,
    json,
  } = flags;
  const database = databaseOf(flags.db);
  if (database === 'all')
    throw new CliError('--db: specify a number; without it, each key of a backup keeps its database');
  if ([format, tornEnd, ...Object.values(textOf(flags))].some((value) => value !== undefined))
    throw new CliError(
      `${location} is a backup; omit the options for other files, such as --format and --key`,
    );
  const source = await prepareSource([location], flags, findInstalledNode(true), prepare);
  const { importBackup } = await withDefaultFlags(() => import('./import-backup.ts'));
  const options = { database, prefix: utf8Of(prefix), replaces, keepExisting, lossy, shard, json };
  return (toDatabase, connect, inspect) => importBackup(source, { ...options, toDatabase }, connect, inspect);
}

async function runImport(run: Import, flags: ImportFlags): Promise<void> {
  const { into, toDb } = flags;
  if (into !== undefined && flags.to !== undefined)
    throw new CliError('--into is a directory and --to a cluster: pass only one of them');
  if (into !== undefined) checkDirectory(into);
  if (toDb !== undefined && !DATABASE.test(toDb))
    throw new CliError(`--to-db: "${toDb}" is not a valid database; use a number`);
  const toDatabase = toDb === undefined ? null : Number(toDb);
  if (into !== undefined) return run(toDatabase, () => Directory.create(into));
  const target = await serverOf(flags, '--to', flags.to);
  // Checking a large file may take so long that an idle connection is closed, so the import opens a new one.
  await using links = new AsyncDisposableStack();
  const openLink = async (): Promise<ClusterLink> => links.use(await ClusterLink.to(target));
  const connect = async ({ bySlot = false }: TargetCapabilities): Promise<ImportTarget> => {
    const check = flags.allowEviction ? null : await EvictionCheck.start(await openLink());
    const writer = await SessionWriter.open(await openLink(), bySlot);
    return {
      run: (commands) => writer.run(commands),
      close: () => writer.close(),
      async verify(isLast) {
        await check?.verify(isLast);
        if (isLast && check?.isIncomplete)
          note(
            'warning: the target may have evicted keys; a node has failed or rejects INFO, so that was not checked',
          );
      },
    };
  };
  const inspect = async (): Promise<TargetCapabilities> => {
    const link = await openLink();
    return {
      ...(await abilitiesOf(link)),
      clockOffsetMs: await warnOfSkew((requests) => link.ask(requests), note),
    };
  };
  await run(toDatabase ?? target.database ?? null, connect, inspect);
}

/** `address`: the value of the flag `name`, which stands for `--url`. */
function serverOf(flags: TargetFlags, name: string, address?: string): Promise<ClientTarget> {
  return clientTargetOf(flags, address === undefined ? {} : { given: { name, texts: splitUrls(address) } });
}

function checkDirectory(into: string): void {
  try {
    checkIsDirectory(into, '.', '--to <host>:<port>');
  } catch (error) {
    throw toCliError(error, (message) => `--into: ${message}`);
  }
  readFlag('--into', into, readPath);
}

function textOf(flags: ImportFlags): TextOptions {
  const { encoding, key, value, header, delimiter, quotes, unescapeFormulas } = flags;
  const character = characterOf(delimiter);
  if (character !== undefined && !/^[^"\r\n]$/u.test(character))
    throw new CliError(`--delimiter: "${delimiter}" is not a valid delimiter; use one character, or tab`);
  // Commander sets `header` to true unless --no-header is passed.
  return {
    encoding,
    key,
    value,
    header: header === false ? false : undefined,
    delimiter: character,
    quotes,
    unescapeFormulas,
  };
}

function characterOf(delimiter: string | undefined): string | undefined {
  return delimiter === 'tab' || delimiter === '\\t' ? '\t' : delimiter;
}

function tableOf(file: string, format: Format, { key, delimiter }: ExportFlags): TextOptions {
  if (format !== 'csv' && (key ?? delimiter) !== undefined)
    throw new CliError(`${file} is written as ${format}; --key and --delimiter need --format csv`);
  const character = characterOf(delimiter) ?? delimiterNamed(file);
  if (!DELIMITERS.includes(character))
    throw new CliError(`--delimiter: "${delimiter}" is not supported for exports; use "," ";" "|" or tab`);
  // The column name from `--key` is written to the file without quotes, so it must not need any.
  if (key !== undefined && !/^[\p{L}_][\p{L}\p{N}_.-]*$/u.test(key))
    throw new CliError(
      `--key: "${key}" is not a valid column name; use a letter, then letters, digits, "_", "." or "-"`,
    );
  return { delimiter: character, key };
}

async function exportToFile(file: string, flags: ExportFlags): Promise<void> {
  const format = flags.format ?? formatOf(file);
  const table = tableOf(file, format, flags);
  const { from, lossy = false, replace = false, json } = flags;
  if (json === true && file === '-') throw new CliError(JSON_NEEDS_FILE);
  const chosen = databaseOf(flags.db);
  if (chosen === 'all')
    throw new CliError('--db: specify a number; without it rdb and resp hold all databases');
  const isDirectory = from !== undefined && !from.includes('://') && addressOf(from, DEFAULT_HOST) === null;
  const target = isDirectory ? null : await serverOf(flags, '--from', from);
  const database = chosen ?? target?.database ?? null;
  const source = target === null ? await Directory.existing(from ?? '') : await ClusterLink.to(target);
  try {
    if (source instanceof ClusterLink) await warnOfSkew((requests) => source.ask(requests), note);
    const onForbidden = (selectable: readonly number[]): void => {
      const problem = `this user may select only the databases ${selectable.join(', ')}`;
      if (database === null ? !lossy : !selectable.includes(database))
        throw new CliError(`${problem}; pass another --user, or one of them as --db; nothing was written`);
      if (database === null) note(`${problem}; any others are left out`);
    };
    const origin =
      source instanceof ClusterLink
        ? await serverOrigin(source, onForbidden)
        : await offlineOrigin((requests) => source.read(requests));
    await exportFile(origin, file, { format, lossy, replace, database, table, json });
  } catch (error) {
    if (!(error instanceof ConnectionLost || error instanceof FileError)) throw error;
    throw new CliError(`${error.message}; the export was aborted`, { cause: error });
  } finally {
    await source.close();
  }
}

function databaseOf(text: string | undefined): number | 'all' | null {
  if (text === undefined) return null;
  if (text === 'all') return text;
  if (DATABASE.test(text)) return Number(text);
  throw new CliError(`--db: "${text}" is not a valid database; use a number, or all`);
}

function formatOf(file: string): Format {
  const format = formatNamed(file);
  if (format === null)
    throw new CliError(
      `${file}: can't infer the format from the file extension; pass --format, one of ${FORMATS.join(', ')}`,
    );
  return format;
}
