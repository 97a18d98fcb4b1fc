/**
 * Finds the backup of each shard of a cluster: in the directory that `kvorum backup` has created, or among
 * the archives of `--backup-to`, where it also chooses a point in time that all shards can restore.
 */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { Archive } from './archive.ts';
import { timeText } from './catalogue.ts';
import { BackupError } from './errors.ts';
import { fieldsOf, isCount } from './file.ts';
import {
  describeArchives,
  isFile,
  load,
  loadArchive,
  loadArchiveUpTo,
  type Loaded,
  loadFrom,
  rejectUntil,
} from './load.ts';
import { openTarget } from './location.ts';
import { SHARDS_FILE } from './shard-part.ts';
import type { BackupTarget, Environment } from './target.ts';
import { TimestampLimit } from './timestamp-limit.ts';

/** The backup of one shard. Every call of `load` reads it again, and returns the same state. */
export interface ShardSource {
  readonly path: string;
  load(): Promise<Loaded>;
}

export interface ShardSources {
  readonly shards: readonly ShardSource[];
  /** The point in time of the archives, as Unix time in ms. `null` for backup files. */
  readonly until: number | null;
  /** For each archive that was left out, the reason. */
  readonly skipped: readonly string[];
  /** Returns the sources of an earlier point in time. Set only if the user has not chosen one. */
  readonly at?: (until: number) => Promise<ShardSources>;
}

/** Whether a source holds the backups of more than one shard or cluster. */
export async function holdsSeveral(source: string, environment: Environment): Promise<boolean> {
  if (await isFile(source)) return false;
  const target = await openTarget(source, environment);
  try {
    return (await target.list('')).includes(SHARDS_FILE) || (await Archive.allIn(target)).length > 1;
  } finally {
    target.close();
  }
}

/**
 * Runs `use` while the sources are open. `locations`: one backup, or any number of `--backup-to` locations
 * and folders in them. `until`: Unix time in ms; `null` for the latest.
 */
export async function withShardSources<T>(
  locations: readonly string[],
  until: number | null,
  environment: Environment,
  use: (sources: ShardSources) => Promise<T>,
): Promise<T> {
  const targets: BackupTarget[] = [];
  const find = async (): Promise<ShardSources> => {
    const archives = new Map<string, Archive>();
    for (const path of locations) {
      const target = (await isFile(path)) ? null : await openTarget(path, environment);
      if (target !== null) targets.push(target);
      if (target !== null && !(await target.list('')).includes(SHARDS_FILE)) {
        for (const archive of await Archive.allIn(target)) await addArchive(archives, archive);
        continue;
      }
      if (locations.length > 1)
        throw new BackupError(
          `${path}: can't be combined with other sources; specify the directory that kvorum backup has created, or only --backup-to locations`,
        );
      rejectUntil(path, until);
      if (target !== null) return { shards: await filesIn(target), until, skipped: [] };
      // A pipe can be read only once.
      const loaded = await load(path, until, environment);
      return { shards: [{ path, load: () => Promise.resolve(loaded) }], until, skipped: [] };
    }
    const first = await firstShardAmong(archives);
    const at = async (time: number | null): Promise<ShardSources> => ({
      ...(await archivesAt(archives, first, time)),
      ...(until === null && { at }),
    });
    return at(until);
  };
  try {
    return await use(await find());
  } finally {
    for (const target of targets) target.close();
  }
}

async function filesIn(target: BackupTarget): Promise<ShardSource[]> {
  const json = await buffer(Readable.from((await target.read(SHARDS_FILE)) ?? []));
  const corrupt = new BackupError(`${target.pathOf(SHARDS_FILE)}: is corrupt; use another copy`);
  const listed = Object.values(fieldsOf(json));
  if (listed.length === 0) throw corrupt;
  return listed.map((entry) => {
    const { file, time } = { ...(entry as Record<string, unknown>) };
    if (typeof file !== 'string' || !/^[^/\\]+\.backup$/.test(file) || !isCount(time)) throw corrupt;
    const path = target.pathOf(file);
    const loadListed = async (): Promise<Loaded> => {
      const loaded = await loadFrom(target, file);
      if (loaded.time === time) return loaded;
      throw new BackupError(
        `${path}: is from ${timeText(loaded.time)}, but ${SHARDS_FILE} lists a file from ${timeText(time)}; keep the files of each backup together`,
      );
    };
    return { path, load: loadListed };
  });
}

async function addArchive(archives: Map<string, Archive>, archive: Archive): Promise<void> {
  const clusterId = await archive.clusterId();
  const other = archives.get(clusterId);
  if (other !== undefined && other.path !== archive.path)
    throw new BackupError(`${archive.path}: holds the same shard as ${other.path}; specify only one of them`);
  archives.set(clusterId, archive);
}

/** Returns the archive of the first shard, whose state lists the others. */
async function firstShardAmong(archives: ReadonlyMap<string, Archive>): Promise<Archive> {
  const firsts: Archive[] = [];
  for (const archive of archives.values()) {
    const shard = (await archive.readWriterStatus())?.shard;
    const isFirst = shard === undefined || shard.name === shard.all[0];
    if (isFirst && (await archive.catalogue()).backups.length > 0) firsts.push(archive);
  }
  if (firsts.length === 1 && firsts[0] !== undefined) return firsts[0];
  const problem =
    firsts.length === 0
      ? 'there is no backup of the first shard among these folders; specify its --backup-to location, too:'
      : `these folders hold backups of ${firsts.length} clusters; specify the folder of each shard of one cluster:`;
  throw new BackupError([problem, ...(await describeArchives([...archives.values()]))].join('\n'));
}

/**
 * Leaves out the shards that can't restore the point in time. That is harmless for a shard that owned no
 * slots then, which the caller checks.
 */
async function archivesAt(
  archives: ReadonlyMap<string, Archive>,
  first: Archive,
  wanted: number | null,
): Promise<ShardSources> {
  const { time: until, others } = await shardsListedIn(first, wanted);
  if (others.length === 0)
    return { shards: [{ path: first.path, load: () => loadArchive(first, until) }], until, skipped: [] };
  const shards = [sourceOf(first, until)];
  const skipped: string[] = [];
  let latest = until;
  for (const { name, clusterId } of others) {
    const archive = archives.get(clusterId);
    if (archive === undefined) {
      skipped.push(`the folder ${clusterId} of the shard ${name} is missing`);
      continue;
    }
    const catalogue = await archive.catalogue();
    if (catalogue.chainTo(until) !== null) {
      shards.push(sourceOf(archive, until));
      continue;
    }
    skipped.push(
      `the shard ${name} can be restored only from ${catalogue.restorableRanges()}${catalogue.hintFor(wanted)}`,
    );
    // A shard without slots may have been down for a long time.
    if ((await archive.readWriterStatus())?.shard?.slots !== '')
      latest = Math.min(latest, catalogue.chainTo(null)?.time ?? latest);
  }
  if (wanted === null && latest < until) return archivesAt(archives, first, latest);
  return { shards, until, skipped };
}

async function shardsListedIn(
  first: Archive,
  until: number | null,
): Promise<{ time: number; others: readonly { name: string; clusterId: string }[] }> {
  const { store, time } = await loadArchive(first, until);
  return { time, others: store.shard.state?.shards.slice(1) ?? [] };
}

function sourceOf(archive: Archive, until: number): ShardSource {
  const limit = new TimestampLimit(until);
  return { path: archive.path, load: () => loadArchiveUpTo(archive, until, limit) };
}
