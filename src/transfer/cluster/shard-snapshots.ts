/**
 * Exports several shards, with one snapshot of each. All snapshots start at about the same time, and each
 * lists its slots. They are accepted only if they cover every slot exactly once, so a slot migration neither
 * loses nor duplicates keys.
 */
import { coverOf } from '../../backup/shard-part.ts';
import type { Entry } from '../../formats/format.ts';
import { CorruptFile, Input } from '../../formats/input.ts';
import { readParts, readVersion } from '../../formats/rdb/parts.ts';
import { flatMapRuns } from '../../formats/runs.ts';
import { type Address, ConnectionLost, nameOf } from '../../resp-client/address.ts';
import { CliError } from '../../common/cli-error.ts';
import type { ClusterLink } from '../../resp-client/cluster-link.ts';
import { isPassing, TryAgain } from '../../resp-client/passing-errors.ts';
import { ReplyError, IDLE_TIMEOUT_MS, pipeline, plainOf } from '../../resp-client/replies.ts';
import type { Connection } from '../../resp-client/connection.ts';

/** Bytes to read from one shard before switching to the next. A node disconnects a reader that stalls. */
const TURN_BYTES = 256 * 1024;

export const NEEDS_PERMISSIONS =
  'an export of several shards needs a user with +sync +replconf +cluster|slots %R~*';

/** An RDB stream whose header has been read, up to and including the version. */
export interface Snapshot {
  readonly input: Input;
  readonly version: number;
  /** The slots whose keys it holds, such as `0-99,200`. */
  readonly slots: string;
}

/**
 * Requests an RDB snapshot from a kvorum node. Returns the stream, or the error reply. Afterwards the
 * connection can only be closed.
 */
export async function requestSnapshot(node: Connection): Promise<Snapshot | ReplyError> {
  const [agreed, namesSlots] = await pipeline(node, [
    ['REPLCONF', 'capa', 'eof', 'rdb-only', '1'],
    ['REPLCONF', 'kvorum-slots', '1'],
  ]);
  if (agreed instanceof ReplyError) return agreed;
  if (namesSlots instanceof ReplyError) return namesSlots;
  const [reply, bytes] = await node.download(['SYNC'], IDLE_TIMEOUT_MS);
  const start = plainOf(reply);
  if (start instanceof ReplyError) return start;
  const slots = (start as string).split(' ')[1] ?? '';
  const input = new Input(node.name, bytes);
  return { input, version: await readVersion(input), slots };
}

export async function snapshotsOfShards(link: ClusterLink): Promise<Snapshot[]> {
  return link.retry(async (attempt) => {
    const ranges = await link.slots();
    if (ranges instanceof ReplyError) throw new CliError(`${ranges.text}; ${NEEDS_PERMISSIONS}`);
    const shards = new Map(ranges.map(({ nodes }) => [nodes.map(nameOf).join(), nodes]));
    // Each attempt uses the next node of each shard.
    const asked = [...shards.values()].flatMap((nodes) => nodes[attempt % nodes.length] ?? []);
    const results = await Promise.all(asked.map((address) => snapshotAt(link, address)));
    const snapshots = results.filter((result) => typeof result !== 'string');
    const { missing, overlaps } = coverOf(snapshots.map(({ slots }) => slots));
    if (missing === '' && !overlaps) return snapshots;
    link.closeDirect();
    const what = overlaps ? 'two shards sent the same slots' : `no shard sent the slots ${missing}`;
    const problems = results.filter((result) => typeof result === 'string');
    throw new TryAgain([what, ...problems, 'see kvorum shard status; nothing was exported'].join('; '));
  }, 'the snapshots of the shards have not fit together');
}

/** Resolves to an error message if another attempt may succeed. */
async function snapshotAt(link: ClusterLink, address: Address): Promise<Snapshot | string> {
  try {
    const snapshot = await requestSnapshot(await link.direct(address));
    if (!(snapshot instanceof ReplyError)) return snapshot;
    const message = `${nameOf(address)} replied: ${snapshot.text}`;
    if (isPassing(snapshot)) return message;
    throw new CliError(`${message}; ${NEEDS_PERMISSIONS}`);
  } catch (error) {
    if (error instanceof ConnectionLost || error instanceof CorruptFile) return error.message;
    throw error;
  }
}

/**
 * Yields the function libraries, which are the same in all shards, and the keys. `sizes`: receives the number
 * of keys per database.
 */
export async function* entriesOfShards(
  snapshots: readonly Snapshot[],
  only: number | null,
  sizes: Map<number, number>,
): AsyncGenerator<Iterable<Entry>> {
  const turns = snapshots.map(({ input, version }) => ({
    input,
    entries: flatMapRuns(entriesIn(input, version, null), (entry): Entry[] => {
      if (entry.kind === 'library') return input === snapshots[0]?.input ? [entry] : [];
      const database = entry.database ?? 0;
      sizes.set(database, (sizes.get(database) ?? 0) + 1);
      return database === (only ?? database) ? [entry] : [];
    }),
  }));
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    const { input, entries } = turn;
    const end = input.offset + TURN_BYTES;
    for (let next = await entries.next(); next.done !== true; next = await entries.next()) {
      yield next.value;
      if (input.offset < end) continue;
      turns.push(turn);
      break;
    }
  }
}

export async function* entriesIn(
  snapshot: Input,
  version: number,
  only: number | null,
): AsyncGenerator<Iterable<Entry>> {
  try {
    yield* flatMapRuns(readParts(snapshot, version, Infinity), (part): Entry[] => {
      if (part.kind === 'library') return [part];
      if (!('database' in part) || part.database !== (only ?? part.database)) return [];
      if (part.kind !== 'value') return [part];
      const { database, key, expiresAt, dump } = part;
      return [{ kind: 'dump', database, key, expiresAt, dump: dump.toString('latin1') }];
    });
  } catch (error) {
    if (!(error instanceof CorruptFile) || error.wholeTo === null) throw error;
    throw new CliError(
      `${snapshot.file} sent an incomplete snapshot; see the log of that node, and export again`,
      { cause: error },
    );
  }
}
