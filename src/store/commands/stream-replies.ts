/** Writes stream entries and IDs to replies. */
import type { ReplyWriter } from '../reply.ts';
import { formatId, type StreamId } from '../types/stream-id.ts';
import { type StreamEntry, unpackedBytesOf } from '../types/stream-entries.ts';
import type { StreamRange } from '../types/stream-range.ts';
import { meter } from '../base/meter.ts';
import { APPEND_STEPS } from '../base/steps.ts';

export function replyId(reply: ReplyWriter, id: StreamId): void {
  meter.work(APPEND_STEPS);
  reply.bulk(formatId(id));
}

/**
 * Writes an entry's ID and its field-value pairs. `more`: number of additional items that the caller appends
 * to the entry's array.
 */
export function replyEntry(reply: ReplyWriter, entry: StreamEntry, more = 0): void {
  const { id, fields, values } = entry;
  // A reply that is being recorded holds on to the strings.
  meter.charge(unpackedBytesOf(entry));
  reply.array(2 + more);
  replyId(reply, id);
  reply.array(2 * fields.length);
  for (let at = 0; at < fields.length; at++) {
    reply.bulk(fields[at] ?? '');
    reply.bulk(values[at] ?? '');
  }
}

export function replyEntries(reply: ReplyWriter, entries: StreamRange): void {
  reply.array(entries.size);
  entries.visit((entry) => replyEntry(reply, entry));
}
