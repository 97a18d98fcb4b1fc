/** Reads the keys of Redis or of the cluster by value, for the comparison and for copies by value. */
import type { Command } from '../../formats/commands.ts';
import type { Dump } from '../../formats/format.ts';
import { ALL_SLOTS, contains, type Ranges } from '../../store/slots/ranges.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { DATABASES_MAX } from '../../store/entry-format.ts';
import type { ClusterLink } from '../cluster/cluster-link.ts';
import { accepted, ReplyError } from '../../resp-client/replies.ts';
import { entriesFor, inGroups, librariesOf, pagesOf, type Read } from './scan.ts';
import type { RedisNode } from '../redis/node.ts';
import type { Redis } from '../redis/redis.ts';

/** Databases that one pipeline counts. */
const DATABASES_PER_STEP = 32;

interface Part {
  readonly slots: Ranges;
  readonly ask: Read;
}

/** Some keys of one part. A key without a dump is missing, or is a lock. */
export interface Group {
  readonly keys: readonly string[];
  readonly dumps: ReadonlyMap<string, Dump>;
}

export class DataSet {
  /** For messages. */
  readonly name: string;
  readonly parts: readonly Part[];
  /** Returns the number of keys in each database that has any. Counts expired keys. */
  readonly sizes: () => Promise<ReadonlyMap<number, number>>;

  private constructor(name: string, parts: readonly Part[], sizes: DataSet['sizes']) {
    this.name = name;
    this.parts = parts;
    this.sizes = sizes;
  }

  /** `askOf`: returns the function that sends requests to a primary. */
  static ofRedis(redis: Redis, askOf = (node: RedisNode): Read => node.ask): DataSet {
    const parts = redis.primaries.map(({ slots, node }) => ({ slots, ask: askOf(node) }));
    return new DataSet('Redis', parts, async () => {
      const sizes = new Map<number, number>();
      for (const [name, value] of (await redis.each((node) => node.info('keyspace'))).flatMap((info) => [
        ...info,
      ])) {
        const [database, keys] = [Number(name.slice(2)), Number(/^keys=(\d+)/.exec(value)?.[1])];
        if (keys > 0) sizes.set(database, (sizes.get(database) ?? 0) + keys);
      }
      return sizes;
    });
  }

  static ofCluster(link: ClusterLink): DataSet {
    const ask: Read = (requests) => link.ask(requests);
    // INFO may be stale on a follower.
    return new DataSet('the cluster', [{ slots: ALL_SLOTS, ask }], async () => {
      const sizes = new Map<number, number>();
      for (let first = 0; first < DATABASES_MAX; first += DATABASES_PER_STEP) {
        const numbers = Array.from({ length: DATABASES_PER_STEP }, (_, at) => first + at);
        const replies = await ask(numbers.flatMap((number) => [['SELECT', String(number)], ['DBSIZE']]));
        for (const [at, number] of numbers.entries()) {
          const selected = replies[2 * at];
          if (selected instanceof ReplyError && selected.code === 'ERR') return sizes;
          accepted('SELECT', selected);
          const size = Number(accepted('DBSIZE', replies[2 * at + 1]));
          if (size > 0) sizes.set(number, size);
        }
      }
      return sizes;
    });
  }

  async size(): Promise<number> {
    return [...(await this.sizes()).values()].reduce((sum, size) => sum + size, 0);
  }

  /** Yields every key that exists for the whole scan, and may repeat some. */
  async *keys(database: number): AsyncGenerator<readonly string[]> {
    if (!(await this.sizes()).has(database)) return;
    for (const { ask } of this.parts) yield* pagesOf(inDatabase(ask, database));
  }

  /** Reads the keys, in groups of limited size. */
  async *read(database: number, keys: readonly string[]): AsyncGenerator<Group> {
    for (const [{ ask }, own] of this.byPart(keys)) {
      const read = inDatabase(ask, database);
      for await (const some of inGroups(read, own)) {
        const dumps = await entriesFor(read, some, database, false);
        yield { keys: some, dumps: new Map(dumps.map((dump) => [dump.key, dump])) };
      }
    }
  }

  byPart(keys: readonly string[]): Map<Part, string[]> {
    const { parts } = this;
    return Map.groupBy(
      keys,
      (key) =>
        (parts.length === 1 ? parts[0] : parts.find(({ slots }) => contains(slots, keySlot(key)))) as Part,
    );
  }

  /** Returns the code of all function libraries, sorted. */
  async libraries(): Promise<string[]> {
    const libraries: string[] = [];
    for await (const { code } of librariesOf((this.parts[0] as Part).ask)) libraries.push(code);
    return libraries.sort();
  }

  /** Returns the commands that replace all libraries by those of this data set. */
  async libraryCommands(): Promise<Command[]> {
    return [['FUNCTION', 'FLUSH'], ...(await this.libraries()).map((code) => ['FUNCTION', 'LOAD', code])];
  }
}

/** Each pipeline selects the database, because the connection may be new. */
export function inDatabase(ask: Read, database: number): Read {
  return async (requests) => {
    const [selected, ...replies] = await ask([['SELECT', String(database)], ...requests]);
    accepted(`SELECT ${database}`, selected);
    return replies;
  };
}
