/**
 * Copies keys, databases and function libraries from the cluster to Redis, by value.
 *
 * Values keep their TTLs and consumer groups. One above 4 MiB is built in pieces under a staging key, and
 * then renamed. In a stream of that size, the entries that XNACK has released lose the order of their
 * release. Without FLUSHDB, keys are deleted one by one.
 */
import { isDeepStrictEqual } from 'node:util';
import { CliError } from '../../common/cli-error.ts';
import { type Command, requestBytes, restoreCommand } from '../../formats/commands.ts';
import { quoted } from '../../formats/format.ts';
import { mayBeDisputed } from '../../formats/rdb/disputed.ts';
import { producerCommands } from '../../formats/stream-commands.ts';
import { infoOf, type Reply, ReplyError } from '../../resp-client/replies.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { type DataSet, librariesAt } from '../data/data-set.ts';
import { KeyChanged } from '../data/key-reader.ts';
import { inDatabase, pagesOf, type Read } from '../data/scan.ts';
import { stagingKeys } from '../../formats/staging-keys.ts';
import { buildingCommands, expiryCommands, type Group, type StoredKey } from '../data/stored-keys.ts';
import type { Reporter } from '../reporter.ts';
import { type Dialect, dialectOf } from './dialect.ts';

const PIPELINE_COMMANDS_MAX = 1000;
const PIPELINE_BYTES_MAX: number = 1024 * 1024;
/** A value may take this many times more memory at Redis than in the cluster. */
const MEMORY_FACTOR = 3;

export class RedisWriter {
  readonly #source: DataSet;
  readonly #target: DataSet;
  readonly #reporter: Reporter;
  readonly #dialect: Dialect;
  readonly #stagingKeys: readonly string[];

  private constructor(source: DataSet, target: DataSet, reporter: Reporter, dialect: Dialect) {
    this.#source = source;
    this.#target = target;
    this.#reporter = reporter;
    this.#dialect = dialect;
    this.#stagingKeys = stagingKeys(target.isRedisCluster);
  }

  /** Deletes the incomplete value that an interrupted export may have left. */
  static async open(source: DataSet, target: DataSet, reporter: Reporter): Promise<RedisWriter> {
    const dialect = await dialectOf(target.parts[0]?.ask as Read, (what) => reporter.leaveOut(what, []));
    const writer = new RedisWriter(source, target, reporter, dialect);
    for (const database of (await target.sizes()).keys())
      for (const [{ ask }, names] of target.byPart(writer.#stagingKeys)) {
        const writes = await writer.#writesTo(ask, database);
        const replies = await writes.ask(names.map((name) => ['EXISTS', name]));
        await writes.delete(names.filter((_, at) => replies[at] === 1));
      }
    return writer;
  }

  async #writesTo(ask: Read, database: number): Promise<Writes> {
    const selecting = inDatabase(ask, database);
    // Checked first, because the rest of a pipeline would run in another database.
    if (database > 0) await selecting([]);
    return new Writes(selecting, this.#dialect, this.#reporter);
  }

  /** Writes only to the primaries whose libraries differ. */
  async copyLibraries(): Promise<void> {
    const libraries = await this.#source.libraries();
    for (const { ask } of this.#target.parts) {
      if (isDeepStrictEqual(await librariesAt(ask), libraries)) continue;
      const writes = await this.#writesTo(ask, 0);
      await writes.add(null, await this.#source.libraryCommands());
      await writes.flush();
    }
  }

  /** Replaces one database of Redis, or all. */
  async copyDatabases(only: number | null): Promise<void> {
    if (only === null) this.#reporter.startFullCopy();
    const databases = new Set([
      ...(await this.#target.sizes()).keys(),
      ...(await this.#source.sizes()).keys(),
    ]);
    for (const database of databases) {
      if (database !== (only ?? database)) continue;
      for (const { ask } of this.#target.parts) await clear(await this.#writesTo(ask, database));
      for await (const keys of this.#source.keys(database)) {
        await this.copy(database, keys);
        this.#reporter.keys += keys.length;
      }
    }
  }

  async copy(database: number, keys: readonly string[]): Promise<void> {
    for await (const group of this.#source.read(database, keys, 'copy'))
      for (const [{ ask }, own] of this.#target.byPart(group.keys))
        await this.#copyGroup(await this.#writesTo(ask, database), own, group);
  }

  async #copyGroup(writes: Writes, keys: readonly string[], { found, bytes }: Group): Promise<void> {
    await writes.delete(keys.filter((key) => !found.has(key)));
    const present = keys.flatMap((key) => found.get(key) ?? []);
    const restores = present.flatMap(({ key, content, expiresAt }) =>
      typeof content === 'string' && content.length <= this.#dialect.dumpBytesMax && !mayBeDisputed(content)
        ? [restoreCommand(key, content, expiresAt)]
        : [],
    );
    // Redis rejects a dump if it is older, or if it is Valkey and encodes the value differently.
    const replies = restores.length === 0 ? [] : await writes.ask(restores);
    const restored = new Set(restores.filter((_, at) => replies[at] === 'OK').map(([, key]) => key));
    for (const stored of present) {
      const { key, content, limits } = stored;
      if (!restored.has(key)) {
        const isSmall = typeof content === 'string' && content.length < PIPELINE_BYTES_MAX;
        await rebuild(writes, stored, isSmall ? key : await this.#placeFor(writes, key, bytes));
      }
      // Redis may be configured with other defaults.
      else if (limits !== null) await writes.add(key, producerCommands(key, { limits, messages: [] }));
    }
    await writes.flush();
  }

  /**
   * Returns a staging key; the key itself if Redis forbids RENAME, or may lack the memory for both values.
   */
  async #placeFor(writes: Writes, key: string, bytes: number): Promise<string> {
    const staging = this.#stagingKeys[keySlot(key) % this.#stagingKeys.length] ?? key;
    const [renamed, memory] = await writes.ask([
      ['RENAME', staging, staging],
      ['INFO', 'memory'],
    ]);
    const info = infoOf(memory);
    const freeBytes = (Number(info.get('maxmemory')) || Infinity) - Number(info.get('used_memory') ?? 0);
    return isRejection(renamed) || freeBytes < MEMORY_FACTOR * bytes ? key : staging;
  }
}

async function clear(writes: Writes): Promise<void> {
  if ((await writes.ask([['DBSIZE']]))[0] === 0) return;
  if ((await writes.ask([['FLUSHDB', 'ASYNC']]))[0] === 'OK') return;
  for await (const keys of pagesOf(writes.ask)) await writes.delete(keys);
}

/** Builds the value at the key `place`, and then moves it to its own. */
async function rebuild(writes: Writes, stored: StoredKey, place: string): Promise<void> {
  const { key } = stored;
  try {
    await writes.add(key, [['UNLINK', place]]);
    await writes.add(key, buildingCommands(place, stored));
  } catch (error) {
    if (!(error instanceof KeyChanged)) throw error;
    return writes.delete([place, key]);
  }
  if (place === key) return writes.add(key, expiryCommands(stored));
  await writes.flush();
  // RENAME alone would block Redis while it frees the old value.
  await writes.add(key, [['UNLINK', key], ['RENAME', place, key], ...expiryCommands(stored)]);
  await writes.flush();
}

/** A key may be missing because it has expired, or all its fields have. */
function isRejection(reply: Reply | undefined): reply is ReplyError {
  return reply instanceof ReplyError && reply.text !== 'ERR no such key';
}

/** Sends writes to one database of a primary, in pipelines of limited size. */
class Writes {
  readonly ask: Read;
  readonly #dialect: Dialect;
  readonly #reporter: Reporter;
  readonly #queue: { readonly key: string | null; readonly command: Command }[] = [];
  readonly #leftOut = new Set<string | null>();
  #bytes = 0;

  constructor(ask: Read, dialect: Dialect, reporter: Reporter) {
    this.ask = ask;
    this.#dialect = dialect;
    this.#reporter = reporter;
  }

  /** `key`: the key that the commands copy, for messages; null for libraries. */
  async add(key: string | null, commands: Iterable<Command> | AsyncIterable<Command>): Promise<void> {
    for await (const original of commands) {
      const command = this.#dialect.adapt(original);
      if (command === null) continue;
      this.#queue.push({ key, command });
      this.#bytes += requestBytes(command);
      if (this.#queue.length >= PIPELINE_COMMANDS_MAX || this.#bytes >= PIPELINE_BYTES_MAX)
        await this.flush();
    }
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.add(key, [['UNLINK', key]]);
    await this.flush();
  }

  async flush(): Promise<void> {
    const sent = this.#queue.splice(0);
    this.#bytes = 0;
    const replies = sent.length === 0 ? [] : await this.ask(sent.map(({ command }) => command));
    for (const [at, { key }] of sent.entries()) {
      const reply = replies[at];
      if (!isRejection(reply)) continue;
      const what = key === null ? 'a function library' : quoted(key);
      if (reply.code !== 'ERR')
        throw new CliError(
          `Redis rejected ${what} (${reply.text}); remove the cause, then run this command again`,
        );
      if (!this.#leftOut.has(key))
        this.#reporter.leaveOut(`${what}, which Redis rejects (${reply.text})`, [key]);
      this.#leftOut.add(key);
    }
  }
}
