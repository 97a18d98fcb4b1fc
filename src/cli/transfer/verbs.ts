/** `kvorum import` and `kvorum export`: turns their flags into options, and starts the work. */
import { ambiguityWarning, classifyLocation } from '../../common/location.ts';
import { DELIMITERS } from '../../formats/csv-export.ts';
import { delimiterNamed, FORMATS, type Format, formatNamed, type TextOptions } from '../../formats/format.ts';
import { FileError } from '../../formats/input.ts';
import { addressOf, ConnectionLost } from '../address.ts';
import { CommandError } from '../command-error.ts';
import { note } from '../visible.ts';
import { readFlag, readPath } from '../../server/config-values.ts';
import { abilitiesOf } from './abilities.ts';
import { DEFAULT_CLIENT_ADDRESS, DEFAULT_HOST } from './addresses.ts';
import { ClusterLink, type Credentials } from './cluster-link.ts';
import { Directory } from './directory.ts';
import { exportFile } from './export.ts';
import type { ExportFlags, ImportFlags } from './flags.ts';
import { importFile } from './import.ts';
import { offlineOrigin, serverOrigin } from './origin.ts';
import { SlotWriter } from './slot-writer.ts';
import type { Connection } from '../resp/connection.ts';

const DATABASE = /^\d{1,9}$/;

export async function importInto(file: string, flags: ImportFlags, credentials: Credentials): Promise<void> {
  const { into, toDb } = flags;
  if (into !== undefined && flags.to !== undefined)
    throw new CommandError('--into is a directory and --to a cluster: pass only one of them');
  if (into !== undefined) checkDirectory(into);
  const to = addressOf(flags.to ?? DEFAULT_CLIENT_ADDRESS, DEFAULT_HOST);
  if (to === null)
    throw new CommandError(
      `--to: "${flags.to}" is not a valid address; use <host>:<port>, for example 127.0.0.1:6380`,
    );
  if (toDb !== undefined && !DATABASE.test(toDb))
    throw new CommandError(`--to-db: "${toDb}" is not a valid database; use a number`);
  const options = {
    format: flags.format ?? null,
    text: textOf(flags),
    database: databaseOf(flags.db),
    toDatabase: toDb === undefined ? null : Number(toDb),
    lossy: flags.lossy ?? false,
    tornEnd: flags.tornEnd ?? false,
  };
  if (into !== undefined) return importFile(file, options, () => Directory.create(into));
  // Checking a large file may take so long that an idle connection is closed, so the import opens a new one.
  const asked: ClusterLink[] = [];
  try {
    await importFile(
      file,
      options,
      async ({ bySlot }) => {
        const link = await ClusterLink.to(to, credentials);
        if (bySlot === true) return new SlotWriter(link);
        await link.openSession();
        return link;
      },
      async () => {
        const link = await ClusterLink.to(to, credentials);
        asked.push(link);
        return abilitiesOf(link);
      },
    );
  } finally {
    for (const link of asked) await link.close();
  }
}

function checkDirectory(into: string): void {
  const kind = classifyLocation(into);
  if (kind === 'address')
    throw new CommandError(
      `--into: "${into.replace(/.*@/s, '…@')}" is an address; pass --to <host>:<port> for a cluster, or start the name of a directory with ./`,
    );
  readFlag('--into', into, readPath);
  if (kind === 'ambiguous') note(ambiguityWarning(into, '--to <host>:<port>'));
}

function textOf(flags: ImportFlags): TextOptions {
  const { encoding, key, value, header, delimiter, quotes, unescapeFormulas } = flags;
  const character = characterOf(delimiter);
  if (character !== undefined && !/^[^"\r\n]$/u.test(character))
    throw new CommandError(`--delimiter: "${delimiter}" is not a valid delimiter; use one character, or tab`);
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
    throw new CommandError(`${file} is written as ${format}; --key and --delimiter need --format csv`);
  const character = characterOf(delimiter) ?? delimiterNamed(file);
  if (!DELIMITERS.includes(character))
    throw new CommandError(
      `--delimiter: "${delimiter}" is not supported for exports; use "," ";" "|" or tab`,
    );
  // The column name from `--key` is written to the file without quotes, so it must not need any.
  if (key !== undefined && !/^[\p{L}_][\p{L}\p{N}_.-]*$/u.test(key))
    throw new CommandError(
      `--key: "${key}" is not a valid column name; use a letter, then letters, digits, "_", "." or "-"`,
    );
  return { delimiter: character, key };
}

export async function exportFrom(file: string, flags: ExportFlags, credentials: Credentials): Promise<void> {
  const format = flags.format ?? formatOf(file);
  const table = tableOf(file, format, flags);
  const from = flags.from ?? DEFAULT_CLIENT_ADDRESS;
  const database = databaseOf(flags.db);
  if (database === 'all')
    throw new CommandError('--db: specify a number; without it rdb and resp hold all databases');
  const address = addressOf(from, DEFAULT_HOST);
  const source =
    address !== null ? await ClusterLink.to(address, credentials) : await Directory.existing(from);
  const opened: Connection[] = [];
  try {
    const origin =
      source instanceof ClusterLink
        ? await serverOrigin(source, opened)
        : await offlineOrigin((requests) => source.read(requests));
    await exportFile(origin, file, { format, lossy: flags.lossy ?? false, database, table });
  } catch (error) {
    if (!(error instanceof ConnectionLost || error instanceof FileError)) throw error;
    throw new CommandError(`${error.message}; the export was aborted`, { cause: error });
  } finally {
    for (const node of opened) node.close();
    await source.close();
  }
}

function databaseOf(text: string | undefined): number | 'all' | null {
  if (text === undefined) return null;
  if (text === 'all') return text;
  if (DATABASE.test(text)) return Number(text);
  throw new CommandError(`--db: "${text}" is not a valid database; use a number, or all`);
}

function formatOf(file: string): Format {
  const format = formatNamed(file);
  if (format === null)
    throw new CommandError(
      `${file}: can't infer the format from the file extension; pass --format, one of ${FORMATS.join(', ')}`,
    );
  return format;
}
