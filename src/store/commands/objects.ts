/** OBJECT and MEMORY USAGE: metadata about a key. These commands do not count as an access to the key. */
import type { DataCommand, Run } from '../command.ts';
import type { Context } from '../context.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf, ONE_NODE } from './rows.ts';
import { SYNTAX_ERROR, rejectWith } from '../errors.ts';
import { parseInteger } from '../base/integer.ts';
import type { Entry } from '../keyspace/entry.ts';
import type { ReplyWriter } from '../reply.ts';
import type { Value } from '../types/value.ts';
import { followsRedis8 } from '../entry-format.ts';
import { List } from '../types/list.ts';
import { MemberSet } from '../types/set.ts';
import { LISTPACK_BYTES, stringBytes } from '../types/listpack.ts';
import { meter } from '../base/meter.ts';
import { VISIT_STEPS } from '../base/steps.ts';

/** Up to this length, Redis stores a string and its header in one allocation (`embstr`). */
const EMBEDDED_BYTES_MAX = 44;
/** Redis shares one object per integer below this limit among all keys. */
const SHARED_INTEGERS = 10_000;
/** The reference count that Redis reports for a shared integer. */
const SHARED_REFERENCES = 2_147_483_647;

/** Redis's default size limits for encoding a list or a set as a single listpack. */
const LIST_BYTES_MAX = 8192;
const SET_MEMBERS_MAX = 128;
const MEMBER_BYTES_MAX = 64;

/** Whether the value is a list, or a set that is not an intset, and is small enough for a listpack. */
function fitsListpack(value: Value): boolean {
  let fits = false;
  if (value instanceof List) {
    meter.work(VISIT_STEPS * Math.min(value.size, LIST_BYTES_MAX / 8));
    let bytes = LISTPACK_BYTES;
    value.visit(0, value.size, (element) => (fits = (bytes += stringBytes(element)) <= LIST_BYTES_MAX));
  } else if (value instanceof MemberSet && value.encoding !== 'intset' && value.size <= SET_MEMBERS_MAX)
    value.visit((name) => (fits = name.length <= MEMBER_BYTES_MAX));
  return fits;
}

/**
 * Returns the encoding that Redis chooses when the value is first set. Redis itself changes the encoding
 * after an APPEND or an in-place write to the string.
 */
function encodingOf(context: Context, value: Value): string {
  if (followsRedis8(context) && fitsListpack(value)) return 'listpack';
  if (typeof value !== 'string') return value.encoding;
  if (parseInteger(value) !== undefined) return 'int';
  return value.length <= EMBEDDED_BYTES_MAX ? 'embstr' : 'raw';
}

function referencesOf(value: Value): number {
  const integer = typeof value === 'string' ? parseInteger(value) : undefined;
  return integer !== undefined && integer >= 0 && integer < SHARED_INTEGERS ? SHARED_REFERENCES : 1;
}

/** Creates the handler of a subcommand that describes a key. Replies with null if the key is missing. */
function describeKey(describe: (context: Context, entry: Entry, reply: ReplyWriter) => void): Run {
  return (context, args, reply) => {
    const entry = context.keyspace.find(args[2] ?? '', context.now);
    if (entry === undefined) reply.bulk(null);
    else describe(context, entry, reply);
  };
}

function evictsByFrequency(context: Context): boolean {
  return context.meta.get('settings', 'maxmemory-policy')?.endsWith('-lfu') ?? false;
}

const SWITCHING =
  'Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.';

const runIdleTime = describeKey((context, { usage }, reply) => {
  if (evictsByFrequency(context))
    reply.error(`ERR An LFU maxmemory policy is selected, idle time not tracked. ${SWITCHING}`);
  else reply.integer(context.keyspace.usage.idleSeconds(usage));
});

const runFrequency = describeKey((context, { usage }, reply) => {
  if (evictsByFrequency(context)) reply.integer(context.keyspace.usage.frequency(usage));
  else reply.error(`ERR An LFU maxmemory policy is not selected, access frequency not tracked. ${SWITCHING}`);
});

const runMemoryUsage: Run = (context, args, reply) => {
  const [, , key = ''] = args;
  const reader = new OptionReader(args, 3);
  // SAMPLES has no effect, because the size is updated whenever an element is added or removed.
  while (reader.left > 0) if (reader.word() !== 'samples' || reader.integer() < 0) rejectWith(SYNTAX_ERROR);
  const entry = context.keyspace.find(key, context.now);
  if (entry === undefined) reply.bulk(null);
  else reply.integer(context.keyspace.bytesOf(entry));
};

// --- The table ---------------------------------------------------------------------------------------------

const shared = {
  estimate: null,
  arity: 3,
  flags: ['readonly'],
  keyUse: 'RO',
  keys: { first: 2, last: 2, step: 1 },
  usage: '<key>',
  since: '2.2.3',
  complexity: 'O(1)',
} as const;

export const objectSubcommands: readonly DataCommand[] = commandsOf('generic', [
  {
    ...shared,
    name: 'object|encoding',
    summary: 'Returns the encoding that Redis would choose for the value of a key.',
    differs:
      'Returns the encoding that Redis chooses when the value is set; in Redis it also depends on earlier values.',
    run: describeKey((context, { value }, reply) => reply.bulk(encodingOf(context, value))),
  },
  {
    ...shared,
    name: 'object|refcount',
    summary: 'Returns how many references Redis would have to the value of a key.',
    differs: 'Depends on the value alone.',
    run: describeKey((_context, { value }, reply) => reply.integer(referencesOf(value))),
  },
  {
    ...shared,
    name: 'object|idletime',
    replyVaries: true,
    summary: 'Returns the seconds since this node last accessed a key.',
    differs: ONE_NODE,
    run: runIdleTime,
  },
  {
    ...shared,
    name: 'object|freq',
    replyVaries: true,
    summary: 'Returns how often this node has accessed a key, on a logarithmic scale.',
    differs: ONE_NODE,
    since: '4.0.0',
    run: runFrequency,
  },
]);

export const memorySubcommands: readonly DataCommand[] = commandsOf('server', [
  {
    ...shared,
    name: 'memory|usage',
    arity: -3,
    usage: '<key> [SAMPLES <count>]',
    summary: 'Estimates the memory that a key and its value use, in bytes.',
    differs: 'Estimates the memory that V8 uses.',
    since: '4.0.0',
    run: runMemoryUsage,
  },
]);
