/** The writes that a leader accepts although its disk is nearly full: see `DataCommand.onFullDisk`. */
import { mayWrite } from '../../store/command.ts';
import { isMessage, isPrepare } from './gate.ts';
import { callsOf, type Request } from './request.ts';

/**
 * Deletions take space in the log too, so the last of it is kept for `flushes`, after which a snapshot is
 * certain to be smaller.
 */
export type AcceptedWrites = 'all' | 'deletions' | 'flushes' | 'none';

/** `shrinks`: tries the request. */
export function isAcceptedOnFullDisk(
  request: Request,
  accepted: 'deletions' | 'flushes',
  shrinks: (request: Request) => boolean,
): boolean {
  // It ends a transaction across shards.
  if (isMessage(request)) return true;
  const prepares = isPrepare(request);
  const rules = callsOf(request)
    .slice(prepares ? 1 : 0)
    .filter((call) => mayWrite(call) && call.command.controlsTransaction !== true)
    .map(({ command, args }) => (command.wrappedCommand?.(args) ?? command).onFullDisk);
  // A prepare without writes locks the slots that another shard's deletion depends on.
  if (rules.length === 0) return prepares;
  if (accepted === 'flushes') return rules.every((rule) => rule === 'flush');
  return !rules.includes(undefined) && (!rules.includes('ifShrinks') || shrinks(request));
}
