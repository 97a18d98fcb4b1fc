/** Finds the requests that a log entry can't hold, or that need a newer version of the cluster. */
import { type Call, decidesOutcome, hasEffect } from '../../store/command.ts';
import { tooNew, unloggable, unloggableRead } from '../../store/encoding/logged.ts';
import { FORMAT_OF } from '../../store/entry-format.ts';
import type { Once } from '../../store/replicated/exactly-once.ts';
import type { Request } from './request.ts';

/**
 * Returns the error for a request that some nodes could not decode from a log entry; null if all can.
 * `version`: the cluster version.
 */
export function unreadable(request: Request, version: number): string | null {
  // The entry may have a newer format than `version`, and then holds the reads.
  const mayLogReads = request.kind === 'transaction' && request.calls.some(hasEffect);
  return firstError(request, version, mayLogReads ? unreadableCallOrRead : unreadableCall);
}

/** Returns the error for a request that the leader may not support; null if it does. */
export function unknownToLeader(request: Request, version: number): string | null {
  return firstError(request, version, tooNew);
}

/** Returns the error of the first command of the request that fails the check. */
function firstError(
  request: Request,
  version: number,
  check: (call: Call, version: number, once: Once | null) => string | null,
): string | null {
  if (request.kind === 'command') return check(request, version, request.once);
  if (request.kind !== 'transaction') return null;
  for (const call of request.calls) {
    const error = check(call, version, request.once);
    if (error !== null) return error;
  }
  return null;
}

function unreadableCallOrRead(call: Call, version: number, once: Once | null): string | null {
  return decidesOutcome(call.command) || once !== null
    ? unreadableCall(call, version, once)
    : unloggableRead(call);
}

function unreadableCall(call: Call, version: number, once: Once | null): string | null {
  if (!decidesOutcome(call.command) && once === null) return null;
  if (once?.kind === 'link' && version < FORMAT_OF.linkedWrites) return gatewayTooNew(version);
  return tooNew(call, version) ?? unloggable(call, once);
}

export function gatewayTooNew(version: number): string {
  return `ERR a gateway needs the cluster version ${FORMAT_OF.linkedWrites}, but this cluster has ${version}; upgrade all nodes, and run kvorum cluster finalize`;
}
