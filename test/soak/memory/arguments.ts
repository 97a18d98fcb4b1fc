/**
 * Derives requests from the command table. The usage of a command gives the order of its arguments, the key
 * specifications say which are keys, and the name of any other argument selects its values.
 */
import { partsOf, type Part } from '../../../src/server/commands/syntax.ts';
import type { CommandSpec } from '../../../src/store/command.ts';
import { hasKeys, keyReferences } from '../../../src/store/key-specs.ts';
import { sha1 } from '../../../src/store/scripts/sha1.ts';
import type { Random } from '../../sim/random.ts';
import { CONSUMER, elementOf, GROUP, type Source, WIDE_BYTES, workOf } from './data.ts';
import * as payloads from './payloads.ts';

/** At the end of an argument: replaced by the number of the call when a request is repeated. */
export const CALL_NUMBER = '@i';
export const USER = 'user';
export const KNOWN_SCRIPT = 'return 1';

/** The lease that requests name. Its ID is known only once it is granted. */
export const lease = { id: '1' };

export interface Limits {
  /** Approximate size of a request. */
  readonly bytes: number;
  /** Elements that a request may visit, see `workOf`. */
  readonly work: number;
}

interface Context {
  readonly random: Random;
  readonly command: CommandSpec;
  readonly source: Source;
  /** Approximate size of one argument. */
  readonly bytes: number;
}

/**
 * Generates the value of a named argument, once per request. Returns the value, or for a repeated argument a
 * function from the repetition's index to the value.
 */
type Values = (context: Context) => string | ((index: number) => string);

const oneOf =
  (choices: string): Values =>
  ({ random }) =>
    random.pick(choices.split(' '));

const payload =
  (make: (random: Random, bytes: number) => string): Values =>
  ({ random, bytes }) =>
    make(random, bytes);

const count: Values = ({ random, source }) =>
  String(
    random.pick([0, 1, 2, source.elements, Math.floor(random.spread(1e4, 5e9)), 2 ** 31 - 1, 2 ** 53 - 1]),
  );

const element: Values = ({ random, source, bytes }) => {
  const existing = source.shape !== 'wide' || bytes >= WIDE_BYTES ? source : ({ shape: 'words' } as const);
  const padded = (size: number) => (index: number) => String(index).padEnd(size, 'y') + CALL_NUMBER;
  return random.pick<ReturnType<Values>>([
    '',
    elementOf(existing, 1),
    (index) => elementOf(existing, index),
    (index) => String(index),
    (index) => index.toString(36) + CALL_NUMBER,
    padded(Math.min(bytes, WIDE_BYTES)),
    padded(bytes),
  ]);
};

/** The start (0) or end (1) of a range that usually covers the whole source. */
const bound =
  (side: 0 | 1): Values =>
  (context) => {
    const { name, group } = context.command;
    if (group === 'stream' || name.includes('lex')) return ['-', '+'][side]!;
    if (name.includes('score') || name === 'zcount') return ['-inf', '+inf'][side]!;
    return context.random.chance(0.9) ? ['0', '-1'][side]! : count(context);
  };

const streamId: Values = ({ random, command }) =>
  command.name.startsWith('xread')
    ? random.pick(['0', '>'])
    : random.pick<ReturnType<Values>>(['0', '1', '999999999', (index) => String(index + 1)]);

const seconds = oneOf('1 3600 3600 4000000000');

/**
 * Value generators by argument name, optionally qualified by a command or group. Other arguments get a
 * collection element or a count.
 */
const VALUES: Readonly<Record<string, Values>> = {
  count: (context) =>
    context.command.name.includes('rand') && context.random.chance(0.7)
      ? `-${count(context) as string}`
      : count(context),
  offset: (context) =>
    context.random.chance(0.5) ? String(Math.floor(context.random.spread(1, 5e9))) : count(context),
  capacity: ({ random }) => String(Math.floor(random.spread(1, 1e10))),
  ...named('value element member item message pivot arg', element),
  field: (context) => (context.random.chance(0.3) ? '1' : element(context)),
  ...named('start min', bound(0)),
  ...named('end stop max', bound(1)),
  ...named('seconds milliseconds', seconds),
  'unix-time-seconds': oneOf('1 4000000000'),
  'unix-time-milliseconds': oneOf('1 4000000000000'),
  ...named('increment decrement weight rank bit number iterator client-id sequence', oneOf('1')),
  ...named('cursor ttl min-idle-time slot start-slot end-slot numreplicas numlocal', oneOf('0')),
  ...named('index index1 index2 db destination-db', oneOf('0 1')),
  ...named('integer lowerbound upperbound', oneOf('1 1 9223372036854775807')),
  float: oneOf('0.5 1e4932'),
  score: () => (index) => String(index % 1000),
  pattern: ({ random, command, bytes }) =>
    command.name.startsWith('sort')
      ? random.pick(['#', '#', 'nosort', 'out*', 'hash:large*->1'])
      : random.pick<ReturnType<Values>>(['*', '*'.repeat(Math.min(bytes, 1000)), (index) => `${index}*`]),
  // A tiny timeout, so that blocking commands return.
  timeout: oneOf('0.001'),
  ...named('wait:timeout waitaof:timeout client|pause:timeout stream:milliseconds', oneOf('1')),
  type: oneOf('string hash'),
  longitude:
    ({ random }) =>
    () =>
      (2 * random.next() - 0.5).toFixed(3),
  latitude:
    ({ random }) =>
    () =>
      (2 * random.next() - 1).toFixed(3),
  ...named('radius width height', oneOf('1 20000 20000000')),
  'geo:member': (context) => (context.random.chance(0.5) ? elementOf(context.source, 1) : element(context)),
  encoding: oneOf('u1 u8 i64'),
  'bitmap:value': oneOf('0 1'),
  'error-rate': oneOf('0.5 0.01 1e-9 1e-300'),
  expansion: oneOf('1 2 32768'),
  data: payload(payloads.filterHeader),
  path: payload(payloads.jsonPath),
  'json:value': payload(payloads.jsonValue),
  'json:type': oneOf('FP16 FP64'),
  'serialized-value': payload(payloads.dump),
  'scripting:serialized-value': payload(payloads.librariesDump),
  script: payload(payloads.script),
  sha1: () => sha1(KNOWN_SCRIPT),
  function: () => payloads.FUNCTION,
  'function-code': payload(payloads.newLibrary),
  'library-name': () => payloads.LIBRARY,
  ...named('stream:id last-id', streamId),
  ...named('group groupname', (context) => (context.random.chance(0.7) ? GROUP : element(context))),
  ...named('consumer consumername', (context) => (context.random.chance(0.5) ? CONSUMER : element(context))),
  ...named('pid iid', (context) => (context.random.chance(0.5) ? 'producer' : element(context))),
  ...named('duration maxsize', oneOf('1 100 10000')),
  username: () => USER,
  rule: ({ random }) =>
    random.pick<ReturnType<Values>>([
      '(+@all)',
      '()',
      ...['~', '&', '>', '+select|'].map((prefix) => (index: number) => prefix + index),
    ]),
  ...named('command command-name', oneOf('get mget set')),
  section: oneOf('everything'),
  protover: oneOf('2 3'),
  parameter: oneOf('slowlog-max-len'),
  'config|set:value': oneOf('128'),
  metric: oneOf('key-count'),
  lease: () => lease.id,
  'lock:limit': oneOf('1 1 10000'),
  'kvorum.lock:milliseconds': oneOf('1'),
  token: oneOf('1'),
};

function named(names: string, values: Values): Record<string, Values> {
  return Object.fromEntries(names.split(' ').map((name) => [name, values]));
}

function valuesOf(name: string, context: Context): ReturnType<Values> {
  const { command, random } = context;
  const known = VALUES[`${command.name}:${name}`] ?? VALUES[`${command.group}:${name}`] ?? VALUES[name];
  return (known ?? random.pick([element, count]))(context);
}

/** Chooses among the options of a usage. A repeated group stays one item. */
function choose(random: Random, parts: readonly Part[]): (Part | Part[])[] {
  return parts.flatMap((part) => {
    if (part.kind !== 'choice') return [part];
    if (part.optional && !part.repeated && random.chance(0.6)) return [];
    const chosen = choose(random, random.pick(part.alternatives));
    return part.repeated ? [chosen.flat()] : chosen;
  });
}

/**
 * Names of arguments that multiply a request's work: each repetition may visit every element of a large
 * value.
 */
const MULTIPLIES = /key|path|pattern/;

export interface Generated {
  readonly args: readonly string[];
  /** Elements that the request may visit. */
  readonly work: number;
}

const REQUEST_BYTES_MAX = 256 * 2 ** 20;

/** Returns a request for the command. It is not always valid. The first source is the largest. */
export function generate(
  random: Random,
  command: CommandSpec,
  sources: readonly Source[],
  limits: Limits,
): Generated {
  const source = random.chance(0.7) ? sources[0]! : random.pick(sources);
  const chosen = choose(random, command.usage === undefined ? [] : partsOf(command.usage));
  const repeated = chosen.filter((item) => Array.isArray(item)).flat();
  const multiplies = repeated.some(({ text }) => MULTIPLIES.test(text));
  const usesSources = !multiplies || random.chance(0.8);
  const pass = multiplies && usesSources ? workOf(source) : 1;
  const most = Math.max(1, Math.min(limits.bytes / (10 * repeated.length), limits.work / pass));
  const repeats =
    repeated.length === 0 ? 0 : Math.floor(random.pick([0, random.spread(1, most), most, most]));
  const slots = chosen.flatMap((item) =>
    Array.isArray(item) ? Array<Part[]>(repeats).fill(item).flat() : item,
  );

  const args = command.name.split('|');
  const first = args.length;
  for (const [at, { kind, text }] of slots.entries()) {
    const counted = text === 'numkeys' ? 'key' : slots[at + 1]?.text;
    const isLength = kind === 'argument' && /^num(?:keys|fields|ids|-vertices)$/.test(text);
    args.push(
      isLength ? String(slots.filter((slot, other) => other > at && slot.text === counted).length) : text,
    );
  }

  const keys = new Map(
    (hasKeys(command) ? keyReferences(command, args) : []).map((key) => [key.position, key.flags]),
  );
  const context = {
    random,
    command,
    source,
    bytes: Math.ceil(limits.bytes / (1 + repeats * repeated.length)),
  };
  const newKey = (index: number): string => `out${index}${CALL_NUMBER}`;
  const usesLock = /^kvorum\.(?:un)?lock/.test(command.name) && random.chance(0.8);
  const sourceKey = usesLock
    ? () => 'out:lock'
    : random.pick([() => source.key, () => source.key, () => random.pick(sources).key]);
  const createsKeys =
    !usesSources || (command.flags.includes('denyoom') && keys.size === 1 && random.chance(0.4));
  const byName = new Map<string, { values: ReturnType<Values>; used: number }>();
  for (const [at, { kind, text }] of slots.entries()) {
    const flags = keys.get(first + at);
    if (kind !== 'argument' || args[first + at] !== text) continue;
    if (!byName.has(text))
      byName.set(text, { values: flags === undefined ? valuesOf(text, context) : '', used: 0 });
    const state = byName.get(text)!;
    const index = state.used++;
    if (flags === undefined)
      args[first + at] = typeof state.values === 'string' ? state.values : state.values(index);
    else
      args[first + at] = createsKeys || (flags.includes('OW') && keys.size > 1) ? newKey(index) : sourceKey();
  }
  // A long value that is repeated can add up to more than fits into one string.
  if (args.reduce((sum, { length }) => sum + length, 0) > REQUEST_BYTES_MAX)
    return generate(random, command, sources, limits);
  return { args, work: (createsKeys ? 0 : workOf(source)) + repeats * pass + args.length };
}
