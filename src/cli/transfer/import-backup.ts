/** `kvorum import` of a backup: loads it as a restore does, and writes the chosen keys to the target. */
import { Archive } from '../../backup/archive.ts';
import { timeText } from '../../backup/catalogue.ts';
import { Cut } from '../../backup/cut.ts';
import { isFile, load, type Loaded, withTarget } from '../../backup/load.ts';
import { EVERY_SLOT, partOf } from '../../backup/shard-part.ts';
import { holdsShards, withShardSources } from '../../backup/shard-sources.ts';
import { CliError } from '../../common/cli-error.ts';
import { STORE_CAPABILITIES, type TargetCapabilities } from '../../files/load.ts';
import { OverwriteCheck } from '../../files/overwrites.ts';
import { counted } from '../../files/plurals.ts';
import { describeLeased } from '../../formats/format.ts';
import {
  isLock,
  type KeyCounts,
  KeyImporter,
  overwritingCommands,
  selectedKeys,
  type Selection,
} from '../../transfer/backup/key-importer.ts';
import { Steps } from '../../transfer/cluster/steps.ts';
import type { ImportTarget } from '../../transfer/cluster/target.ts';
import type { Source } from '../backup/source.ts';
import { toCliError } from '../system-error.ts';
import { type JsonFlag, note, print } from '../visible.ts';

export interface BackupImportOptions extends Selection, JsonFlag {
  readonly keepExisting: boolean;
  /** Whether to leave out leased keys. */
  readonly lossy: boolean;
  /** The only shard to import; `null` for the whole cluster. */
  readonly shard: string | null;
}

export async function importBackup(
  source: Source,
  options: BackupImportOptions,
  connect: (abilities: TargetCapabilities) => Promise<ImportTarget>,
  inspect: () => Promise<TargetCapabilities> = async () => STORE_CAPABILITIES,
): Promise<void> {
  const [file] = source.locations;
  const counts: KeyCounts = { imported: 0, kept: 0, unknown: 0, expired: 0, leased: 0 };
  const databases = new Set<number>();
  let completeUntil = 0;
  try {
    const abilities = await inspect();
    await awaitArchive(source);
    const check = async ({ store }: Loaded): Promise<void> => {
      for (const each of selectedKeys(store, options)) {
        databases.add(each.database);
        if (each.image.lease !== 0 && !isLock(each) && !options.lossy)
          throw new CliError(
            `${describeLeased(each.key)}, can't be imported; pass --lossy to leave such keys out; nothing was imported`,
          );
      }
      await checkDatabases([...databases], options, abilities);
      if (!options.keepExisting) await checkExisting(store, options, abilities, await connect(abilities));
    };
    await forEachShard(source, options.shard, check, async (loaded) => {
      completeUntil = loaded.completeUntil;
      if (loaded.hint) note(`warning: timestamps were ahead of the clocks${loaded.hint}`);
      const isSelective = options.prefix !== '' || options.database !== null || source.until !== null;
      if (databases.size === 0 && isSelective)
        throw new CliError(
          'the backup has no such keys at that time; check --until, --db and --prefix, which has no wildcards',
        );
      const target = await connect(abilities);
      const importer = new KeyImporter(
        new Steps(target, abilities.bySlot === true),
        options,
        counts,
        abilities.clockOffsetMs,
      );
      try {
        await importer.import(loaded.store);
      } finally {
        await target.close();
      }
      await target.verify?.(true);
    });
  } catch (thrown) {
    const error = toCliError(thrown);
    if (!(error instanceof CliError) || counts.imported === 0) throw error;
    throw new CliError(
      `${error.message}; ${counted(counts.imported, 'key was', 'keys were')} imported before that, and you can repeat the command`,
      { cause: error },
    );
  }
  const { shard } = options;
  const what = shard === null ? 'backup' : `backup of the shard ${shard}`;
  print(options, { file, format: 'backup', ...(shard !== null && { shard }), completeUntil, ...counts }, [
    `${file} (${what}, complete until ${timeText(completeUntil)}): ${counted(counts.imported, 'key')} imported`,
    ...remarksOn(counts),
  ]);
}

function* remarksOn({ kept, unknown, expired, leased }: KeyCounts): Generator<string> {
  if (kept > 0) yield `${counted(kept, 'existing key')} kept; --replace overwrites existing keys`;
  if (unknown > 0) yield `${counted(unknown, 'key')} either imported or kept; the replies were lost`;
  if (expired > 0) yield `${counted(expired, 'expired key')} left out`;
  if (leased > 0) yield `${counted(leased, 'lock or leased key', 'locks or leased keys')} left out`;
}

/** Right after a mistake, the nodes have not archived its time yet. */
async function awaitArchive({ locations: [location], until }: Source): Promise<void> {
  if (until === null || until > Date.now() || (await isFile(location))) return;
  await withTarget(location, async (target) => {
    for (const archive of await Archive.allIn(target))
      await archive.awaitTime(until, () => note(`waiting for ${archive.path} to reach ${timeText(until)}`));
  });
}

/** Rejects if the backup would overwrite what it may not. Closes the target. */
async function checkExisting(
  store: Loaded['store'],
  selection: Selection,
  abilities: TargetCapabilities,
  target: ImportTarget,
): Promise<void> {
  const steps = new Steps(target, abilities.bySlot === true);
  const remedy = selection.replaces
    ? null
    : 'pass --keep-existing to import only the missing keys, or --replace to overwrite';
  const objection = await new OverwriteCheck(
    { ...abilities, read: (requests) => steps.read(requests) },
    remedy,
  )
    .firstIn([overwritingCommands(store, selection, Date.now() + (abilities.clockOffsetMs ?? 0))])
    .finally(() => target.abort?.() ?? target.close());
  if (objection !== null) throw new CliError(`the backup ${objection}; nothing was imported`);
}

/** Checks all shards before it uses the first. Only one shard at a time is in memory. */
async function forEachShard(
  { locations, until }: Source,
  only: string | null,
  check: (loaded: Loaded) => Promise<void>,
  use: (loaded: Loaded) => Promise<void>,
): Promise<void> {
  if (await holdsShards(locations))
    return withShardSources(locations, until, async (sources) => {
      const cut = await Cut.read(sources);
      const names = chosenShards(cut.names, only);
      for (const name of names) await cut.load(name).then(check);
      for (const name of names) await cut.load(name).then(use);
    });
  const loaded = await load(locations[0], until);
  const part = partOf(loaded.store);
  if (only === null && part !== undefined && part.slots !== EVERY_SLOT)
    throw new CliError(
      `${locations[0]} has only the shard ${part.name} of ${part.all.join(', ')}; specify the directory with all shards, or pass --shard ${part.name} to import only its keys; nothing was imported`,
    );
  chosenShards([loaded.store.shard.name], only);
  await check(loaded);
  await use(loaded);
}

/** Throws if the chosen shard is not among those of the backup. */
function chosenShards(names: readonly string[], only: string | null): readonly string[] {
  if (only === null) return names;
  if (names.includes(only)) return [only];
  throw new CliError(`--shard: the backup has no shard ${only}, only ${names.join(', ')}`);
}

async function checkDatabases(
  databases: readonly number[],
  { toDatabase }: Selection,
  abilities: TargetCapabilities,
): Promise<void> {
  if (toDatabase !== null && databases.length > 1)
    throw new CliError(
      `the backup has keys in the databases ${databases.join(', ')}; choose the one for database ${toDatabase} with --db`,
    );
  for (const database of toDatabase === null ? databases : [toDatabase]) {
    const reason = await abilities.missingCapacity(database);
    if (reason !== null)
      throw new CliError(
        `keys would go into database ${database}, and ${reason}; choose databases with --db and --to-db`,
      );
  }
}
