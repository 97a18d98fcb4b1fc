/** Copies keys, databases and function libraries from the cluster to Redis, by value. */
import { CommandError } from '../../common/command-error.ts';
import { addingCommands, type Command, restoreCommand } from '../../formats/commands.ts';
import { type Dump, quoted } from '../../formats/format.ts';
import { decode } from '../../formats/rdb/values.ts';
import { accepted, itemsOf, ReplyError } from '../../resp-client/replies.ts';
import { type DataSet, inDatabase } from '../data/data-set.ts';
import type { Read } from '../data/scan.ts';
import type { Reporter } from '../reporter.ts';

const COMMANDS_PER_PIPELINE = 1000;

export class RedisWriter {
  readonly #source: DataSet;
  readonly #target: DataSet;
  readonly #reporter: Reporter;
  readonly #dumpBytesMax: number;

  private constructor(source: DataSet, target: DataSet, reporter: Reporter, dumpBytesMax: number) {
    this.#source = source;
    this.#target = target;
    this.#reporter = reporter;
    this.#dumpBytesMax = dumpBytesMax;
  }

  static async open(source: DataSet, target: DataSet, reporter: Reporter): Promise<RedisWriter> {
    const [limit] = (await target.parts[0]?.ask([['CONFIG', 'GET', 'proto-max-bulk-len']])) ?? [];
    return new RedisWriter(source, target, reporter, Number(itemsOf(limit)[1] ?? Infinity));
  }

  /** Returns a function that sends writes to a database. */
  async #writerFor(ask: Read, database: number): Promise<Read> {
    const write = inDatabase(ask, database);
    // Checked first, because the rest of a pipeline would run in another database.
    if (database > 0) await write([]);
    return write;
  }

  async copyLibraries(): Promise<void> {
    const commands = await this.#source.libraryCommands();
    for (const { ask } of this.#target.parts)
      await this.#write(await this.#writerFor(ask, 0), commands, 'a function library');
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
      for (const { ask } of this.#target.parts)
        accepted('FLUSHDB', (await (await this.#writerFor(ask, database))([['FLUSHDB', 'ASYNC']]))[0]);
      for await (const keys of this.#source.keys(database)) {
        await this.copy(database, keys);
        this.#reporter.keys += keys.length;
      }
    }
  }

  async copy(database: number, keys: readonly string[]): Promise<void> {
    for await (const group of this.#source.read(database, keys))
      for (const [{ ask }, own] of this.#target.byPart(group.keys)) {
        const write = await this.#writerFor(ask, database);
        const isTooLong = (key: string): boolean =>
          (group.dumps.get(key)?.dump.length ?? 0) > this.#dumpBytesMax;
        const replies = await write(
          own.map((key) => {
            const found = group.dumps.get(key);
            return found === undefined || isTooLong(key)
              ? ['UNLINK', key]
              : restoreCommand(key, found.dump, found.expiresAt);
          }),
        );
        for (const [at, key] of own.entries())
          if (replies[at] instanceof ReplyError || isTooLong(key))
            await this.#write(write, rebuilding(key, group.dumps.get(key)), quoted(key));
      }
  }

  async #write(write: Read, commands: Iterable<Command>, what: string): Promise<void> {
    const iterator = commands[Symbol.iterator]();
    for (let some: Command[]; (some = take(iterator, COMMANDS_PER_PIPELINE)).length > 0; ) {
      const error = (await write(some)).find((reply) => reply instanceof ReplyError);
      if (error === undefined) continue;
      if (error.code !== 'ERR')
        throw new CommandError(
          `Redis rejected ${what} (${error.text}); remove the cause, then run this command again`,
        );
      this.#reporter.leaveOut(`${what}, which Redis rejects (${error.text})`);
    }
  }
}

function take(commands: Iterator<Command>, count: number): Command[] {
  const some: Command[] = [];
  for (let next; some.length < count && (next = commands.next()).done !== true; ) some.push(next.value);
  return some;
}

/**
 * For a dump that Redis does not take: it is too long, or Redis is older, or Valkey encodes it differently.
 */
function* rebuilding(key: string, found: Dump | undefined): Generator<Command> {
  yield ['UNLINK', key];
  if (found === undefined) return;
  const decoded = decode(key, Buffer.from(found.dump, 'latin1'));
  const adding = decoded.kind === 'value' ? addingCommands(key, decoded.value) : null;
  yield* adding ?? [restoreCommand(key, found.dump, null)];
  if (found.expiresAt !== null) yield ['PEXPIREAT', key, String(found.expiresAt)];
}
