/**
 * Reads the keys of a database with SCAN, while clients write. Each key is read at a single point in time,
 * and every key that exists for the whole scan is included.
 */
import type { Command } from '../../formats/commands.ts';
import { type Dump, type Entry, quoted } from '../../formats/format.ts';
import { CommandError } from '../../common/command-error.ts';
import { itemsOf, type Reply, ReplyError, accepted } from '../../resp-client/replies.ts';

const SCAN_COUNT = '1000';
/** Keys read at a time; fewer if they are large. */
const KEYS_MAX = 256;
const REPLY_BYTES: number = 16 * 1024 * 1024;
/** The reply of PEXPIRETIME and PTTL for a missing key. */
const MISSING = -2;
/** The reply of DUMP for a lock, which no format can hold. */
const IS_LOCK = 'WRONGTYPE DUMP does not apply to a lock';

/** Runs reads in one database, atomically if the server supports that. */
export type Read = (requests: readonly Command[]) => Promise<readonly Reply[]>;

export async function sizeOf(read: Read): Promise<number> {
  const [size] = await read([['DBSIZE']]);
  return typeof accepted('DBSIZE', size) === 'number' ? Number(size) : 0;
}

function isUnknown(reply: Reply | undefined): boolean {
  return reply instanceof ReplyError && /^ERR unknown (?:sub)?command/i.test(reply.text);
}

export async function* scan(read: Read, database: number): AsyncGenerator<Entry> {
  // Redis has PEXPIRETIME from 7.0 on.
  const relative = isUnknown((await read([['PEXPIRETIME', '']]))[0]);
  for await (const keys of pagesOf(read))
    for await (const some of inGroups(read, keys)) yield* await entriesFor(read, some, database, relative);
}

export async function* pagesOf(read: Read): AsyncGenerator<readonly string[]> {
  let cursor = '0';
  do {
    const [page] = await read([['SCAN', cursor, 'COUNT', SCAN_COUNT]]);
    const [next, keys] = itemsOf(accepted('SCAN', page));
    cursor = typeof next === 'string' ? next : '0';
    yield itemsOf(keys) as readonly string[];
  } while (cursor !== '0');
}

/**
 * Splits keys into groups whose values should fit into one reply: both the server and this process hold the
 * whole reply in memory.
 */
export async function* inGroups(read: Read, keys: readonly string[]): AsyncGenerator<readonly string[]> {
  const sizes = keys.length === 0 ? [] : await read(keys.map((key) => ['MEMORY', 'USAGE', key]));
  let step: string[] = [];
  let bytes = 0;
  for (const [index, key] of keys.entries()) {
    const reply = sizes[index];
    // Assume that a value of unknown size is large.
    const size = typeof reply === 'number' ? reply : reply === null ? 0 : REPLY_BYTES;
    if (step.length === KEYS_MAX || (step.length > 0 && bytes + size > REPLY_BYTES)) {
      yield step;
      step = [];
      bytes = 0;
    }
    step.push(key);
    bytes += size;
  }
  if (step.length > 0) yield step;
}

/** Returns the entries for these keys, except locks and keys that have been deleted since the scan. */
export async function entriesFor(
  read: Read,
  keys: readonly string[],
  database: number,
  relative: boolean,
): Promise<Dump[]> {
  const replies = await read(
    keys.flatMap((key) => [
      ['DUMP', key],
      [relative ? 'PTTL' : 'PEXPIRETIME', key],
    ]),
  );
  const base = relative ? Date.now() : 0;
  const entries: Dump[] = [];
  for (const [index, key] of keys.entries()) {
    const [dump, deadline] = replies.slice(2 * index, 2 * index + 2);
    if (dump instanceof ReplyError && dump.text === IS_LOCK) continue;
    for (const reply of [dump, deadline])
      if (reply instanceof ReplyError) throw new CommandError(`${quoted(key)} can't be read: ${reply.text}`);
    if (typeof dump !== 'string' || typeof deadline !== 'number' || deadline === MISSING) continue;
    entries.push({ kind: 'dump', database, key, dump, expiresAt: deadline < 0 ? null : base + deadline });
  }
  return entries;
}

export async function* librariesOf(read: Read): AsyncGenerator<Entry & { kind: 'library' }> {
  const [list] = await read([['FUNCTION', 'LIST', 'WITHCODE']]);
  if (isUnknown(list)) return;
  for (const library of itemsOf(accepted('FUNCTION LIST', list))) {
    const fields = itemsOf(library);
    const code = fields[fields.indexOf('library_code') + 1];
    if (typeof code === 'string') yield { kind: 'library', code };
  }
}
