/** XINFO: information about a stream, its consumer groups and their consumers. */
import type { DataCommand, Run } from '../command.ts';
import { type Context, readAs } from '../context.ts';
import { NO_SUCH_KEY, rejectWith, wrongSubcommand } from '../errors.ts';
import { clampInteger } from '../base/integer.ts';
import { replyFields, type ReplyWriter } from '../reply.ts';
import { payForElements } from '../scripts/costs.ts';
import {
  type Consumer,
  type ReadonlyPending,
  type StreamGroup,
  UNKNOWN_READS,
  NEVER_ACTIVE,
} from '../types/stream-group.ts';
import { formatId, MAX_ID, ZERO_ID } from '../types/stream-id.ts';
import { lagOf, lagBeforeFormat8 } from '../types/stream-lag.ts';
import type { StreamEntry } from '../types/stream-entries.ts';
import { Stream } from '../types/stream.ts';
import { integerArgument } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { noSuchGroup } from './stream-arguments.ts';
import { replyEntries, replyEntry, replyId } from './stream-replies.ts';
import { followsRedis8 } from '../entry-format.ts';
import { wholeValues } from '../estimate.ts';
import { StreamProducers } from '../types/stream-producers.ts';

/** Returns the stream that the arguments refer to. Rejects a missing key. */
function streamOf(context: Context, args: readonly string[]): Stream {
  return readAs(context, args[2] ?? '', Stream) ?? rejectWith(NO_SUCH_KEY);
}

function replyProgress(context: Context, reply: ReplyWriter, stream: Stream, group: StreamGroup): void {
  replyFields(reply, {
    'last-delivered-id': formatId(group.lastId),
    'entries-read': group.entriesRead === UNKNOWN_READS ? null : group.entriesRead,
    lag: (followsRedis8(context) ? lagOf : lagBeforeFormat8)(stream, group),
  });
}

// --- STREAM ------------------------------------------------------------------------------------------------

const FULL_COUNT_DEFAULT = 10;
/** The estimate for a call without FULL. */
const SUMMARY_STEPS = 10_000;

/**
 * Returns how many items of each list XINFO STREAM FULL shows, where 0 means all. Returns null without FULL.
 */
function parseFull(args: readonly string[]): number | null {
  const [, , , full, option, text] = args;
  if (full === undefined) return null;
  if (full.toLowerCase() !== 'full' || (args.length !== 4 && args.length !== 6))
    rejectWith(wrongSubcommand(args));
  if (text === undefined) return FULL_COUNT_DEFAULT;
  if (option?.toLowerCase() !== 'count') rejectWith(wrongSubcommand(args));
  const count = integerArgument(text);
  return count < 0 ? FULL_COUNT_DEFAULT : clampInteger(count);
}

function replyEdge(reply: ReplyWriter, name: string, entry: StreamEntry | undefined): void {
  reply.bulk(name);
  if (entry === undefined) reply.bulk(null);
  else replyEntry(reply, entry);
}

const NO_PRODUCERS = new StreamProducers();

function replyProducers(context: Context, producers: StreamProducers, reply: ReplyWriter): void {
  payForElements(context, producers.messages.size);
  const counts = producers.count(context.now);
  replyFields(reply, {
    'idmp-duration': producers.seconds,
    'idmp-maxsize': producers.sizeMax,
    'pids-tracked': counts.producers,
    'iids-tracked': counts.messages,
    'iids-added': producers.added,
    'iids-duplicates': producers.duplicates,
  });
}

const runStream: Run = (context, args, reply) => {
  const stream = streamOf(context, args);
  const count = parseFull(args);
  payForElements(context, stream.nodes.size);
  const hasProducers = followsRedis8(context);
  reply.map((count === null ? 10 : 9) + (hasProducers ? 6 : 0));
  replyFields(reply, {
    length: stream.size,
    'radix-tree-keys': stream.nodes.size,
    'radix-tree-nodes': stream.radixNodes,
    'last-generated-id': formatId(stream.lastId),
    'max-deleted-entry-id': formatId(stream.maxDeletedId),
    'entries-added': stream.entriesAdded,
    'recorded-first-entry-id': formatId(stream.firstId),
  });
  if (hasProducers) replyProducers(context, stream.producers ?? NO_PRODUCERS, reply);
  if (count !== null) return replyFull(context, stream, count, reply);
  replyFields(reply, { groups: stream.groups.size });
  replyEdge(reply, 'first-entry', stream.get(stream.firstId));
  replyEdge(reply, 'last-entry', stream.get(stream.topId));
};

function replyFull(context: Context, stream: Stream, count: number, reply: ReplyWriter): void {
  const entries = stream.range(ZERO_ID, MAX_ID, count);
  reply.bulk('entries');
  replyEntries(reply, entries);
  reply.bulk('groups');
  reply.array(stream.groups.size);
  stream.groups.visit(0, stream.groups.size, (group) => replyFullGroup(context, stream, group, count, reply));
}

function replyFullGroup(
  context: Context,
  stream: Stream,
  group: StreamGroup,
  count: number,
  reply: ReplyWriter,
): void {
  const { name, consumers, pending, released } = group;
  reply.map(released.size > 0 ? 8 : 7);
  replyFields(reply, { name });
  replyProgress(context, reply, stream, group);
  replyFields(reply, { 'pel-count': pending.size });
  // Without XNACK, the reply stays that of Redis 8.6, the version that clients are told.
  if (released.size > 0) replyFields(reply, { 'nacked-count': released.size });
  replyFullPending(reply, pending, count, true);
  reply.bulk('consumers');
  reply.array(consumers.size);
  consumers.visit(0, consumers.size, (consumer) => {
    reply.map(followsRedis8(context) ? 5 : 4);
    replyFields(reply, { name: consumer.name, 'seen-time': consumer.seenAt });
    if (followsRedis8(context)) replyFields(reply, { 'active-time': consumer.activeAt });
    replyFields(reply, { 'pel-count': consumer.pending.size });
    replyFullPending(reply, consumer.pending, count, false);
  });
}

function replyFullPending(reply: ReplyWriter, pending: ReadonlyPending, count: number, ofAll: boolean): void {
  const shown = count === 0 ? pending.size : Math.min(count, pending.size);
  reply.bulk('pending');
  reply.array(shown);
  pending.visit(0, shown, ({ id, consumer, deliveredAt, deliveries }) => {
    reply.array(ofAll ? 4 : 3);
    replyId(reply, id);
    if (ofAll) reply.bulk(consumer);
    reply.integer(deliveredAt);
    reply.integer(deliveries);
  });
}

// --- GROUPS and CONSUMERS ----------------------------------------------------------------------------------

const runGroups: Run = (context, args, reply) => {
  const stream = streamOf(context, args);
  const { groups } = stream;
  reply.array(groups.size);
  groups.visit(0, groups.size, (group) => {
    reply.map(6);
    replyFields(reply, { name: group.name, consumers: group.consumers.size, pending: group.pending.size });
    replyProgress(context, reply, stream, group);
  });
};

const runConsumers: Run = (context, args, reply) => {
  const stream = streamOf(context, args);
  const [, , key = '', name = ''] = args;
  const consumers = stream.group(name)?.consumers ?? rejectWith(noSuchGroup(name, key));
  reply.array(consumers.size);
  consumers.visit(0, consumers.size, ({ name: consumer, pending, seenAt, activeAt }: Consumer) => {
    reply.map(followsRedis8(context) ? 4 : 3);
    replyFields(reply, { name: consumer, pending: pending.size, idle: Math.max(0, context.now - seenAt) });
    if (!followsRedis8(context)) return;
    const inactive = activeAt === NEVER_ACTIVE ? NEVER_ACTIVE : Math.max(0, context.now - activeAt);
    replyFields(reply, { inactive });
  });
};

const shared = {
  flags: ['readonly'],
  keys: { first: 2, last: 2, step: 1 },
  since: '5.0.0',
} as const;

export const streamInfoSubcommands: readonly DataCommand[] = commandsOf('stream', [
  {
    ...shared,
    name: 'xinfo|stream',
    estimate: (command, args, keyspace) =>
      args.length > 3 ? wholeValues(command, args, keyspace) : SUMMARY_STEPS,
    usage: '<key> [FULL [COUNT <count>]]',
    arity: -3,
    summary: 'Describes a stream; FULL adds its entries, consumer groups and consumers.',
    complexity: 'O(log N); with FULL, O(N) in what it returns',
    run: runStream,
  },
  {
    ...shared,
    name: 'xinfo|groups',
    usage: '<key>',
    arity: 3,
    summary: 'Lists the consumer groups of a stream.',
    complexity: 'O(N) in the groups',
    run: runGroups,
  },
  {
    ...shared,
    name: 'xinfo|consumers',
    usage: '<key> <groupname>',
    arity: 4,
    summary: 'Lists the consumers of a consumer group.',
    complexity: 'O(N) in the consumers',
    run: runConsumers,
  },
]);
