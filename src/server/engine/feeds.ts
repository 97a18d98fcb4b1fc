/** What a write may bring for blocked clients, as far as its arguments tell. */
import { type Call, keysOf } from '../../store/command.ts';
import type { Request } from './request.ts';

/** Clients of a key that a write serves in its own entry, if its arguments don't tell how much it brings. */
const UNKNOWN_COUNT = 256;

/** `database`: null if it may be any. `count`: of the clients that may be served. */
export type FeedVisitor = (key: string, database: number | null, count: number) => void;

export function visitFeeds(request: Request, visit: FeedVisitor): void {
  if (request.kind === 'command') visitCall(request, request.database ?? 0, visit);
  else if (request.kind === 'transaction') for (const call of request.calls) visitCall(call, null, visit);
}

function visitCall({ command, args }: Call, database: number | null, visit: FeedVisitor): void {
  // A few more than there are elements, because the turn of a client can fail.
  if (command.feeds === 'first') visit(args[1] ?? '', database, args.length);
  else if (command.feeds === 'second') visit(args[2] ?? '', database, args.length);
  else if (command.feeds === 'any' || (command.write && command.group === 'scripting'))
    for (const key of keysOf(command, args)) visit(key, null, UNKNOWN_COUNT);
}
