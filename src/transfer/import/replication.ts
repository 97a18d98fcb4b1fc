/**
 * Imports by replication: follows each primary of Redis as a replica, and commits its offset with the data.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { FileError, Input } from '../../formats/input.ts';
import { readRdb } from '../../formats/rdb/reader.ts';
import { RequestParser } from '../../server/resp/parser.ts';
import { requestBytes } from '../../formats/commands.ts';
import { type Address, ConnectionLost, nameOf } from '../../resp-client/address.ts';
import { CommandError } from '../../common/command-error.ts';
import { BATCH_BYTES_MAX, Batches, type ImportSession, type Position } from './batches.ts';
import { CONFIRMED_CUTOVER } from '../cluster/copier.ts';
import { loginOf, type Primary, Redis } from '../redis/redis.ts';
import { Interrupted, Replica } from '../redis/replica.ts';
import type { Spool } from '../redis/spool.ts';

/** How often the primaries are looked up, because the link to a frozen one stays open after its failover. */
const LOOKUP_MS = 3000;
const IDLE_POLL_MS = 50;
const SENTINEL_CHANNEL = '__sentinel__:hello';
export const RESHARDED =
  'slots of the Redis Cluster are moving or have moved, and keys can be lost between two primaries; when the resharding has ended, run the import again, which copies everything';

/** A position in a full copy, from which an import can't resume. */
export const COPYING: Position = { textAfter: (done) => `copy:${done}` };

export interface StreamPosition {
  readonly id: string;
  readonly offset: number;
  /** The database that the stream has selected at the offset. */
  readonly database: number;
  /** The number of commands after the offset that have also been applied. */
  readonly done: number;
}

export function parsePosition(text: string | undefined): StreamPosition | null {
  const [, id, offset, database, done] = /^(\w+):(\d+):(\d+):(\d+)$/.exec(text ?? '') ?? [];
  return id === undefined
    ? null
    : { id, offset: Number(offset), database: Number(database), done: Number(done) };
}

class Offset implements Position {
  readonly #replica: Replica;
  readonly #offset: number;
  readonly #database: number;

  constructor(replica: Replica, offset: number, database: number) {
    this.#replica = replica;
    this.#offset = offset;
    this.#database = database;
  }

  /** After a partial resynchronization, the new id also stands for the earlier offsets. */
  textAfter(done: number): string {
    return `${this.#replica.id}:${this.#offset}:${this.#database}:${done}`;
  }

  committed(): void {
    this.#replica.committed = this.#offset;
  }
}

export interface FollowSession extends ImportSession {
  readonly redis: Redis;
  readonly spoolBytesMax: number;
  /** Deletes the data and positions of the cluster for a full copy, once that has begun to arrive. */
  startFullCopy(arrival?: Promise<unknown>): Promise<void>;
  /** Aborted when the session ends. */
  readonly signal: AbortSignal;
}

/** Runs until it fails, or the session ends. `positions`: those that the cluster has committed. */
export async function followReplication(
  session: FollowSession,
  positions: ReadonlyMap<string, string>,
): Promise<void> {
  const { redis, copier, reporter, signal, spoolBytesMax } = session;
  if (await redis.isResharding()) throw new CommandError(RESHARDED);
  const connect = async (at: number, from: StreamPosition | null): Promise<Link> => {
    signal.throwIfAborted();
    const locate = async (): Promise<Address> => (await primariesOf(redis))[at] as Address;
    const replica = new Replica({ login: loginOf(redis.target), locate, spoolBytesMax, reporter });
    signal.addEventListener('abort', () => replica.close());
    await replica.connect(from);
    const link: Link = { replica, from, applying: null, isDiscarded: false };
    void replica.receive().catch(async (error: unknown) => {
      // Redis may have restarted, so the spool may hold the only copy of some writes.
      if (replica.committed > 0) await (replica.stream.end(), link.applying?.catch(() => {}));
      if (!link.isDiscarded) copier.fail(error);
    });
    return link;
  };
  const stored = redis.primaries.map(({ name }) => parsePosition(positions.get(name)));
  const canResume = !stored.includes(null);
  let links = await Promise.all(stored.map((from, at) => connect(at, canResume ? from : null)));
  let copying = 0;
  if (links.some(({ replica }) => replica.snapshot !== null)) {
    if (canResume) reporter.note("Redis can't continue where the import stopped; copying everything again");
    links = await Promise.all(
      links.map(async (link, at) => {
        if (link.replica.snapshot !== null) return link;
        link.isDiscarded = true;
        link.replica.close();
        return connect(at, null);
      }),
    );
    // The old copy stays if Redis fails to write its snapshot.
    await session.startFullCopy(
      Promise.all(links.map(async ({ replica }) => replica.snapshot?.whenReadable())),
    );
    copying = links.length;
  } else reporter.note('resuming the import');
  const replicas = links.map(({ replica }) => replica);
  copier.behindMs = () => (copying > 0 ? null : Math.max(...replicas.map(({ behindMs }) => behindMs)));
  const apply = async ({ replica, from }: Link, at: number): Promise<void> => {
    const { snapshot, id, start: offset } = replica;
    const { name } = redis.primaries[at] as Primary;
    if (snapshot !== null) {
      await applySnapshot(session, name, snapshot, new Offset(replica, offset, 0), at === 0);
      copying--;
    }
    const start = snapshot === null && from !== null ? from : { id, offset, database: 0, done: 0 };
    await applyStream(session, name, replica, start, at === 0);
  };
  const applying = links.map((link, at) => (link.applying = apply(link, at)));
  await Promise.all([...applying, watch(session, replicas), confirmCutovers(session, replicas)]);
}

interface Link {
  readonly replica: Replica;
  readonly from: StreamPosition | null;
  applying: Promise<void> | null;
  isDiscarded: boolean;
}

/** Tells a cutover when everything that has arrived is committed. One with --force has no other evidence. */
async function confirmCutovers(
  { copier, signal }: FollowSession,
  replicas: readonly Replica[],
): Promise<void> {
  for (let [confirmed, idlePolls] = ['', 0]; ; await sleep(IDLE_POLL_MS, null, { signal })) {
    const { cutover } = copier;
    const isIdle = copier.isIdle && replicas.every(({ stream }) => stream.isEmpty);
    idlePolls = isIdle && cutover !== confirmed && cutover !== '' ? idlePolls + 1 : 0;
    if (idlePolls === 2) await copier.commit([], CONFIRMED_CUTOVER, (confirmed = cutover));
  }
}

/** Returns the current addresses of the primaries. */
async function primariesOf(redis: Redis): Promise<Address[]> {
  const current = await Redis.open(redis.target);
  current.close();
  if (current.layout !== redis.layout) throw new CommandError(RESHARDED);
  return current.primaries.map(({ node }) => node.address);
}

async function watch({ redis, signal }: FollowSession, replicas: readonly Replica[]): Promise<void> {
  for (;;) {
    await sleep(LOOKUP_MS, null, { signal });
    const addresses = await primariesOf(redis).catch((error: unknown) => {
      if (error instanceof ConnectionLost) return [];
      throw error;
    });
    addresses.forEach((address, at) => {
      const replica = replicas[at] as Replica;
      if (nameOf(address) !== nameOf(replica.address ?? address))
        replica.disconnect('the primary has changed');
    });
  }
}

/** `takesFunctions`: every primary of a Redis Cluster has the same libraries, so only one supplies them. */
async function applySnapshot(
  session: FollowSession,
  source: string,
  snapshot: Spool,
  end: Position,
  takesFunctions: boolean,
): Promise<void> {
  const batches = new Batches(session, source, COPYING);
  let lastKey: string | undefined;
  try {
    const input = new Input('the snapshot of Redis', snapshot);
    for await (const { args, database } of readRdb(input, batches.reading, BATCH_BYTES_MAX)) {
      const isLibrary = args[0] === 'FUNCTION';
      if (!isLibrary || takesFunctions) batches.add(args, database);
      if (!isLibrary && args[0] !== 'XGROUP' && args[1] !== lastKey) {
        lastKey = args[1];
        session.reporter.keys++;
      }
      if (batches.isFull) await batches.flush(false);
    }
  } catch (error) {
    throw error instanceof FileError ? new CommandError(error.message, { cause: error }) : error;
  }
  await batches.finish(end);
}

async function applyStream(
  session: FollowSession,
  source: string,
  replica: Replica,
  start: StreamPosition,
  takesFunctions: boolean,
): Promise<void> {
  let { id, offset, database } = start;
  const batches = new Batches(session, source, new Offset(replica, offset, database), start.done);
  const parser = new RequestParser(Infinity);
  let isInTransaction = false;
  /** Whether commands after the start have been committed, and the stream has not passed them yet. */
  let isCatchingUp = start.done > 0;
  for await (const chunk of replica.stream) {
    parser.push(chunk);
    for (let args = parser.next(); args !== null; args = parser.next()) {
      offset += requestBytes(args);
      const name = (args[0] as string).toUpperCase();
      if (name === 'MULTI') isInTransaction = true;
      else if (name === 'EXEC') isInTransaction = false;
      else if (name === 'SELECT') database = Number(args[1]);
      else if (name === 'REPLCONF') replica.acknowledge();
      else if (session.redis.isCluster && needsFullCopy(name, session.redis)) {
        await batches.finish(COPYING);
        if (!name.startsWith('FLUSH')) throw new CommandError(RESHARDED);
        throw new Interrupted('one primary of the Redis Cluster was flushed');
      } else if (isForCluster(name, args, takesFunctions)) batches.add(args, database);
      isCatchingUp &&= isInTransaction;
      if (!isInTransaction) batches.reach(new Offset(replica, offset, database));
      if (batches.isFull) await batches.flush(false);
    }
    if (parser.error !== null)
      throw new CommandError(`the stream of Redis is invalid at offset ${offset}: ${parser.error}`);
    if (id !== replica.id && !isInTransaction && !isCatchingUp)
      batches.reach(new Offset(replica, offset, database));
    id = replica.id;
    if (replica.stream.isEmpty) await batches.flush(true);
  }
  await batches.drain();
}

function isForCluster(name: string, args: readonly string[], takesFunctions: boolean): boolean {
  if (name === 'FUNCTION') return takesFunctions;
  return name !== 'PING' && (name !== 'PUBLISH' || args[1] !== SENTINEL_CHANNEL);
}

/** Whether a command of a Redis Cluster moves slots, or would delete the keys of other primaries. */
function needsFullCopy(name: string, { primaries }: Redis): boolean {
  return (
    /^(?:RESTORE-ASKING|TRIMSLOTS|CLUSTER)$/.test(name) || (name.startsWith('FLUSH') && primaries.length > 1)
  );
}
