/**
 * Idempotent stream producers: XCFGSET, XIDMPRECORD, KVORUM.PRODUCERS, and the IDMP and IDMPAUTO options of
 * XADD.
 */
import { compare } from '../base/compare.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import type { DataCommand, Run } from '../command.ts';
import { clockTimeOf, type Context, entryAs, readAs } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { NO_SUCH_KEY, rejectWith, SYNTAX_ERROR } from '../errors.ts';
import type { Entry } from '../keyspace/entry.ts';
import { sha1OfAll } from '../scripts/sha1.ts';
import { formatId, parseId, type StreamId } from '../types/stream-id.ts';
import {
  type Message,
  SECONDS_DEFAULT,
  SECONDS_MAX,
  SIZE_DEFAULT,
  SIZE_MAX,
  StreamProducers,
} from '../types/stream-producers.ts';
import { Stream } from '../types/stream.ts';
import { clampedArgument, OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { INVALID_ID } from './stream-arguments.ts';

/**
 * Returns IDMPAUTO's idempotent ID for the field-value pairs that start at `args[from]`. The order of the
 * pairs does not affect it.
 */
export function nameOfContent(args: readonly string[], from: number): string {
  meter.require((OBJECT_BYTES + SLOT_BYTES) * (args.length - from));
  const pairs: [string, string][] = [];
  for (let at = from; at < args.length; at += 2) pairs.push([args[at] ?? '', args[at + 1] ?? '']);
  pairs.sort(([a, x], [b, y]) => compare(a, b) || compare(x, y));
  return sha1OfAll(pairs.flat());
}

/**
 * If the stream has already recorded this message, counts a duplicate and returns the ID of the original
 * entry.
 */
export function duplicateOf(
  context: Context,
  key: string,
  entry: Entry<Stream>,
  producer: string,
  name: string,
): StreamId | undefined {
  const { producers } = entry.value;
  const id = producers?.find(producer, name, context.now);
  if (producers === null || id === undefined) return undefined;
  context.keyspace.change(key, entry, true);
  producers.duplicates++;
  return id;
}

/** Records a new message. The caller must have marked the stream as modified. */
export function remember(stream: Stream, message: Message): void {
  const producers = (stream.producers ??= StreamProducers.create());
  producers.put(message);
  producers.added++;
}

const PARAMETERS: ReadonlyMap<string, { readonly max: number; readonly unit: string }> = new Map([
  ['IDMP-DURATION', { max: SECONDS_MAX, unit: 'seconds' }],
  ['IDMP-MAXSIZE', { max: SIZE_MAX, unit: 'entries' }],
]);

function parseParameters(args: readonly string[]): ReadonlyMap<string, number> {
  const given = new Map<string, number>();
  const reader = new OptionReader(args, 2);
  while (reader.left > 0) {
    const name = reader.word().toUpperCase();
    const parameter = PARAMETERS.get(name);
    if (parameter === undefined || reader.left === 0) rejectWith(SYNTAX_ERROR);
    if (given.has(name)) rejectWith(`ERR ${name} specified multiple times`);
    const value = reader.clamped();
    if (value < 1 || value > parameter.max)
      rejectWith(`ERR ${name} must be between 1 and ${parameter.max} ${parameter.unit}`);
    given.set(name, value);
  }
  return given.size > 0 ? given : rejectWith('ERR At least one parameter must be specified');
}

const runXcfgset: Run = (context, args, reply) => {
  const [, key = ''] = args;
  const entry = entryAs(context, key, Stream) ?? rejectWith(NO_SUCH_KEY);
  const given = parseParameters(args);
  const before = entry.value.producers ?? { seconds: SECONDS_DEFAULT, sizeMax: SIZE_DEFAULT };
  const seconds = given.get('IDMP-DURATION') ?? before.seconds;
  const sizeMax = given.get('IDMP-MAXSIZE') ?? before.sizeMax;
  if (seconds !== before.seconds || sizeMax !== before.sizeMax) {
    context.keyspace.change(key, entry, true);
    const producers = (entry.value.producers ??= StreamProducers.create());
    producers.clear();
    producers.seconds = seconds;
    producers.sizeMax = sizeMax;
  }
  reply.ok();
};

const runXidmprecord: Run = (context, args, reply) => {
  const [, key = '', producer = '', name = '', text = ''] = args;
  const id = parseId(text) ?? rejectWith(INVALID_ID);
  if (producer === '') rejectWith('ERR producer ID must be non-empty');
  if (name === '') rejectWith('ERR idempotent ID must be non-empty');
  const entry = entryAs(context, key, Stream) ?? rejectWith(NO_SUCH_KEY);
  const stream = entry.value;
  if (!stream.has(id)) rejectWith('ERR No such message in stream');
  const known = stream.producers?.find(producer, name, clockTimeOf(context));
  if (known === undefined) {
    context.keyspace.change(key, entry, true);
    stream.producers?.expire(clockTimeOf(context));
    remember(stream, { producer, name, id });
  } else if (known !== id) rejectWith('ERR IID already exists for this producer with a different stream ID');
  reply.ok();
};

/** Bounds the work of one call of KVORUM.PRODUCERS. */
const LISTED_MESSAGES_MAX = 100;

/** Includes expired messages, so that offsets change only when the stream does. */
const runProducers: Run = (context, args, reply) => {
  const [offset, count] = [clampedArgument(args[2]), clampedArgument(args[3])];
  if (offset < 0 || count < 0) rejectWith('ERR the offset and the count must not be negative');
  const messages = readAs(context, args[1] ?? '', Stream)?.producers?.messages;
  if (messages === undefined || offset >= messages.size || count === 0) return reply.array(0);
  const length = Math.min(count, LISTED_MESSAGES_MAX, messages.size - offset);
  reply.array(length);
  messages.visit(offset, offset + length, ({ producer, name, id }) => {
    reply.array(3);
    for (const text of [producer, name, formatId(id)]) reply.bulk(text);
  });
};

const shared = { keyUse: 'RW update', clusterVersion: FORMAT_OF.redis8, since: '8.6.0' } as const;

export const streamProducerCommands: readonly DataCommand[] = commandsOf('stream', [
  {
    ...shared,
    name: 'xcfgset',
    arity: -2,
    flags: ['write', 'fast'],
    takesLittle: true,
    usage: '<key> [IDMP-DURATION <duration>] [IDMP-MAXSIZE <maxsize>]',
    summary:
      'Sets how long a stream remembers idempotent IDs, and how many per producer; a change clears all recorded IDs',
    complexity: 'O(1)',
    run: runXcfgset,
  },
  {
    ...shared,
    name: 'xidmprecord',
    arity: 5,
    flags: ['write', 'denyoom', 'fast'],
    usage: '<key> <pid> <iid> <id>',
    summary: 'Records the idempotent ID of an existing entry, as the append-only files of Redis do',
    complexity: 'O(log N)',
    run: runXidmprecord,
  },
  {
    name: 'kvorum.producers',
    arity: 4,
    flags: ['readonly', 'fast', 'noscript'],
    clusterVersion: FORMAT_OF.producerLists,
    since: '7.0.0',
    usage: '<key> <offset> <count>',
    summary:
      'Returns up to 100 idempotent IDs of a stream as arguments for XIDMPRECORD, the oldest first; some may have expired',
    complexity: 'O(log N)',
    run: runProducers,
  },
]);
