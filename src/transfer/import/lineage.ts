/**
 * Decides whether a Redis still holds the data set that an import has copied, from its replication history.
 * Otherwise the cluster may have the only copy, and must keep it.
 */
import { positionOf, type TransferStatus } from '../cluster/copier.ts';
import { callsIn, sectionsOf } from '../redis/counters.ts';
import type { Redis } from '../redis/redis.ts';
import { parsePosition } from './position.ts';

/** The name of the position that holds the {@link Source}s as JSON. */
export const SOURCES = 'sources';
const BY_SCAN = 'scan';
const NO_ID = /^0*$/;

/** A primary, as of the data that the cluster has from it. A text is empty if it is not known. */
export interface Source {
  /** Its slots. */
  readonly name: string;
  readonly runId: string;
  readonly replicationId: string;
  readonly offset: number;
  /** Calls of FLUSHALL and FLUSHDB since its start. */
  readonly flushes?: number;
  /** Calls of REPLICAOF and SLAVEOF since its start. */
  readonly roleChanges?: number;
}

export interface ObservedSource extends Source {
  readonly address: string;
  readonly isPrimary: boolean;
  /** The history that it has continued at a failover or restart, and the last offset that it has of that. */
  readonly formerId: string;
  readonly formerOffset: number;
}

/** An import can continue without a full copy only while this stays the same. */
export async function identityOfImport(redis: Redis, byScan: boolean): Promise<string> {
  return byScan ? `${BY_SCAN} ${await redis.incarnation()}` : `replication ${redis.layout}`;
}

export function isByScan({ direction, identity }: TransferStatus): boolean {
  return direction === 'import' && identity.startsWith(BY_SCAN);
}

export function observe(redis: Redis): Promise<ObservedSource[]> {
  return Promise.all(
    redis.primaries.map(async ({ name, node }) => {
      const info = await sectionsOf(node, 'server', 'replication', 'commandstats');
      const { flushall = 0, flushdb = 0, replicaof = 0, slaveof = 0 } = callsIn([info]);
      return {
        name,
        address: node.name,
        isPrimary: info.get('role') === 'master',
        runId: info.get('run_id') ?? '',
        replicationId: info.get('master_replid') ?? '',
        offset: Number(info.get('master_repl_offset') ?? 0),
        formerId: info.get('master_replid2') ?? '',
        formerOffset: Number(info.get('second_repl_offset') ?? 0) - 1,
        flushes: flushall + flushdb,
        roleChanges: replicaof + slaveof,
      };
    }),
  );
}

export function textOfSources(sources: readonly Source[]): string {
  return JSON.stringify(sources, ['name', 'runId', 'replicationId', 'offset', 'flushes', 'roleChanges']);
}

/** A position in a stream is committed with the data, and so takes precedence. */
export function sourcesOf(status: TransferStatus): Source[] {
  const text = positionOf(status, SOURCES);
  return (text === undefined ? sourcesWithoutRecord(status) : (JSON.parse(text) as Source[])).map(
    (source) => {
      const position = parsePosition(positionOf(status, source.name));
      return position === null
        ? source
        : { ...source, replicationId: position.id, offset: position.lastWrite };
    },
  );
}

/** For an import that release 0.6.0 has begun. */
function sourcesWithoutRecord(status: TransferStatus): Source[] {
  const unknown = { name: '', runId: '', replicationId: '', offset: 0 };
  if (isByScan(status))
    return (status.identity.split(' ').at(-1) ?? '').split(',').map((runId) => ({ ...unknown, runId }));
  return status.positions.flatMap(([name, text]) =>
    parsePosition(text) === null ? [] : { ...unknown, name },
  );
}

/** Returns why the primaries may lack writes that the sources had; null if each source has a successor. */
export function whyUnrelated(
  sources: readonly Source[],
  primaries: readonly ObservedSource[],
): string | null {
  for (const source of sources) {
    const lacking = Math.min(...primaries.map((primary) => bytesLacking(primary, source)));
    if (lacking <= 0) continue;
    const primary =
      primaries.length === 1 ? primaries[0] : primaries.find(({ name }) => name === source.name);
    if (primary === undefined) return `no primary of Redis continues the data of the slots ${source.name}`;
    return lacking === Infinity
      ? `${primary.address} is not the one of the import, or it has restarted without its replication history`
      : `${primary.address} is older than the copy: after a failover or restart, it lacks the last ${lacking} bytes of writes`;
  }
  return null;
}

/** Returns how much of the source's replication stream the primary has not got. */
function bytesLacking(
  primary: ObservedSource,
  { runId, replicationId, offset, roleChanges = Infinity }: Source,
): number {
  if (replicationId === '') return primary.runId === runId ? 0 : Infinity;
  if (primary.replicationId === replicationId) return offset - primary.offset;
  if (primary.formerId === replicationId) return offset - primary.formerOffset;
  // As a replica, it may have loaded another data set.
  if ((primary.roleChanges ?? 0) > roleChanges) return Infinity;
  // A primary takes a new id, without a former one, when it creates or frees its backlog.
  return primary.runId === runId && NO_ID.test(primary.formerId) ? 0 : Infinity;
}

export function whyFlushed(sources: readonly Source[], primaries: readonly ObservedSource[]): string | null {
  const flushed = primaries.find((primary) =>
    sources.some(
      ({ runId, flushes = Infinity }) => primary.runId === runId && (primary.flushes ?? 0) > flushes,
    ),
  );
  return flushed === undefined
    ? null
    : `${flushed.address} was flushed while the import was not following it`;
}
