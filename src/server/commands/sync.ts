/**
 * SYNC and REPLCONF, as far as `redis-cli --rdb` needs them: one snapshot in Redis's format, and no write
 * stream after it. The length is not known in advance, so a random mark precedes and follows the snapshot:
 * `$EOF:<mark>\r\n<snapshot><mark>`. A node sends the keys of its own shard. After `REPLCONF kvorum-slots 1`
 * the first line ends with a space and the slots that the snapshot holds.
 */
import { randomBytes } from 'node:crypto';
import { messageOf } from '../../common/errors.ts';
import { EVERY_SLOT } from '../../backup/shard-part.ts';
import { SYNTAX_ERROR } from '../../store/errors.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { type Copies, CopyRejected } from '../backup/copies.ts';
import { localCommands } from './container.ts';
import type { ClientConnection, LocalCommand } from './context.ts';
import { limitText } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

const MARK_CHARS = 40;
const ONLY_RDB =
  'kvorum has no replicas of Redis; to copy data, use redis-cli --rdb (6.2 or newer), kvorum backup or kvorum export';
const ONE_SHARD = limitText(NODE_LIMIT_ERRORS.syncAtProxy);
const NOT_ALL_KEYS = "NOPERM 'sync' hands out all keys, and this user may not read all; it needs ~* or %R~*";

/** The supported REPLCONF options that each connection has set. */
const wishes = new WeakMap<
  ClientConnection,
  { eof?: true; rdbOnly?: boolean; functionsOnly?: true; slots?: boolean }
>();

export const syncCommands: readonly LocalCommand[] = localCommands('server', [
  {
    name: 'replconf',
    consistency: 'node',
    arity: -1,
    usage: '[<option> <value> ...]',
    flags: ['admin', 'noscript', 'loading', 'stale', 'allow_busy'],
    summary: 'Configures what the next SYNC sends',
    differs: 'Only the options of `redis-cli --rdb` and `--functions-rdb`.',
    since: '3.0.0',
    complexity: 'O(1)',
    run: replconf,
  },
  {
    name: 'sync',
    databases: 'all',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading', 'no_multi'],
    summary: 'Sends a point-in-time copy of the keys and functions as an RDB file, and closes the connection',
    differs: 'Only for `redis-cli --rdb`, not for replicas. The user must be allowed to read all keys.',
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    consistency: 'cluster',
    awaitsLeader: true,
    alone: true,
    run: sync,
  },
]);

function replconf(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  if (args.length % 2 === 0) return reply.error(SYNTAX_ERROR);
  const wish = { ...wishes.get(connection) };
  for (let at = 1; at < args.length; at += 2) {
    const [option, value] = args.slice(at, at + 2).map((word) => word.toLowerCase());
    if (option === 'capa' && value === 'eof') wish.eof = true;
    else if (option === 'rdb-only') wish.rdbOnly = value === '1';
    else if (option === 'rdb-filter-only' && value === 'functions') wish.functionsOnly = true;
    else if (option === 'kvorum-slots') wish.slots = value === '1';
    else if (option !== 'capa') return reply.error(`ERR Unrecognized REPLCONF option: ${ONLY_RDB}`);
  }
  wishes.set(connection, wish);
  reply.ok();
}

function sync(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { eof = false, rdbOnly = false, functionsOnly = false, slots = false } = wishes.get(connection) ?? {};
  const {
    proxy,
    port: { shards, engine },
  } = connection;
  const expectsAllKeys = proxy && !functionsOnly && !slots;
  if (expectsAllKeys) shards?.crossSlot.countUnsupported('sync', 'atProxy', connection, engine.now());
  const copies = connection.port.copies();
  if (!eof || !rdbOnly || copies === null) reply.error(limitText(NODE_LIMIT_ERRORS.syncForReplica, ONLY_RDB));
  else if (!mayCopy(connection)) reply.error(NOT_ALL_KEYS);
  else if (expectsAllKeys && shards?.isSharded === true) reply.error(ONE_SHARD);
  else connection.later(send(connection, copies, !functionsOnly));
}

function mayCopy({ port, userName }: ClientConnection): boolean {
  const command = port.commands.get('sync');
  return command !== undefined && port.users.get(userName)?.permissions.readsAllWith(command) === true;
}

/** Resolves to a function that writes the remaining reply, if any. */
async function send(
  connection: ClientConnection,
  copies: Copies,
  withKeys: boolean,
): Promise<(reply: ReplyWriter) => void> {
  const mark = randomBytes(MARK_CHARS / 2).toString('hex');
  const cutOff = (): void => connection.destroy();
  // An acknowledged transaction across shards may not have been committed in this shard yet.
  const locked = withKeys ? await connection.port.engine.awaitUnlocked(null) : null;
  if (locked !== null) return (reply) => reply.error(locked);
  try {
    await copies.rdb(withKeys, async ({ header, pieces, signal }) => {
      signal.addEventListener('abort', cutOff);
      const slots = wishes.get(connection)?.slots === true ? ` ${header.shard?.slots ?? EVERY_SLOT}` : '';
      await connection.send(Buffer.from(`$EOF:${mark}${slots}\r\n`));
      for await (const piece of pieces) {
        if (!mayCopy(connection)) throw new Error('the user no longer has permission');
        await connection.send(piece);
      }
      await connection.send(Buffer.from(mark));
      signal.removeEventListener('abort', cutOff);
    });
    connection.quit();
  } catch (error) {
    if (error instanceof CopyRejected) return (reply) => reply.error(`${error.code} ${error.message}`);
    connection.abort(`SYNC did not complete: ${messageOf(error)}`);
  }
  return () => {};
}
