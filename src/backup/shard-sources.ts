/**
 * Finds the backup of each shard of a cluster: in the directory that `kvorum backup` has created, or among
 * the archives of `--backup-to`, where it also chooses a point in time that all shards can restore.
 */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { Archive } from './archive.ts';
import { clusterAt, isCandidate, isFirstShard, type ListedArchive, newestCopies } from './archive-choice.ts';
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
  notCombinable,
  rejectUntil,
  withArchives,
  withTarget,
} from './load.ts';
import { openTarget } from './location.ts';
import { SHARDS_FILE } from './shard-part.ts';
import type { BackupTarget } from './target.ts';
import { TimestampLimit } from './timestamp-limit.ts';

type Locations = readonly [string, ...string[]];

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

/** Whether the sources hold the backups of more than one shard. */
export async function holdsShards(locations: Locations): Promise<boolean> {
  if (!(await isArchive(locations[0]))) return locations.length > 1 || !(await isFile(locations[0]));
  return withArchives(locations, async (archives) => {
    const statuses = await Promise.all(archives.map((archive) => archive.readWriterStatus()));
    return new Set(statuses.map((status) => status?.shard?.name)).size > 1;
  });
}

/**
 * Returns the sources of each cluster that can restore `until`, beginning with its first shard. That shard's
 * state decides later which of the other folders belong to it.
 */
export async function sourcesByCluster(locations: Locations, until: number | null): Promise<Locations[]> {
  if (!(await isArchive(locations[0]))) return [locations];
  return withArchives(locations, async (archives) => {
    if (archives.length === 1) return [locations];
    const copies = await newestCopies(archives, until);
    const firsts = copies.filter((copy) => isFirstShard(copy) && isCandidate(copy, until));
    const others = copies.filter((copy) => !isFirstShard(copy) && isCandidate(copy, null));
    if (firsts.length === 0 || copies.length === others.length + 1) return [locations];
    return firsts.map(
      ({ archive }): Locations => [archive.path, ...others.map((other) => other.archive.path)],
    );
  });
}

async function isArchive(source: string): Promise<boolean> {
  if (await isFile(source)) return false;
  return withTarget(source, async (target) => !(await target.list('')).includes(SHARDS_FILE));
}

/**
 * Runs `use` while the sources are open. `locations`: one backup, or any number of `--backup-to` locations
 * and folders in them. `until`: Unix time in ms; `null` for the latest.
 */
export async function withShardSources<T>(
  locations: readonly string[],
  until: number | null,
  use: (sources: ShardSources) => Promise<T>,
): Promise<T> {
  const targets: BackupTarget[] = [];
  const find = async (): Promise<ShardSources> => {
    const found: Archive[] = [];
    for (const path of locations) {
      const target = (await isFile(path)) ? null : await openTarget(path);
      if (target !== null) targets.push(target);
      if (target !== null && !(await target.list('')).includes(SHARDS_FILE)) {
        found.push(...(await Archive.allIn(target)));
        continue;
      }
      if (locations.length > 1) throw notCombinable(path);
      rejectUntil(path, until);
      if (target !== null) return { shards: await filesIn(target), until, skipped: [] };
      // A pipe can be read only once.
      const loaded = await load(path, until);
      return { shards: [{ path, load: () => Promise.resolve(loaded) }], until, skipped: [] };
    }
    const copies = await newestCopies(found, until);
    const archives = new Map(copies.map(({ clusterId, archive }) => [clusterId, archive]));
    const first = await firstShardAmong(copies, until);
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

/** Returns the archive of the first shard, whose state lists the others. */
async function firstShardAmong(copies: readonly ListedArchive[], until: number | null): Promise<Archive> {
  const firsts = copies.filter(isFirstShard);
  const chosen = clusterAt(firsts, until);
  if (chosen !== null) return chosen.archive;
  const problem =
    firsts.length === 0
      ? 'there is no backup of the first shard among these folders; specify its --backup-to location, too:'
      : `these folders hold backups of ${firsts.length} clusters; specify the folder of each shard of one cluster:`;
  throw new BackupError(
    [problem, ...(await describeArchives(copies.map(({ archive }) => archive)))].join('\n'),
  );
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
