/**
 * `kvorum export`: writes all keys of a cluster to a file.
 *
 * The file has a temporary name until it is complete and durable.
 */
import { FileSink, type Sink, writeEntries } from '../../files/export.ts';
import { type LeftOut, listOf, recordLeftOut } from '../../files/load.ts';
import {
  describeLeased,
  type Encoder,
  type Entry,
  type Format,
  hasDatabases,
  type TextOptions,
} from '../../formats/format.ts';
import { encoderOf } from '../../formats/formats.ts';
import { rdbEncoder, versionOfAll } from '../../formats/rdb/encoder.ts';
import { dumpForExport } from '../../formats/rdb/values.ts';
import { flatMapRuns } from '../../formats/runs.ts';
import { removeAbandonedBeside } from '../../files/partial-file.ts';
import { checkReplaceable } from '../../files/replaceable.ts';
import { removeOnSignal } from '../partial-output.ts';
import { counted } from '../../files/plurals.ts';
import { CliError } from '../../common/cli-error.ts';
import { type JsonFlag, note, print } from '../visible.ts';
import { Progress } from './progress.ts';
import type { Origin } from '../../transfer/data/origin.ts';
import { throwCliError, throwOutputError, toCliError } from '../system-error.ts';

/** File name that stands for the standard output. */
const STANDARD = '-';

export const JSON_NEEDS_FILE = '--json and - both need the standard output; specify a file, or omit --json';

export interface ExportOptions extends JsonFlag {
  readonly format: Format;
  /** Whether to leave out entries that the format can't represent. */
  readonly lossy: boolean;
  /** Whether to replace a file that is not an export. */
  readonly replace?: boolean;
  /** The only database to export, which becomes database 0 of the file; null: all that the format holds. */
  readonly database: number | null;
  /** Options for `csv`. */
  readonly table?: TextOptions;
}

export async function exportFile(origin: Origin, file: string, options: ExportOptions): Promise<void> {
  const { format, lossy } = options;
  const hasCount = encoderOf(format, 0).end().head !== null;
  if (file === STANDARD && hasCount)
    throw new CliError(
      `${format} starts with the number of entries, which is known only at the end; specify a file instead of standard output`,
    );
  const only = options.database ?? (hasDatabases(format) ? null : 0);
  const otherDatabases = (): [database: number, keys: number][] =>
    [...origin.sizes].filter(([database]) => database !== (only ?? database));
  const outcome = file === STANDARD ? 'the output is incomplete' : 'nothing was written';
  const checkDatabases = (): void => {
    if (options.database === null && !lossy && otherDatabases().length > 0)
      throw new CliError(
        `${format} holds one database, and would lack ${describeDatabases(otherDatabases())}; choose one with --db <number>, or use --format rdb or resp; ${outcome}`,
      );
  };
  checkDatabases();
  if (options.replace !== true) await checkOutput(file, 'export');
  const total =
    only === null ? [...origin.sizes.values()].reduce((sum, size) => sum + size, 0) : origin.sizes.get(only);
  const progress = new Progress('exporting', total ?? 0);
  const encoder =
    format === 'rdb' && file === STANDARD
      ? await streamingEncoder(origin, only)
      : encoderOf(format, Date.now(), options.table);
  const sink = await openOutput(file);
  const leftOut: LeftOut = { named: [], count: 0 };
  const leaveOut = (what: string, remedy = ''): void => {
    if (!lossy)
      throw new CliError(
        `${format} can't represent ${what}; use ${remedy}--lossy to leave such entries out; ${outcome}`,
      );
    recordLeftOut(leftOut, what);
  };
  let written: number;
  try {
    const entries = entriesOf(origin, only, leaveOut, progress, checkDatabases);
    const forHashes =
      format === 'csv' && options.table?.key === undefined ? '--key <name> for a table of hashes, ' : '';
    written = await writeEntries(sink, encoder, entries, ({ message }) =>
      leaveOut(message, `${forHashes}--format rdb or resp, or `),
    );
  } catch (error) {
    throw toCliError(error);
  } finally {
    progress.end();
  }
  const others = otherDatabases();
  const { warning } = encoder;
  if (options.json === true) {
    const isPointInTime = origin.caveat === null;
    return print(
      options,
      {
        file,
        format,
        entries: written,
        leftOut,
        otherDatabases: others.map(([database, keys]) => ({ database, keys })),
        isPointInTime,
        warning,
      },
      [],
    );
  }
  // Goes to stderr, because stdout may carry the data.
  note(`${file} (${format}): ${written} entries were written`);
  if (warning !== undefined) note(`warning: ${warning}`);
  if (leftOut.count > 0) note(`left out: ${listOf(leftOut)}`);
  if (others.length > 0)
    note(
      `left out: ${describeDatabases(others)}; --db <number> exports another database, and without that flag rdb and resp hold all databases`,
    );
  if (origin.caveat !== null)
    note(`if clients were writing, this is not a point-in-time copy, because ${origin.caveat}`);
  note('an export has no users, settings, leases or locks; for those use kvorum backup');
}

function describeDatabases(sizes: readonly (readonly [number, number])[]): string {
  return sizes.map(([database, size]) => `database ${database} (${counted(size, 'key')})`).join(', ');
}

/** Standard output can't be rewound to patch the header, so the RDB version has to be known in advance. */
async function streamingEncoder(origin: Origin, only: number | null): Promise<Encoder> {
  const version = origin.version ?? (await versionOfAll(entriesOf(origin, only, () => {})));
  return rdbEncoder(Date.now(), version, true);
}

/** `verify`: called after the last entry, when the databases of all shards are known. */
async function* entriesOf(
  origin: Origin,
  only: number | null,
  leaveOut: (what: string) => void,
  progress: Progress | null = null,
  verify: () => void = () => {},
): AsyncGenerator<Iterable<Entry>> {
  yield* flatMapRuns(origin.entries(only, leaveOut), (entry): Entry[] => {
    progress?.advance(entry.kind === 'library' ? 0 : 1, 1);
    if (entry.kind === 'leased') {
      leaveOut(describeLeased(entry.key));
      return [];
    }
    if (entry.kind === 'library') return [entry];
    const placed = (only ?? 0) === 0 ? entry : { ...entry, database: 0 };
    if (placed.kind === 'string') return [placed];
    const dump = dumpForExport(placed.key, Buffer.from(placed.dump, 'latin1'), leaveOut);
    return dump === null ? [] : [{ ...placed, dump }];
  });
  verify();
}

// --- Output ------------------------------------------------------------------------------------------------

class StandardOutput implements Sink {
  constructor() {
    // The callback of each write reports the error, too.
    process.stdout.on('error', () => {});
  }

  async write(bytes: Buffer): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      process.stdout.write(bytes, (error) => {
        if (!error) resolve();
        else if ((error as NodeJS.ErrnoException).code === 'EPIPE')
          reject(new CliError(`the standard output was closed by its reader: ${error.message}`));
        else reject(Object.assign(error, { message: `the standard output: ${error.message}` }));
      });
    });
  }

  async finish(): Promise<void> {}

  async discard(): Promise<void> {}
}

/** Rejects if the output must not replace `file`. */
export async function checkOutput(file: string, kind: 'backup' | 'export'): Promise<void> {
  if (file !== STANDARD) await checkReplaceable(file, kind, 'pass --replace').catch(throwCliError);
}

/** Opens a file as {@link FileSink.open} does, or standard output for `-`. */
export async function openOutput(file: string, permissions?: 'private'): Promise<Sink> {
  if (file === STANDARD) return new StandardOutput();
  const sink = await FileSink.open(file, permissions).catch((error: unknown) =>
    throwOutputError(file, error),
  );
  const keep = removeOnSignal(sink.partialPath);
  await removeAbandonedBeside(sink.partialPath);
  return {
    write: (bytes) => sink.write(bytes),
    finish: (head) => sink.finish(head).then(keep),
    discard: () => sink.discard().finally(keep),
  };
}
