/** Loads a backup, and the archived log after it, into a state machine. This also verifies every byte. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { decodeSnapshotFile } from '../files/snapshot-file.ts';
import { timeOfBatch } from '../store/encoding/batch.ts';
import type { RequestFilter } from '../store/skipping.ts';
import { StateMachine } from '../store/state-machine.ts';
import { timestampOf } from '../store/shard/timestamp.ts';
import { HEAD_MAGIC } from '../wal/snapshot-file.ts';
import { Archive } from './archive.ts';
import { clusterAt, newestCopies } from './archive-choice.ts';
import { ArchivedState } from './archived-state.ts';
import { type Skip, timeText } from './catalogue.ts';
import { BackupError } from './errors.ts';
import { isUrl, openTarget } from './location.ts';
import { loadBackup, withContext } from './load-backup.ts';
import { SHARDS_FILE } from './shard-part.ts';
import type { BackupTarget } from './target.ts';
import type { TimestampLimit } from './timestamp-limit.ts';

const BACKUP_FILE_NAME = /\.(?:backup|age)$/;
const READ_OPTIONS = { highWaterMark: 2 ** 20 };

export const CHOOSE_SHARDS =
  'pass --shard <name> to restore them one by one, or --merge to restore all of them into a single shard';

/** The state of a cluster at one point in time. */
export interface Loaded {
  readonly store: StateMachine;
  /** `null` for a `.snap`, which does not name its cluster. */
  readonly clusterId: string | null;
  /**
   * The timestamp of the state, as Unix time in ms. It may be ahead of the clocks: see `clock-readings.ts`.
   */
  readonly time: number;
  /** Every write that was acknowledged before this time, by the clocks, is included. */
  readonly completeUntil: number;
  /** The folder that was read, if the source is an archive. */
  readonly path?: string;
  /** See `Catalogue.hintFor`. */
  readonly hint?: string;
  /** Set if the archived log ends too early to show that no request up to `time` is missing. */
  readonly provenUntil?: number;
}

/**
 * `source`: `-`, a backup file, a `.snap` file, or a backup target. `until`: Unix time in ms; `null` for the
 * latest. Rejects with a {@link BackupError} or a system error.
 */
export async function load(source: string, until: number | null): Promise<Loaded> {
  if (!(await isFile(source))) return loadNewest([source], until);
  rejectUntil(source, until);
  return withContext(source, loadFile(source));
}

export async function isFile(source: string): Promise<boolean> {
  return (
    source === '-' || (isUrl(source) ? BACKUP_FILE_NAME.test(source) : !(await stat(source)).isDirectory())
  );
}

/** Throws if a point in time was requested, because `source` is not an archive. */
export function rejectUntil(source: string, until: number | null): void {
  if (until !== null)
    throw new BackupError(
      `--until: ${source} holds only one point in time; specify the --backup-to location of a node, which has the log`,
    );
}

/** Opens a target, runs `use`, and closes the target. */
export async function withTarget<T>(location: string, use: (target: BackupTarget) => Promise<T>): Promise<T> {
  const target = await openTarget(location);
  return use(target).finally(() => target.close());
}

async function loadFile(source: string): Promise<Loaded> {
  if (source === '-') return loadBackup('the standard input', process.stdin);
  if (isUrl(source)) {
    const at = source.lastIndexOf('/');
    return withTarget(source.slice(0, at), (target) => loadFrom(target, source.slice(at + 1)));
  }
  if (!(await isSnapshot(source))) return loadBackup(source, createReadStream(source, READ_OPTIONS));
  const store = new StateMachine();
  await decodeSnapshotFile(store.beginRestore(), source);
  return { store, clusterId: null, time: store.time, completeUntil: store.time };
}

/** Loads a backup file of a target. */
export async function loadFrom(target: BackupTarget, name: string): Promise<Loaded> {
  const [path, pieces] = [target.pathOf(name), await target.read(name)];
  if (pieces === null) throw new BackupError(`${path}: there is no such file; see kvorum backup list`);
  return withContext(path, loadBackup(path, pieces));
}

async function isSnapshot(path: string): Promise<boolean> {
  // A pipe can be read only once.
  if (!(await stat(path)).isFile()) return false;
  return (await buffer(createReadStream(path, { end: HEAD_MAGIC.length - 1 }))).toString() === HEAD_MAGIC;
}

/** Returns all archives in some `--backup-to` locations. Disposing of `resources` closes them. */
export async function openArchives(
  locations: readonly string[],
  open: (location: string) => Promise<BackupTarget>,
  resources: DisposableStack,
): Promise<Archive[]> {
  const archives: Archive[] = [];
  for (const location of locations) {
    const target = resources.adopt(await open(location), (each) => each.close());
    if ((await target.list('')).includes(SHARDS_FILE))
      throw new BackupError(`${target.pathOf('')}: holds a backup of several shards; ${CHOOSE_SHARDS}`);
    archives.push(...(await Archive.allIn(target)));
  }
  return archives;
}

/** Runs `use` with all archives in some `--backup-to` locations. */
export async function withArchives<T>(
  locations: readonly string[],
  use: (archives: readonly Archive[]) => Promise<T>,
): Promise<T> {
  for (const location of locations) if (await isFile(location)) throw notCombinable(location);
  using resources = new DisposableStack();
  return await use(await openArchives(locations, (each) => openTarget(each), resources));
}

export function notCombinable(path: string): BackupError {
  return new BackupError(
    `${path}: can't be combined with other sources; specify the directory that kvorum backup has created, or only --backup-to locations`,
  );
}

/** Like {@link load}, from the newest archive of one cluster or shard in these locations. */
export function loadNewest(locations: readonly string[], until: number | null): Promise<Loaded> {
  return withArchives(locations, async (archives) => {
    if (archives.length === 1 && archives[0] !== undefined) return loadArchive(archives[0], until);
    const clusters = await newestCopies(archives, until);
    const chosen = clusterAt(clusters, until);
    if (chosen !== null) return loadArchive(chosen.archive, until);
    const problem = clusters.some(({ shard }) => shard !== undefined)
      ? `holds backups of several shards; ${CHOOSE_SHARDS}. To replace one shard of a running cluster, specify its folder:`
      : `holds backups of ${clusters.length} clusters; specify one of these:`;
    throw new BackupError(
      [`${locations.join(' ')}: ${problem}`, ...(await describeArchives(archives))].join('\n'),
    );
  });
}

/** Returns an indented line for each archive: its path, its shard and the times that it can restore. */
export async function describeArchives(archives: readonly Archive[]): Promise<string[]> {
  const lines: string[] = [];
  for (const archive of archives) {
    const shard = (await archive.readWriterStatus())?.shard;
    const name = shard === undefined ? '' : `  shard ${shard.name}`;
    lines.push(`  ${archive.path}${name}  ${(await archive.catalogue()).restorableRanges()}`);
  }
  return lines;
}

/** `until`: Unix time in ms; `null` for the latest. */
export function loadArchive(archive: Archive, until: number | null): Promise<Loaded> {
  return withContext(archive.path, loadChain(archive, until));
}

/** Like {@link loadArchive}, but by Lamport timestamps. `limit` must have been created for `until`. */
export async function loadArchiveUpTo(
  archive: Archive,
  until: number,
  limit: TimestampLimit,
): Promise<Loaded> {
  // A function of its own, so that a rejected state is not kept in memory during the next replay.
  const attempt = async (): Promise<Loaded | null> => {
    limit.begin();
    const loaded = await withContext(archive.path, loadChain(archive, until, limit));
    if (!limit.accepts(loaded.store)) return null;
    return limit.isReached ? loaded : { ...loaded, provenUntil: timestampOf(loaded.store) - 1 };
  };
  return (await attempt()) ?? loadArchiveUpTo(archive, until, limit);
}

/** `start`: the latest time that the backup may have from which the replay starts. */
async function loadChain(
  archive: Archive,
  until: number | null,
  limit: TimestampLimit | null = null,
  start: number | null = until,
): Promise<Loaded> {
  const catalogue = await archive.catalogue();
  if (catalogue.backups.length === 0) throw archive.noBackupError();
  const chain = catalogue.chainTo(until, start);
  const hint = catalogue.hintFor(until);
  if (chain === null && start !== until)
    throw new BackupError(
      `${archive.path}: can't restore ${timeText(until ?? 0)}. Another shard had a faster clock, so the backup of that time already contains later writes${hint || '; pass a later --until'}`,
    );
  if (chain === null) {
    const problem =
      until === null
        ? 'is missing part of the log after the newest backup'
        : `can't restore ${timeText(until)}`;
    throw new BackupError(
      `${archive.path}: ${problem}; --until can be from ${catalogue.restorableRanges()}${hint}`,
    );
  }
  const state = await ArchivedState.load(archive, chain.backup);
  const { store, clusterId } = state;
  if (limit?.isExceededBy(store) === true) return loadChain(archive, until, limit, chain.backup.time - 1);
  for await (const [log, batches] of state.read(chain.logs)) {
    replay(state, batches, until ?? Infinity, catalogue.skips, limit);
    state.checkMemory();
    // A file's timestamp can be later than the log times in the next file.
    const isPast = catalogue.readings.length === 0 && log.time > (until ?? Infinity);
    if (store.appliedIndex < log.last || (limit?.isReached ?? isPast)) break;
  }
  const time = until ?? chain.time;
  // A shard that is restored alone is cut by log time, so its Lamport timestamp may be later.
  const timestamp = store.shard.hasOthers ? Math.max(time, timestampOf(store) - 1) : time;
  const completeUntil = Math.min(time, catalogue.completeUntil(timestamp), limit?.endedAt ?? time);
  return { store, clusterId, time, completeUntil, hint, path: archive.path };
}

/** Applies the entries, and stops at the first one that is later than `until`. */
function replay(
  state: ArchivedState,
  batches: readonly (Buffer | null)[],
  until: number,
  skips: readonly Skip[],
  limit: TimestampLimit | null,
): void {
  const { store } = state;
  const filter: RequestFilter = (position) =>
    limit?.endsAt(store, store.appliedIndex + 1, position) === true ? 'stop' : true;
  for (const batch of batches) {
    if (batch === null || timeOfBatch(batch) <= until)
      state.apply(batch, skips, limit === null ? undefined : filter);
    else if (limit === null) return;
    else limit.isReached = true;
    if (limit?.isReached === true) return;
  }
}
