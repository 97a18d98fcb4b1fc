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

/**
 * Each reply may also hold all that the group has written before it. That is rare, so those bytes may reach
 * this multiple of the limit.
 */
const OWN_WRITES_FACTOR = 32;

/** The replies so far of the group that is being submitted, and what its writes add to the data. */
const expected = { replyBytes: 0, addedBytes: 0 };

export function submitGroup(
  engine: Pick<Engine, 'store' | 'submit'>,
  lane: Lane,
  group: RequestGroup,
  replyBytesMax: number = CLIENT_REPLY_BYTES,
): void {
  const { started, length } = group;
  const end = lane === 'read' ? length : markWrites(engine.store, group, replyBytesMax);
  const needsNoEntry = end < length && started === 0 && group.firstDeferrable === 0;
  for (let at = started; at < end; at++) engine.submit(needsNoEntry ? 'read' : lane, group.start());
  if (end < length) group.close();
}

/** Marks the writes that may start. Returns the index of the first that may not, or the group's length. */
function markWrites(store: StateMachine, group: RequestGroup, replyBytesMax: number): number {
  const { length } = group;
  expected.replyBytes = expected.addedBytes = 0;
  let counted = replyBytesMax === Infinity ? length : group.firstDeferrable;
  for (let at = group.started; at < length; at++) {
    if (!isWrite(group.at(at))) continue;
    while (counted < at) {
      countRequest(store, group.at(counted++), replyBytesMax);
      if (expected.replyBytes > replyBytesMax) return at;
    }
    group.markWrite(at);
  }
  return length;
}

function countRequest(store: StateMachine, request: Request, replyBytesMax: number): void {
  let { database = 0 } = request;
  if (request.kind === 'command') return countCall(store, request, database);
  if (request.kind !== 'transaction') return;
  for (const call of request.calls) {
    countCall(store, call, (database = databaseAfter(call, database)));
    if (expected.replyBytes > replyBytesMax) return;
  }
}

function countCall(store: StateMachine, call: Call, database: number): void {
  const bytes = expectedReplyBytes(store, call, database);
  if (bytes !== null) expected.replyBytes += bytes + Math.floor(expected.addedBytes / OWN_WRITES_FACTOR);
  if (call.command.write) expected.addedBytes += addedBytes(store, call, database);
}
