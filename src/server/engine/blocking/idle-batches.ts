/**
 * Workers without jobs repeat a blocking pop every second or so. A batch is *idle* if such empty polls are
 * its only writes. It changes nothing, so a ReadIndex round replaces its entry. It keeps its place among the
 * other batches, so clients block in the same order either way.
 */
import { waitOfEmptyPoll } from '../../../store/empty-polls.ts';
import type { StateMachine } from '../../../store/state-machine.ts';
import type { Batch } from '../batching/batch.ts';
import type { Blocked } from '../outcome.ts';
import { type CommandRequest, isWrite } from '../request.ts';

/** Returns the outcomes of the batch's empty polls on the applied data; null if it has another write. */
export function emptyPollsOf(
  store: StateMachine,
  batch: Batch,
  now: number,
): Map<CommandRequest, Blocked> | null {
  const polls = new Map<CommandRequest, Blocked>();
  for (const request of batch.requests) {
    // It may stand for the entry itself: see `../read-round.ts`.
    if (request.kind === 'text') return null;
    if (!isWrite(request) || batch.skips(request)) continue;
    if (request.kind !== 'command' || request.waits === undefined) return null;
    // Only the log knows whether an earlier attempt has popped an element, and can fence one that still may.
    if (request.once?.kind === 'link' && request.once.isResent) return null;
    const { database = 0 } = request;
    const wait = waitOfEmptyPoll(store, request, database, now);
    if (wait === null) return null;
    const seen = wait.keys.map((key) => ({ key, version: store.version(key, store.time, database) }));
    polls.set(request, { kind: 'blocked', wait, seen });
  }
  return polls;
}
