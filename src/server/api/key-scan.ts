/** Runs the queries of the console's key browser on this shard's keys: see `../key-tree.ts`. */
import { matchesGlob } from '../../store/base/glob.ts';
import type { Entry } from '../../store/keyspace/entry.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { callOf } from '../../store/table.ts';
import type { Lock } from '../../store/types/lock.ts';
import type { User } from '../access/users.ts';
import { HttpError } from '../http/errors.ts';
import type { Slice } from '../http/turns.ts';
import {
  FirstRows,
  type KeyPart,
  type KeyVersion,
  type MemoryPart,
  type MemoryQuery,
  type NamesPart,
  type NamesQuery,
  RANGE_MS,
  ROW_NAME_BYTES_MAX,
  type ScanPart,
  type ScanQuery,
  subfolderOf,
  type TreePart,
  type TreeQuery,
} from '../reports/key-tree.ts';
import { Ranking } from '../reports/ranking.ts';
import type { KeyRpcRequest, ShardResult } from '../shards/key-rpc.ts';
import type { ShardNode } from '../shards/node.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** The size of the names that gives a range a load of 1. */
const RANGE_BYTES = 2 ** 19;
/** Names above this size are rejected. The page then splits the range, down to a single bucket. */
const RANGE_BYTES_MAX = 4 * RANGE_BYTES;
const BUCKET_BYTES_MAX = 16 * 2 ** 20;
/** What a name takes in a response, besides its text. */
const NAME_OVERHEAD_BYTES = 16;

const SCAN = callOf(['scan']).command;
const [GET, DEL] = [callOf(['get']).command, callOf(['del']).command];

interface ScanContext {
  readonly store: StateMachine;
  readonly database: number;
  /** Undefined if this shard does not know the user, who then may read nothing. */
  readonly user: User | undefined;
  /** Returns the time in ms since 1970. */
  readonly now: () => number;
  readonly inTurn: (slice: Slice) => Promise<void>;
}

/** `inTurn` runs one time slice if the store may be read, and adds the slots that the shard owned then. */
export async function scanKeys(
  { store, engine, users }: ShardNode,
  { database, user, query }: KeyRpcRequest<'scan'>,
  inTurn: (slice: Slice) => Promise<ShardResult<void>>,
): Promise<ShardResult<KeyPart>> {
  const { slots } = store.shard;
  const context: ScanContext = {
    store,
    database,
    user: users.get(user),
    now: () => engine.now(),
    async inTurn(slice) {
      const owned = (await inTurn(slice)).slots;
      if (owned !== slots && String(owned) !== String(slots))
        throw new HttpError(503, 'TRYAGAIN', 'slots were migrated during the scan; retry');
    },
  };
  if ('folders' in query) return { slots, found: await scanTree(context, query) };
  return {
    slots,
    found: await ('purpose' in query ? scanNames(context, query) : scanMemory(context, query)),
  };
}

async function scanMemory(context: ScanContext, query: MemoryQuery): Promise<MemoryPart> {
  const [prefixes, types] = [new Ranking<null>('bytes'), new Ranking<null>('bytes')];
  const part = await scan(context, query, (entry) => {
    const bytes = context.store.databases.at(context.database).bytesOf(entry);
    const folder =
      subfolderOf(entry.key, query.prefix, query.separators) ?? wordPrefixOf(entry.key, query.prefix);
    if (folder !== null) prefixes.add(folder, null, 1, bytes);
    types.add(entry.type, null, 1, bytes);
  });
  const otherDatabases = context.store.databases.all
    .filter(({ visible }) => visible > 0)
    .map(({ database }) => database)
    .filter((database) => database !== context.database && permits({ ...context, database }, SCAN, '0'));
  return { ...part, prefixes: prefixes.top(), types: types.top(), otherDatabases };
}

/** Returns the prefix of a name such as `celery-task-meta-<id>`. Ids would crowd out the real prefixes. */
function wordPrefixOf(key: string, parent: string): string | null {
  const prefix = subfolderOf(key, parent, '-_');
  return prefix === null || /\d/.test(prefix.slice(parent.length)) ? null : prefix;
}

async function scanTree(context: ScanContext, query: TreeQuery): Promise<TreePart> {
  const { store, database, now } = context;
  const { separators, folders } = query;
  const open = new Map(folders.map(({ name, after }) => [name, new FirstRows(after)]));
  const root = folders[0]?.name ?? '';
  const part = await scan(context, query, (entry, bucket) => {
    const { key } = entry;
    for (let parent = root, rows = open.get(root); rows !== undefined; rows = open.get(parent)) {
      const folder = subfolderOf(key, parent, separators);
      if (folder !== null) {
        rows.add({ id: `d${folder}`, name: folder, count: 1 });
        parent = folder;
        continue;
      }
      const keyspace = store.databases.at(database);
      const isCut = key.length > ROW_NAME_BYTES_MAX;
      const name = isCut ? key.slice(0, ROW_NAME_BYTES_MAX) : key;
      const id = isCut ? `k${name} ${bucket} ${key.length} ${entry.version}` : `k${name}`;
      if (!rows.accepts(id)) return;
      rows.add({
        id,
        name,
        bucket: isCut ? bucket : null,
        version: keyspace.versionOf(entry),
        type: entry.type,
        size: keyspace.bytesOf(entry),
        ttlMs: entry.expiresAt === 0 ? null : Math.max(0, entry.expiresAt - now()),
        isLeased: entry.lease !== 0,
      });
      return;
    }
  });
  return { ...part, rows: folders.map(({ name }) => open.get(name)?.sorted() ?? []) };
}

async function scanNames(context: ScanContext, query: NamesQuery): Promise<NamesPart> {
  const { store, database } = context;
  const bytesMax = query.to - query.from > 1 ? RANGE_BYTES_MAX : BUCKET_BYTES_MAX;
  const keys: KeyVersion[] = [];
  let bytes = 0;
  const { matched, load } = await scan(context, query, (entry) => {
    const { key } = entry;
    const isSpared = query.type === '' && entry.type === 'lock';
    if (query.purpose === 'delete' && (isSpared || !permits(context, DEL, key))) return;
    bytes += key.length + NAME_OVERHEAD_BYTES;
    if (bytes > bytesMax) throw new HttpError(502, ...limitParts(NODE_LIMIT_ERRORS.listedNames));
    keys.push([key, store.databases.at(database).versionOf(entry)]);
  });
  return { matched, load: Math.max(load, bytes / RANGE_BYTES), keys };
}

/** Visits the keys of the range that pass the filter and that the user may read. */
async function scan(
  context: ScanContext,
  { prefix, pattern, type, lease, from, to }: ScanQuery,
  visit: (entry: Readonly<Entry>, bucket: number) => void,
): Promise<ScanPart> {
  const { store, database, now } = context;
  const hasPattern = pattern !== '' && pattern !== '*';
  let [bucket, matched, workMs] = [from, 0, 0];
  const slice: Slice = (hasTime) => {
    const start = performance.now();
    do {
      for (const entry of store.entriesOf(bucket, database)) {
        const { key } = entry;
        if (!key.startsWith(prefix) || (hasPattern && !matchesGlob(pattern, key))) continue;
        if ((type !== '' && entry.type !== type) || store.isExpired(entry, now)) continue;
        if (lease !== 0 && !belongsTo(lease, entry)) continue;
        if (store.shard.hides(key) || !permits(context, GET, key)) continue;
        matched++;
        visit(entry, bucket);
      }
    } while (++bucket < to && hasTime());
    workMs += performance.now() - start;
  };
  // oxlint-disable-next-line no-unmodified-loop-condition -- `slice` advances it
  while (bucket < to) await context.inTurn(slice);
  return { matched, load: workMs / RANGE_MS };
}

function belongsTo(lease: number, entry: Readonly<Entry>): boolean {
  return entry.type === 'lock' ? (entry.value as Lock).claimOf(lease) !== undefined : entry.lease === lease;
}

function permits({ user, database }: ScanContext, command: typeof GET, key: string): boolean {
  if (user === undefined) return false;
  return !user.restricted || user.permissions.check(command, [command.name, key], database) === null;
}
