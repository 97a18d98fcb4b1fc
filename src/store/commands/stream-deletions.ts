/**
 * Entry removal that takes consumer groups into account: XDELEX, XACKDEL, and trimming with DELREF or ACKED.
 * See {@link References}.
 */
import type { DataCommand, Run } from '../command.ts';
import { type Context, entryAs, readInWriteAs } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith, SYNTAX_ERROR } from '../errors.ts';
import type { Entry } from '../keyspace/entry.ts';
import type { ReplyWriter } from '../reply.ts';
import { payForElements } from '../scripts/costs.ts';
import type { StreamGroup } from '../types/stream-group.ts';
import { MAX_ID, type StreamId } from '../types/stream-id.ts';
import { Stream, type Trim } from '../types/stream.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { isReferences, parseIds, type References } from './stream-arguments.ts';
import { meter } from '../base/meter.ts';
import { APPEND_STEPS } from '../base/steps.ts';

/** Codes that XDELEX and XACKDEL return for an id. */
const NO_ENTRY = -1;
const DELETED = 1;
const STILL_NEEDED = 2;

const NO_ID_COUNT = 'ERR Number of IDs must be a positive integer';

/** Returns the id up to which all groups have read. */
function readByAll(context: Context, { groups }: Stream): StreamId {
  payForElements(context, groups.size);
  let least = MAX_ID;
  groups.visit(0, groups.size, ({ lastId }) => {
    if (lastId < least) least = lastId;
  });
  return least;
}

/** Returns the groups in which the entry is pending. */
function holdersOf(context: Context, { groups }: Stream, id: StreamId): StreamGroup[] {
  payForElements(context, 1 + groups.size);
  const holders: StreamGroup[] = [];
  groups.visit(0, groups.size, (group) => {
    if (group.pendingOf(id) !== undefined) holders.push(group);
  });
  return holders;
}

/** Removes the id from the pending entries of all groups. */
function release(context: Context, key: string, entry: Entry<Stream>, id: StreamId): void {
  for (const group of holdersOf(context, entry.value, id)) {
    context.keyspace.change(key, entry, true);
    entry.value.ownGroup(group).acknowledge(id);
  }
}

// --- Trimming ----------------------------------------------------------------------------------------------

/**
 * Returns the IDs to trim. As in Redis, the search ends at the first stream node that cannot be removed
 * completely.
 */
function idsToTrim(context: Context, stream: Stream, trim: Trim, onlyAcknowledged: boolean): StreamId[] {
  const ids: StreamId[] = [];
  const last = onlyAcknowledged ? readByAll(context, stream) : MAX_ID;
  const mayRemove = (count: number, id: StreamId): boolean =>
    trim.by === 'length' ? stream.size - ids.length - count >= trim.lengthMax : id < trim.idMin;
  stream.nodes.visit(0, stream.nodes.size, (node) => {
    if (trim.limit !== 0 && ids.length + node.entries.size > trim.limit) return false;
    meter.work(APPEND_STEPS * node.entries.size);
    const whole = mayRemove(node.entries.size, node.last);
    for (const { id } of node.entries.slice()) {
      if (id > last || !mayRemove(1, id)) return false;
      if (!onlyAcknowledged || holdersOf(context, stream, id).length === 0) ids.push(id);
    }
    return whole;
  });
  return ids;
}

/** Trims the stream under the key, if there is one. Returns the number of removed entries. */
export function trimWithGroups(
  context: Context,
  key: string,
  trim: Trim,
  references: 'delref' | 'acked',
): number {
  const entry = entryAs(context, key, Stream);
  if (entry === undefined) return 0;
  const ids = idsToTrim(context, entry.value, trim, references === 'acked');
  if (ids.length === 0) return 0;
  context.keyspace.change(key, entry);
  for (const id of ids) {
    if (references === 'delref') release(context, key, entry, id);
    entry.value.trimOne(id);
  }
  context.notify('t', 'xtrim', key);
  return ids.length;
}

// --- XDELEX and XACKDEL ------------------------------------------------------------------------------------

function parseDeletion(args: readonly string[], from: number): { references: References; texts: string[] } {
  let references: References | null = null;
  let texts: string[] | null = null;
  const reader = new OptionReader(args, from);
  while (reader.left > 0) {
    const word = reader.word();
    if (references === null && isReferences(word)) references = word;
    else if (word === 'ids') {
      const length = reader.clamped(NO_ID_COUNT);
      if (length < 1) rejectWith(NO_ID_COUNT);
      if (length > reader.left) rejectWith('ERR The `numids` parameter must match the number of arguments');
      texts = Array.from({ length }, () => reader.value());
    } else rejectWith(SYNTAX_ERROR);
  }
  return { references: references ?? 'keepref', texts: texts ?? rejectWith(SYNTAX_ERROR) };
}

/** Deletes one entry if `references` allows it, and returns the reply code for that entry. */
function remove(
  context: Context,
  key: string,
  entry: Entry<Stream>,
  id: StreamId,
  references: References,
): number {
  const stream = entry.value;
  if (
    references === 'acked' &&
    (id > readByAll(context, stream) || holdersOf(context, stream, id).length > 0)
  )
    return STILL_NEEDED;
  if (references === 'delref') release(context, key, entry, id);
  if (!stream.has(id)) return NO_ENTRY;
  context.keyspace.change(key, entry);
  stream.delete(id);
  return DELETED;
}

function replyNone(count: number, reply: ReplyWriter): void {
  reply.array(count);
  for (let at = 0; at < count; at++) reply.integer(NO_ENTRY);
}

const runXdelex: Run = (context, args, reply) => {
  const [, key = ''] = args;
  const entry = entryAs(context, key, Stream);
  const { references, texts } = parseDeletion(args, 2);
  if (entry === undefined) return replyNone(texts.length, reply);
  const ids = parseIds(texts);
  const { size } = entry.value;
  reply.array(ids.length);
  for (const id of ids) reply.integer(remove(context, key, entry, id, references));
  if (entry.value.size < size) context.notify('t', 'xdel', key);
};

const runXackdel: Run = (context, args, reply) => {
  const [, key = '', name = ''] = args;
  const entry = readInWriteAs(context, key, Stream);
  const { references, texts } = parseDeletion(args, 3);
  if (entry?.value.group(name) === undefined) return replyNone(texts.length, reply);
  const ids = parseIds(texts);
  const { size } = entry.value;
  reply.array(ids.length);
  for (const id of ids) {
    const group = entry.value.group(name);
    if (group?.pendingOf(id) === undefined) {
      reply.integer(NO_ENTRY);
      continue;
    }
    context.keyspace.change(key, entry, true);
    entry.value.ownGroup(group).acknowledge(id);
    // An entry that had already been deleted is also reported as deleted.
    reply.integer(remove(context, key, entry, id, references) === STILL_NEEDED ? STILL_NEEDED : DELETED);
  }
  if (entry.value.size < size) context.notify('t', 'xdel', key);
};

const OPTIONS = '[KEEPREF|DELREF|ACKED] IDS <numids> <id> [<id> ...]';

const shared = {
  flags: ['write', 'fast'],
  clusterVersion: FORMAT_OF.newerCommands,
  since: '8.2.0',
  complexity: 'O(log N) per entry; with DELREF or ACKED per entry and group',
} as const;

export const streamDeletionCommands: readonly DataCommand[] = commandsOf('stream', [
  {
    ...shared,
    name: 'xdelex',
    arity: -5,
    keyUse: 'RW delete',
    usage: `<key> ${OPTIONS}`,
    summary:
      'Removes entries from a stream; DELREF also from all groups, ACKED only if all groups acknowledged them',
    run: runXdelex,
  },
  {
    ...shared,
    name: 'xackdel',
    arity: -6,
    keyUse: 'RW update delete',
    usage: `<key> <group> ${OPTIONS}`,
    summary: 'Acknowledges pending entries of a group, then removes them as XDELEX does',
    run: runXackdel,
  },
]);
