/**
 * The leader tries a request and rolls it back, to decide whether to propose it. This is no guarantee: a dry
 * run sees the state before the writes that are in flight.
 */
import { type Allowance, isBounded } from '../../store/budget.ts';
import type { Call } from '../../store/command.ts';
import { selectedCommand } from '../../store/commands/databases.ts';
import { runsWritingScript } from '../../store/commands/on-behalf.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { noReply } from '../../store/reply.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { callsOf, isWrite, type Request } from './request.ts';

export interface DryRunResult {
  /** The errors of the requests that must not be proposed. */
  readonly errors: ReadonlyMap<Request, string>;
  /** Expected growth of the data from the other requests, in bytes. */
  readonly growth: number;
}

/**
 * Protects a cluster whose upgrade to cluster version 8 is not finalized. Its log entries carry no allowance,
 * so nothing can stop a request once it is in the log. `allowanceAfter`: returns what a request may take when
 * the data have grown by this many bytes.
 */
export function dryRunRequests(
  store: StateMachine,
  requests: readonly Request[],
  time: number,
  allowanceAfter: (growth: number) => Allowance,
): DryRunResult {
  const errors = new Map<Request, string>();
  let growth = 0;
  const room = allowanceAfter(0).dataBytes - store.bytes;
  const tried = requests.filter(
    (request) => isWrite(request) && callsOf(request).some((call) => isRisky(call, room)),
  );
  if (tried.length === 0) return { errors, growth };
  store.dryRun(time, (grown) => {
    for (const request of tried) {
      const reply = { ...noReply, error: (text: string) => void errors.set(request, text) };
      const writes = callsOf(request).filter(({ command }) => command.write || command === selectedCommand);
      store.allowance = allowanceAfter(growth);
      if (store.executeTransaction(writes, [], reply, undefined, request.database) === null)
        growth += Math.max(0, grown());
    }
  });
  return { errors, growth };
}

/** Returns the requests whose writes to keys leave less data. Their scripts share the steps of one entry. */
export function shrinkingRequests(
  store: StateMachine,
  requests: readonly Request[],
  time: number,
  allowance: Allowance,
): Request[] {
  const shrinking: Request[] = [];
  if (requests.length === 0) return shrinking;
  store.dryRun(time, (grown) => {
    store.allowance = allowance;
    for (const request of requests) {
      const calls = callsOf(request).filter((call) => changesKeys(call) || call.command === selectedCommand);
      const stop = store.executeTransaction(calls, [], noReply, undefined, request.database);
      if (stop === null && grown() < 0) shrinking.push(request);
    }
  });
  return shrinking;
}

/** Commands without keys use little memory, and some change state that can't be rolled back. */
function changesKeys(call: Call): boolean {
  const { command } = call;
  if (runsWritingScript(call)) return true;
  return (
    command.write &&
    hasKeys(command) &&
    command.wrappedCommand === undefined &&
    command.controlsTransaction !== true
  );
}

function isRisky(call: Call, room: number): boolean {
  const { command, args } = call;
  if (runsWritingScript(call)) return true;
  if (!changesKeys(call)) return false;
  return command.direct === 'checked' || command.direct === 'short' || !isBounded(command, args, room);
}
