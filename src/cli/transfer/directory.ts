/**
 * The data directory of an embedded store, for import and export. Runs the same commands as a cluster,
 * without a network.
 */
import { rename, rm, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { CommandError, StoreError } from '../../files/errors.ts';
import { holdsData } from '../../embedded/journal.ts';
import { open, openCopy, type Store } from '../../embedded/store.ts';
import { WalError } from '../../wal/errors.ts';
import { nodeStorage } from '../../wal/node-storage.ts';
import { CliError } from '../../common/cli-error.ts';
import { type Reply, ReplyError, plainOf } from '../../resp-client/replies.ts';
import type { ImportTarget } from '../../transfer/cluster/target.ts';
import { replyOf } from '../library-reply.ts';

/**
 * A node's directory can't be used offline: only its cluster knows which entries of its log are committed.
 */
const SERVER_DIRECTORY =
  'this is the data directory of a server: start the server, and pass --from <host>:<port> to export, or --to <host>:<port> to import';

export class Directory implements ImportTarget {
  readonly #store: Store;
  /** Renames a new directory from its temporary name to its final one. */
  readonly #finish: (() => Promise<void>) | undefined;

  private constructor(store: Store, finish?: () => Promise<void>) {
    this.#store = store;
    this.#finish = finish;
  }

  /**
   * Opens or creates a directory. A new one has a temporary name until it is closed, so an import that is
   * killed halfway leaves nothing under the final name.
   */
  static async create(directory: string): Promise<Directory> {
    if ((await stat(directory).catch(() => null)) !== null) return new Directory(await openStore(directory));
    const unfinished = `${resolve(directory)}.import.part`;
    // Opening fails while another import is creating this directory. Otherwise, any content was left by an
    // import that was killed.
    await (await openStore(unfinished)).close().catch(throwStoreError);
    await rm(unfinished, { recursive: true });
    return new Directory(await openStore(unfinished), async () => {
      await rename(unfinished, directory);
      await nodeStorage.syncDirectory(dirname(unfinished));
    });
  }

  /**
   * Opens an existing store for reading. Works on a read-only mount, and while another process writes to it.
   */
  static async existing(directory: string): Promise<Directory> {
    const found = await stat(directory).catch(() => null);
    if (found?.isDirectory() !== true)
      throw new CliError(`${directory}: neither a directory nor <host>:<port>`);
    if (!(await holdsData(directory))) throw new CliError(`${directory}: there is no store in it`);
    const reading = openCopy(directory).catch((error: unknown) => {
      if (!(error instanceof StoreError) || error.code !== 'LOCKED') throw error;
      return open({ directory, readOnly: true, refreshInterval: 0 });
    });
    return new Directory(await reading.catch(throwStoreError));
  }

  get isTemporary(): boolean {
    return this.#finish !== undefined;
  }

  /** Runs all commands in one log entry, because nothing is awaited in between. */
  async run(commands: readonly (readonly string[])[]): Promise<readonly Reply[]> {
    const replies = commands.map((args) => this.#execute(args));
    await this.#store.flush().catch(throwStoreError);
    return replies;
  }

  async read(requests: readonly (readonly string[])[]): Promise<readonly Reply[]> {
    return requests.map((args) => this.#execute(args));
  }

  async close(): Promise<void> {
    await this.#store.close().catch(throwStoreError);
    await this.#finish?.();
  }

  #execute([name = '', ...args]: readonly string[]): Reply {
    try {
      const buffers = args.map((arg) => Buffer.from(arg, 'latin1'));
      return plainOf(replyOf(this.#store.execute([name, ...buffers], { buffers: true })));
    } catch (error) {
      if (error instanceof CommandError) return new ReplyError(error.reply);
      if (error instanceof StoreError && error.code === 'INVALID_ARGUMENT')
        return new ReplyError(`ERR ${error.message}`);
      throw error;
    }
  }
}

/** Replaces the library's advice, which names options that the CLI does not have. */
function openStore(directory: string): Promise<Store> {
  return open(directory).catch((error: unknown) => {
    if (!(error instanceof StoreError) || error.code !== 'LOCKED') throwStoreError(error);
    throw new CliError(`${directory} is open in another process; close it there first`, { cause: error });
  });
}

function throwStoreError(error: unknown): never {
  if (!(error instanceof StoreError)) throw error;
  const ofServer = error.cause instanceof WalError && error.cause.code === 'WAL_FOREIGN';
  throw new CliError(ofServer ? SERVER_DIRECTORY : error.message, { cause: error });
}
