/** `kvorum restore`, `kvorum backup verify` and `kvorum backup list`. None of them needs a cluster. */
import { stat } from 'node:fs/promises';
import { Archive } from '../../backup/archive.ts';
import { type Catalogue, nameOf, timeText } from '../../backup/catalogue.ts';
import { isAhead } from '../../backup/clock-readings.ts';
import { completeTimeOf } from '../../backup/complete-time.ts';
import { Cut } from '../../backup/cut.ts';
import { load, type Loaded, loadNewest, withTarget } from '../../backup/load.ts';
import { merge } from '../../backup/merge.ts';
import { assertEmpty, restoreInto } from '../../backup/restore.ts';
import { rowCountOf } from '../../backup/restore-point.ts';
import { abortPreparesWithoutWrites } from '../../backup/settle.ts';
import { partOf } from '../../backup/shard-part.ts';
import { holdsShards, sourcesByCluster, withShardSources } from '../../backup/shard-sources.ts';
import { columns } from '../columns.ts';
import { CliError } from '../../common/cli-error.ts';
import { counted } from '../../files/plurals.ts';
import { type JsonFlag, print } from '../visible.ts';
import { hostOf } from '../../server/addresses.ts';
import { shellWord } from '../shell-word.ts';
import { APPLY_NEXT } from '../target/installed-node.ts';
import type { Destination } from './destination.ts';
import type { Source } from './source.ts';

const TABLES = ['users', 'settings', 'libraries'] as const;

export interface RestoreOptions extends Destination, JsonFlag {
  /** The shard to restore as a part of the whole cluster, and the address of the restored first shard. */
  readonly shard: string | null;
  readonly mainUrl: string | null;
  /** Whether to restore all shards into one. */
  readonly merges: boolean;
}

/** What a restore has loaded, and the steps that follow the start of its nodes. */
interface Restored {
  readonly loaded: Loaded;
  readonly next: readonly string[];
}

/** With several clusters, the JSON describes the newest, and lists all of them in `clusters`. */
export async function verify({ locations, until }: Source, flags: JsonFlag): Promise<void> {
  const results: Description[] = [];
  for (const sources of await sourcesByCluster(locations, until))
    results.push(await verifyCluster({ locations: sources, until }));
  results.sort((one, other) => one.completeUntil - other.completeUntil);
  const clusters = results.map(({ lines: _lines, ...contents }) => contents);
  print(
    flags,
    { valid: true, ...clusters.at(-1), ...(clusters.length > 1 && { clusters }) },
    results.flatMap(({ lines }) => lines),
  );
}

function loadAlone({ locations, until }: Source): Promise<Loaded> {
  return locations.length > 1 ? loadNewest(locations, until) : load(locations[0], until);
}

async function verifyCluster(source: Source): Promise<Description> {
  const { locations } = source;
  const { lines, ...contents } = (await holdsShards(locations))
    ? await withCut(source, describedCut)
    : describedAlone(await loadAlone(source));
  const { missingShards } = contents;
  const verdict =
    missingShards.length === 0
      ? 'is valid'
      : `is valid for one shard only, and has no backup of ${missingShards.join(', ')}; to verify the whole cluster, pass the backups of all shards`;
  return { ...contents, lines: [`${locations.join(' ')} ${verdict}`, ...lines] };
}

export async function restore(source: Source, options: RestoreOptions): Promise<void> {
  const { directory, node } = options;
  // Check before loading the backup, which may take a long time.
  await assertEmpty(directory);
  const { loaded, next } = await loadForRestore(source, options);
  const [content, backup] = [described(loaded), contentsOf(loaded)];
  // Later writes are omitted on purpose with --until, and in a cut across shards.
  const isLatest = source.until === null && !options.merges && partOf(loaded.store) === undefined;
  const clusterId = await restoreInto(
    directory,
    loaded.store,
    node,
    loaded.clusterId,
    isLatest ? loaded.time : null,
  );
  const { id, url } = node;
  const manualSteps = [
    'Start it with your usual secrets and settings, including those for backups, but without --peers and --join:',
    `  kvorum serve --id ${id} --data-dir ${shellWord(directory)} --host ${hostOf(url)} --http-url ${url}`,
    'Then add nodes, each with an empty directory:',
    `  kvorum serve --id <name> --data-dir <new> --host <address> --join ${url}`,
  ];
  const lines = [
    `${directory} is node ${id} of the new cluster ${clusterId}`,
    ...content,
    ...(options.isFromInit ? [APPLY_NEXT] : manualSteps),
    ...next,
  ];
  print(options, { directory, id, url, clusterId, backup }, lines);
}

async function loadForRestore(source: Source, options: RestoreOptions): Promise<Restored> {
  const { shard, merges, node } = options;
  if (merges) return { loaded: await withCut(source, merge), next: [] };
  if (shard !== null) return withCut(source, (cut) => loadShard(cut, shard, source, options));
  const loaded = await loadAlone(source);
  abortPreparesWithoutWrites(loaded.store);
  const next = [
    'The shard serves no keys yet. When the other shards are running, pass one node of each:',
    `  kvorum shard recover ${node.url} <url>…`,
  ];
  return { loaded, next: partOf(loaded.store) === undefined ? [] : next };
}

async function loadShard(
  cut: Cut,
  name: string,
  { locations, keyFiles = [] }: Source,
  { mainUrl, node }: RestoreOptions,
): Promise<Restored> {
  const [first, ...others] = cut.names;
  if (mainUrl === null && others.includes(name))
    throw new CliError(`--shard ${name} needs --main-url: the --http-url of the restored shard ${first}`);
  const firstUrl = name === first ? node.url : (mainUrl ?? '');
  const loaded = await cut.loadAsShard(name, firstUrl);
  const until = cut.until === null ? '' : ` --until ${timeText(cut.until)}`;
  const keys = keyFiles.map((file) => ` --backup-key ${shellWord(file)}`).join('');
  const commandFor = (other: string): string =>
    `  kvorum restore ${locations.map(shellWord).join(' ')}${until}${keys} --shard ${shellWord(other)} --data-dir <new> ` +
    `--http-url <url> --main-url ${firstUrl}`;
  // The first shard is restored already, because --main-url names it.
  const commands = others.filter((other) => other !== name).map(commandFor);
  const rest = commands.length === 0 ? '' : ' Restore each of the others once:';
  return {
    loaded,
    next:
      others.length === 0
        ? []
        : [`The cluster serves keys as soon as all shards are running.${rest}`, ...commands],
  };
}

function withCut<T>({ locations, until }: Source, use: (cut: Cut) => Promise<T>): Promise<T> {
  return withShardSources(locations, until, async (sources) => use(await Cut.read(sources)));
}

export async function list(location: string, flags: JsonFlag): Promise<void> {
  if ((await stat(location).catch(() => null))?.isFile() === true)
    throw new CliError(
      `${location}: is a file, not the --backup-to location of a node; to see what a backup holds, run kvorum backup verify ${shellWord(location)}`,
    );
  return withTarget(location, async (target) => {
    const [wanted, found] = [new Set<string>(), new Set<string>()];
    const owners: { name: string; catalogue: Catalogue }[] = [];
    const archives: object[] = [];
    const lines: string[] = [];
    for (const archive of await Archive.allIn(target)) {
      const catalogue = await archive.catalogue();
      const shard = (await archive.readWriterStatus())?.shard;
      for (const name of shard?.all ?? []) wanted.add(name);
      if (shard !== undefined && catalogue.backups.length > 0) found.add(shard.name);
      if (shard !== undefined && (shard.slots !== '' || shard.name === shard.all[0]))
        owners.push({ name: shard.name, catalogue });
      const rows = [
        ...(shard === undefined ? [] : [['  shard', `${shard.name} of ${shard.all.join(', ')}`]]),
        ...catalogue.backups.map((backup) => ['  backup', nameOf(backup)]),
        ['  log files', `${catalogue.logs.length}`],
        ['  moments', catalogue.restorableRanges()],
        ['  complete', completeText([catalogue])],
      ];
      lines.push(archive.path, ...columns(rows));
      archives.push({
        path: archive.path,
        shard: shard?.name ?? null,
        backups: catalogue.backups.map((backup) => ({
          file: nameOf(backup),
          time: backup.time,
          entry: backup.last,
        })),
        logFiles: catalogue.logs.length,
        isEncrypted: [...catalogue.backups, ...catalogue.logs].some(
          (file) => file.encryptionTag !== undefined,
        ),
        ranges: catalogue.chains().map(({ backup, time }) => ({ from: backup.time, to: time })),
        completeUntil: completeTimeOf([catalogue]),
      });
    }
    const missing = [...wanted].filter((name) => !found.has(name));
    if (missing.length > 0)
      lines.push(
        `this location has no backup of these shards: ${missing.join(', ')}; start their nodes with --backup-to, too`,
      );
    else if (new Set(owners.map(({ name }) => name)).size < owners.length)
      lines.push(
        'to see how far all shards of one cluster are complete, pass their folders to kvorum backup verify',
      );
    else if (owners.length > 0)
      lines.push(
        `all shards together are complete ${completeText(owners.map(({ catalogue }) => catalogue))}`,
      );
    print(flags, { archives, missingShards: missing }, lines);
  });
}

function completeText(catalogues: readonly Catalogue[]): string {
  const time = completeTimeOf(catalogues);
  return time === null ? 'until an unknown time; run kvorum backup verify' : `until ${timeText(time)}`;
}

/** What `verify` reports. */
interface Description {
  readonly keys: number;
  readonly completeUntil: number;
  readonly shards: readonly object[];
  readonly missingShards: readonly string[];
  readonly lines: readonly string[];
}

function describedAlone(loaded: Loaded): Description {
  const { store, completeUntil } = loaded;
  const part = partOf(store);
  const missingShards = part?.all.filter((name) => name !== part.name) ?? [];
  const shards = [contentsOf(loaded)];
  return { keys: store.size, completeUntil, shards, missingShards, lines: described(loaded) };
}

async function describedCut(cut: Cut): Promise<Description> {
  // Only descriptions are kept, so that one shard at a time is in memory.
  const parts: Description[] = [];
  for (const name of cut.names) parts.push(await cut.load(name).then(describedAlone));
  const keys = parts.reduce((sum, part) => sum + part.keys, 0);
  const { completeUntil } = cut;
  const total = `  ${counted(keys, 'key')} in the shards ${cut.names.join(', ')}, as of ${timeText(completeUntil)}`;
  const lines = [total, ...parts.flatMap((part) => ['', ...part.lines])];
  return { keys, completeUntil, shards: parts.flatMap(({ shards }) => shards), missingShards: [], lines };
}

/** The facts of {@link described}, for `--json`. */
function contentsOf({ store, clusterId, time, completeUntil }: Loaded): object {
  const { visible } = store.databases;
  return {
    clusterId,
    shard: partOf(store) ?? null,
    time,
    completeUntil,
    entry: store.appliedIndex,
    keys: visible,
    hiddenKeys: store.size - visible,
    keysWithExpiry: store.expiring,
    leases: store.leases.size,
    ...Object.fromEntries(TABLES.map((table) => [table, rowCountOf(store, table)])),
    scripts: store.scriptCount,
  };
}

function described({ store, clusterId, time, completeUntil, hint = '', path }: Loaded): string[] {
  const shard = partOf(store);
  const { leases } = store;
  const { visible } = store.databases;
  return columns([
    ['  complete', `until ${timeText(completeUntil)}`],
    [
      '  moment',
      `${timeText(time)}, entry ${store.appliedIndex}${clusterId === null ? '' : ` of the cluster ${clusterId}`}`,
    ],
    ...(isAhead({ time, clock: completeUntil })
      ? [
          [
            '  warning',
            `timestamps were ahead of the clocks, so writes after ${timeText(completeUntil)} may be missing${hint}`,
          ],
        ]
      : []),
    ...(shard === undefined
      ? []
      : [
          [
            '  shard',
            `only ${shard.name} of ${shard.all.join(', ')}, with the slots ${shard.slots || 'none'}`,
          ],
        ]),
    [
      '  keys',
      visible === store.size
        ? `${visible}, of which ${store.expiring} have a TTL`
        : `${visible}, and ${store.size - visible} hidden keys of a slot migration`,
    ],
    ...(leases.size === 0 ? [] : [['  leases', `${leases.size}`]]),
    ...TABLES.map((table) => [`  ${table}`, `${rowCountOf(store, table)}`]),
    ['  scripts', `${store.scriptCount}`],
    ...(path === undefined ? [] : [['  read from', path]]),
  ]);
}
