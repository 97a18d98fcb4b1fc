/**
 * Submits the new requests of a group to this node's engine. Every route ends here, and this is the only
 * place that splits a group because of its replies.
 *
 * A read after the last write can wait until its client has read the earlier replies. What precedes a write
 * cannot, so a write starts only if the replies before it are expected to be short.
 */
import type { Call } from '../../store/command.ts';
import { databaseAfter } from '../../store/commands/databases.ts';
import { addedBytes, expectedReplyBytes } from '../../store/reply-size.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Engine } from './engine.ts';
import { isWrite, type Lane, type Request, type RequestGroup } from './request.ts';
import { CLIENT_REPLY_BYTES } from './request-group.ts';

/** Limits the replies that precede a group's last write. */
export interface GroupLimits {
  /** Their size on the applied data. */
  readonly replyBytes: number;
  /**
   * What they would grow by if each held all the data of unapplied writes. That is rare, so this is higher.
   */
  readonly growthBytes: number;
  /** The data that unapplied writes of other clients may add to a value. */
  readonly unappliedBytes: number;
}

export const GROUP_LIMITS: GroupLimits = {
  replyBytes: CLIENT_REPLY_BYTES,
  growthBytes: 32 * CLIENT_REPLY_BYTES,
  unappliedBytes: 0,
};

/** For the group that is being submitted: what is left of the limits, and the data of unapplied writes. */
const left = { replyBytes: 0, growthBytes: 0 };
let unappliedBytes = 0;

export function submitGroup(
  engine: Pick<Engine, 'store' | 'submit'>,
  lane: Lane,
  group: RequestGroup,
  limits: GroupLimits = GROUP_LIMITS,
): void {
  const { started, length } = group;
  const end = lane === 'read' ? length : markWrites(engine.store, group, limits);
  // The groups of an RPC share a lane, so that the slow requests of all are held when the first completes.
  const needsNoEntry = end < length && started === 0 && group.firstDeferrable === 0 && !group.isForwarded;
  for (let at = started; at < end; at++) engine.submit(needsNoEntry ? 'read' : lane, group.start());
  if (end < length) group.close();
}

/** Marks the writes that may start. Returns the index of the first that may not, or the group's length. */
function markWrites(store: StateMachine, group: RequestGroup, limits: GroupLimits): number {
  const { length } = group;
  let counted = limits.replyBytes === Infinity ? length : group.firstDeferrable;
  left.replyBytes = limits.replyBytes;
  left.growthBytes = limits.growthBytes;
  ({ unappliedBytes } = limits);
  for (let at = group.started; at < length; at++) {
    if (!isWrite(group.at(at))) continue;
    while (counted < at) if (!fitsRequest(store, group.at(counted++))) return at;
    group.markWrite(at);
  }
  return length;
}

function fitsRequest(store: StateMachine, request: Request): boolean {
  let { database = 0 } = request;
  if (request.kind === 'command') return fitsCall(store, request, database);
  if (request.kind !== 'transaction') return true;
  for (const call of request.calls)
    if (!fitsCall(store, call, (database = databaseAfter(call, database)))) return false;
  return true;
}

/** Counts the call against the limits. Returns whether it is within them. */
function fitsCall(store: StateMachine, call: Call, database: number): boolean {
  const bytes = expectedReplyBytes(store, call, database);
  if (bytes !== null) {
    left.replyBytes -= bytes;
    left.growthBytes -= unappliedBytes;
  }
  if (call.command.write) unappliedBytes += addedBytes(store, call, database);
  return left.replyBytes >= 0 && left.growthBytes >= 0;
}
