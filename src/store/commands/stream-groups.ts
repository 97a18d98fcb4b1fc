/** XGROUP and XACK: consumer groups and acknowledgements. For pending entries, see `stream-pending.ts`. */
import type { DataCommand, Estimate, Run } from '../command.ts';
import { clockTimeOf, changeAs, type Context, entryAs, readInWriteAs } from '../context.ts';
import { wrongSubcommand, rejectWith } from '../errors.ts';
import { type Integer } from '../base/integer.ts';
import type { Entry } from '../keyspace/entry.ts';
import { ELEMENT_STEPS } from '../estimate.ts';
import { payForElements } from '../scripts/costs.ts';
import { type StreamGroup, UNKNOWN_READS, NEVER_ACTIVE } from '../types/stream-group.ts';
import { MAX_ID, parseId, type StreamId, ZERO_ID } from '../types/stream-id.ts';
import { Stream } from '../types/stream.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { INVALID_ID, noSuchGroup, parseIds } from './stream-arguments.ts';
import { followsRedis8 } from '../entry-format.ts';

const KEY_NEEDED =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the ' +
  'MKSTREAM option to create an empty stream automatically.';

interface GroupOptions {
  readonly create: boolean;
  readonly entriesRead: Integer;
}

/** Parses the arguments that follow the ID in XGROUP CREATE and SETID. */
function parseOptions(args: readonly string[]): GroupOptions {
  const creates = (args[1] ?? '').toLowerCase() === 'create';
  let create = false;
  let entriesRead: Integer = UNKNOWN_READS;
  const reader = new OptionReader(args, 5);
  while (reader.left > 0) {
    const option = reader.word();
    if (creates && option === 'mkstream') create = true;
    else if (option === 'entriesread' && reader.left > 0) {
      entriesRead = reader.integer();
      if (entriesRead < 0 && entriesRead !== UNKNOWN_READS)
        rejectWith('ERR value for ENTRIESREAD must be positive or -1');
    } else rejectWith(wrongSubcommand(args));
  }
  return { create, entriesRead };
}

/** A group can't have read more entries than were added. */
function entriesReadOf(context: Context, { entriesAdded }: Stream, { entriesRead }: GroupOptions): Integer {
  return followsRedis8(context) && entriesRead > entriesAdded ? entriesAdded : entriesRead;
}

/** Returns the stream and the group of a subcommand that needs both. */
function groupEntry(context: Context, args: readonly string[]): { entry: Entry<Stream>; group: StreamGroup } {
  const [, , key = '', name = ''] = args;
  const entry = entryAs(context, key, Stream) ?? rejectWith(KEY_NEEDED);
  return { entry, group: entry.value.group(name) ?? rejectWith(noSuchGroup(name, key)) };
}

/** Maximum number of arguments of XGROUP CREATE, with each option once. */
const CREATE_ARGUMENTS_MAX = 8;

const runCreate: Run = (context, args, reply) => {
  const [, , key = '', name = '', text = ''] = args;
  const options = parseOptions(args);
  const entry = entryAs(context, key, Stream);
  if (entry === undefined && !options.create) rejectWith(KEY_NEEDED);
  if (args.length > CREATE_ARGUMENTS_MAX) rejectWith(wrongSubcommand(args));
  const id = text === '$' ? (entry?.value.lastId ?? ZERO_ID) : parseId(text);
  if (id === undefined) rejectWith(INVALID_ID);
  if (entry?.value.group(name) !== undefined) rejectWith('BUSYGROUP Consumer Group name already exists');
  if (entry !== undefined) context.keyspace.change(key, entry, true);
  const stream = entry?.value ?? changeAs(context, key, Stream);
  stream.createGroup(name, id, entriesReadOf(context, stream, options));
  context.notify('t', 'xgroup-create', key);
  reply.ok();
};

/** Parses an id for XGROUP SETID, which also accepts `-` and `+`. */
function parsePosition(text: string, lastId: StreamId): StreamId | undefined {
  if (text === '$') return lastId;
  if (text === '-') return ZERO_ID;
  return text === '+' ? MAX_ID : parseId(text);
}

const runSetId: Run = (context, args, reply) => {
  const [, , key = '', , text = ''] = args;
  const options = parseOptions(args);
  const found = groupEntry(context, args);
  if (args.length !== 5 && args.length !== 7) rejectWith(wrongSubcommand(args));
  const { entry } = found;
  const id = parsePosition(text, entry.value.lastId) ?? rejectWith(INVALID_ID);
  context.keyspace.change(key, entry, true);
  const group = entry.value.ownGroup(found.group);
  group.lastId = id;
  group.entriesRead = entriesReadOf(context, entry.value, options);
  context.notify('t', 'xgroup-setid', key);
  reply.ok();
};

const runDestroy: Run = (context, args, reply) => {
  const [, , key = '', name = ''] = args;
  const entry = entryAs(context, key, Stream) ?? rejectWith(KEY_NEEDED);
  const group = entry.value.group(name);
  if (group === undefined) return reply.integer(0);
  // This change must wake blocked clients; otherwise those blocked on the group would keep waiting.
  context.keyspace.change(key, entry);
  entry.value.removeGroup(group);
  context.notify('t', 'xgroup-destroy', key);
  reply.integer(1);
};

const runCreateConsumer: Run = (context, args, reply) => {
  const [, , key = '', , consumer = ''] = args;
  const { entry, group } = groupEntry(context, args);
  if (group.consumer(consumer) !== undefined) return reply.integer(0);
  context.keyspace.change(key, entry, true);
  recordConsumerSeen(context, key, entry.value.ownGroup(group), consumer);
  reply.integer(1);
};

const runDeleteConsumer: Run = (context, args, reply) => {
  const [, , key = '', , consumer = ''] = args;
  const { entry, group } = groupEntry(context, args);
  if (group.consumer(consumer) === undefined) return reply.integer(0);
  context.keyspace.change(key, entry, true);
  const pending = entry.value.ownGroup(group).removeConsumer(consumer) ?? 0;
  payForElements(context, pending);
  context.notify('t', 'xgroup-delconsumer', key);
  reply.integer(pending);
};

const pendingOfConsumer: Estimate = (_command, [, , key = '', group = '', consumer = ''], keyspace) => {
  const value = keyspace.peek(key)?.value;
  const pending = value instanceof Stream ? value.group(group)?.consumer(consumer)?.pending : undefined;
  return ELEMENT_STEPS * (pending?.size ?? 0);
};

/**
 * Updates a consumer's last-seen time, and creates the consumer if it is missing. The group must be writable
 * (see `ownGroup`). `isActive`: the consumer receives an entry that becomes pending.
 */
export function recordConsumerSeen(
  context: Context,
  key: string,
  group: StreamGroup,
  consumer: string,
  isActive = false,
): void {
  const now = clockTimeOf(context);
  const activeAt = isActive || !followsRedis8(context) ? now : group.consumer(consumer)?.activeAt;
  if (group.markSeen(consumer, now, activeAt ?? NEVER_ACTIVE))
    context.notify('t', 'xgroup-createconsumer', key);
}

const runXack: Run = (context, args, reply) => {
  const [, key = '', name = ''] = args;
  const entry = readInWriteAs(context, key, Stream);
  const group = entry?.value.group(name);
  if (entry === undefined || group === undefined) return reply.integer(0);
  const ids = parseIds(args.slice(3));
  const known = ids.filter((id) => group.pendingOf(id) !== undefined);
  if (known.length === 0) return reply.integer(0);
  context.keyspace.change(key, entry, true);
  const own = entry.value.ownGroup(group);
  // The arguments may list an ID twice.
  reply.integer(known.reduce((count, id) => count + (own.acknowledge(id) ? 1 : 0), 0));
};

export const streamGroupCommands: readonly DataCommand[] = commandsOf('stream', [
  {
    name: 'xack',
    onFullDisk: 'accepted',
    direct: 'bounded',
    arity: -4,
    flags: ['write', 'fast'],
    keyUse: 'RW update',
    usage: '<key> <group> <id> [<id> ...]',
    summary: 'Acknowledges entries: removes them from the pending entries of a consumer group',
    since: '5.0.0',
    complexity: 'O(log N) per id',
    run: runXack,
  },
]);

const shared = {
  keys: { first: 2, last: 2, step: 1 },
  since: '5.0.0',
} as const;

export const streamGroupSubcommands: readonly DataCommand[] = commandsOf('stream', [
  {
    ...shared,
    name: 'xgroup|create',
    direct: 'short',
    usage: '<key> <groupname> <id>|$ [MKSTREAM] [ENTRIESREAD <entries-read>]',
    arity: -5,
    flags: ['write', 'denyoom'],
    keyUse: 'RW insert',
    summary:
      'Creates a consumer group that reads the entries after the given ID; MKSTREAM creates a missing stream.',
    complexity: 'O(log N)',
    run: runCreate,
  },
  {
    ...shared,
    name: 'xgroup|createconsumer',
    direct: 'short',
    usage: '<key> <groupname> <consumername>',
    arity: 5,
    flags: ['write', 'denyoom'],
    keyUse: 'RW insert',
    summary: 'Adds a consumer to a group.',
    since: '6.2.0',
    complexity: 'O(log N)',
    run: runCreateConsumer,
  },
  {
    ...shared,
    name: 'xgroup|delconsumer',
    estimate: pendingOfConsumer,
    usage: '<key> <groupname> <consumername>',
    arity: 5,
    flags: ['write'],
    keyUse: 'RW delete',
    summary: 'Removes a consumer and its pending entries from a consumer group.',
    complexity: 'O(M log N) where M entries are pending for it',
    run: runDeleteConsumer,
  },
  {
    ...shared,
    name: 'xgroup|destroy',
    direct: 'short',
    usage: '<key> <groupname>',
    arity: 4,
    flags: ['write'],
    keyUse: 'RW delete',
    summary: 'Removes a consumer group with its consumers and pending entries.',
    complexity: 'O(N) in its consumers',
    run: runDestroy,
  },
  {
    ...shared,
    name: 'xgroup|setid',
    direct: 'short',
    feeds: 'any',
    usage: '<key> <groupname> <id>|$ [ENTRIESREAD <entries-read>]',
    arity: -5,
    flags: ['write'],
    keyUse: 'RW update',
    summary: 'Sets the ID after which a consumer group continues to read.',
    complexity: 'O(log N)',
    run: runSetId,
  },
]);
