/** The writes that a leader accepts although its disk is nearly full: see `DataCommand.onFullDisk`. */
import { type Call, type DataCommand, mayWrite } from '../../store/command.ts';
import { runsWritingScript } from '../../store/commands/on-behalf.ts';
import type { Keyspace } from '../../store/keyspace/keyspace.ts';
import { cachedScript } from '../../store/scripts/cache.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { isMessage, isPrepare } from './gate.ts';
import { callsOf, type Request } from './request.ts';

/**
 * Deletions take space in the log too, so the last of it is kept for `flushes`, after which a snapshot is
 * certain to be smaller.
 */
export type AcceptedWrites = 'all' | 'deletions' | 'flushes' | 'none';

export function isAcceptedOnFullDisk(
  store: StateMachine,
  request: Request,
  accepted: 'deletions' | 'flushes',
): boolean | 'ifShrinks' {
  // It ends a transaction across shards.
  if (isMessage(request)) return true;
  const prepares = isPrepare(request);
  const rules = callsOf(request)
    .slice(prepares ? 1 : 0)
    .filter((call) => mayWrite(call) && call.command.controlsTransaction !== true)
    .map((call) => ruleOf(call, store.databases.at(request.database ?? 0)));
  // A prepare without writes locks the slots that another shard's deletion depends on.
  if (rules.length === 0) return prepares;
  if (accepted === 'flushes') return rules.every((rule) => rule === 'flush');
  return !rules.includes(undefined) && (!rules.includes('ifShrinks') || 'ifShrinks');
}

function ruleOf({ command, args }: Call, keyspace: Keyspace): DataCommand['onFullDisk'] {
  // A waiter for a lock must be able to learn of its grant, and to leave the queue.
  if (command.flags.includes('denyoom') && command.addsNothing?.(args, keyspace) === true) return 'accepted';
  return (command.wrappedCommand?.(args) ?? command).onFullDisk;
}

/** Clients send the text of a script only after -NOSCRIPT, so a full disk must not hide that error. */
export function callsUnknownScript({ replicated }: StateMachine, request: Request): boolean {
  if (request.kind !== 'command' || !runsWritingScript(request)) return false;
  const { command, args } = request;
  const wrapped = command.wrappedCommand?.(args);
  const sha = args[wrapped === undefined ? 1 : 3] ?? '';
  return (wrapped ?? command).scriptBy === 'sha' && cachedScript(replicated, sha.toLowerCase()) === undefined;
}
