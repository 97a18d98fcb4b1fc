/** What a write may bring for blocked clients, as far as its arguments tell. */
import { type Call, keysOf } from '../../store/command.ts';
import type { Request } from './request.ts';

/** Clients of a key that a write serves in its own entry, if its arguments don't tell how much it brings. */
const UNKNOWN_COUNT = 256;
const ADDS_ARGUMENTS = new Set(['lpush', 'rpush', 'zadd', 'zincrby', 'geoadd', 'xadd']);
const MOVES_ONE = new Set(['lmove', 'blmove', 'rpoplpush', 'brpoplpush']);
const ADDS_UNKNOWN = new Set([
  'rename',
  'renamenx',
  'move',
  'copy',
  'restore',
  'sort',
  'xgroup|setid',
  'zunionstore',
  'zinterstore',
  'zdiffstore',
  'zrangestore',
  'geosearchstore',
  'georadius',
  'georadiusbymember',
]);

/** `database`: null if it may be any. `count`: of the clients that may be served. */
export type FeedVisitor = (key: string, database: number | null, count: number) => void;

export function visitFeeds(request: Request, visit: FeedVisitor): void {
  if (request.kind === 'command') visitCall(request, request.database ?? 0, visit);
  else if (request.kind === 'transaction') for (const call of request.calls) visitCall(call, null, visit);
}

function visitCall({ command, args }: Call, database: number | null, visit: FeedVisitor): void {
  if (!command.write || command.group === 'string') return;
  // A few more than there are elements, because the turn of a client can fail.
  if (ADDS_ARGUMENTS.has(command.name)) visit(args[1] ?? '', database, args.length);
  else if (MOVES_ONE.has(command.name)) visit(args[2] ?? '', database, args.length);
  else if (ADDS_UNKNOWN.has(command.name) || command.group === 'scripting')
    for (const key of keysOf(command, args)) visit(key, null, UNKNOWN_COUNT);
}
