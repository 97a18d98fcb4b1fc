/**
 * The requests that measure each row of the command table. A row gets the shortest request that its `usage`
 * allows, and its samples from `test/support/steps/samples.ts`, which visit whole values.
 *
 * Requests are lines of words. `#` stands for the size, `%` for the number of an element, which differs from
 * call to call, and `@name` for something that only the server knows: see `measure.ts`. A case of
 * several requests separates them with `; `.
 */
import type { Command } from '../../src/server/commands/context.ts';
import { type Part, partsOf } from '../../src/server/commands/syntax.ts';
import { commandTable, resolve } from '../../src/server/commands/table.ts';
import { type CommandSpec, mayWait } from '../../src/store/command.ts';
import { hasKeys, keyReferences } from '../../src/store/key-specs.ts';
import { sha1 } from '../../src/store/scripts/sha1.ts';
import { FUNCTION, library, LIBRARY } from '../../test/soak/memory/payloads.ts';
import { LEASE, SAMPLES } from '../../test/support/steps/samples.ts';

export interface Case {
  readonly title: string;
  readonly requests: readonly (readonly string[])[];
  /** The command of each request. */
  readonly commands: readonly Command[];
}

export const ROWS: readonly CommandSpec[] = [...new Set(commandTable.values())]
  .flatMap((command): readonly CommandSpec[] => command.subcommands ?? [command])
  .filter(({ absent }) => absent !== true);

/** Commands that cannot be repeated in a pipeline, with the reason. */
export const NOT_REPEATABLE: ReadonlyMap<string, string> = new Map([
  ...named('shutdown failover client|pause kvorum.transfer|start', 'stops the node from serving'),
  ...named('quit monitor sync client|reply replconf', 'ends the replies of its connection'),
  ...named('save bgsave bgrewriteaof memory|purge', 'works on all data in the background'),
  ...named('hotkeys|start', 'fails while its session is active'),
  ...named('wait waitaof', 'waits for replicas or disks'),
  ...named('kvorum.session|open kvorum.lease|grant', 'adds state that only a later request can remove'),
  ...named('kvorum.session|resume kvorum.lease|revoke kvorum.lease|kill', 'needs a new ID for each call'),
]);

const SCRIPT = 'return\t1';
const CODE = library(LIBRARY, FUNCTION);

/** Returns what the cases need besides the values of the samples. */
export function extraData(size: number): string[][] {
  const numbers = (from: number): string[] => Array.from({ length: size }, (_, at) => String(from + at));
  return [
    ['SET', 'number', '12345'],
    ['SADD', 'integers', ...numbers(0)],
    ['SADD', 'integers2', ...numbers(size >> 1)],
    ['PFADD', 'sketch2', ...numbers(size >> 1)],
    ['SETRANGE', 'bits2', '0', 'Z'.repeat(100 * size)],
    ['JSON.SET', 'document', '$', '{"n":1,"s":"text","b":true,"a":[1,2],"o":{"k":1}}'],
    ['SCRIPT', 'LOAD', SCRIPT],
    ['FUNCTION', 'LOAD', 'REPLACE', CODE],
    ['ACL', 'SETUSER', 'user', 'on', '>secret', '+@all', '~*'],
  ];
}

/** Common calls that neither the usage nor the samples give. Each replaces the usage for its commands. */
const MORE: readonly string[] = [
  'PFCOUNT sketch',
  'PFADD sketch new:%',
  'PFADD sketch new:%; PFCOUNT sketch',
  'PFCOUNT sketch sketch2',
  'PFMERGE sketch sketch2',
  'BITOP AND new bits bits2',
  'BITOP NOT new bits',
  'BITFIELD bits INCRBY u8 % 1 GET i16 %0',
  'BITFIELD bits SET i64 %0 %',
  'BITFIELD_RO bits GET u8 %',
  'GET text',
  'GET number',
  'SET number 1',
  'GEOPOS geo place:%',
  'GEOHASH geo place:%',
  'XRANGE stream %-0 + COUNT 10',
  'XREAD COUNT 10 STREAMS stream %-0',
  'XREADGROUP GROUP unread first COUNT 1 STREAMS stream >',
  'AUTH user secret',
  'XCFGSET stream IDMP-MAXSIZE 100',
  'SINTER integers integers2',
  'SINTERCARD 2 integers integers2',
  'SUNION integers integers2',
  'SDIFF integers integers2',
  'SMOVE set set2 member:%',
  'SMOVE integers integers2 %',
  'LPUSH list new:%; LTRIM list 0 #',
  'XADD stream * field value',
  'XADD stream MAXLEN ~ # * field value',
  'XGROUP CREATE stream new $; XGROUP DESTROY stream new',
  'MOVE number 1; SELECT 1; MOVE number 0; SELECT 0',
  'MULTI; INCR number; EXEC',
  'MULTI; DISCARD',
  'CLIENT TRACKING ON OPTIN; CLIENT CACHING YES',
  'ACL SETUSER new on; ACL DELUSER new',
  'KVORUM.LOCK new @lease; KVORUM.UNLOCK new @lease',
  'FUNCTION LOAD @code; FUNCTION DELETE other',
  'FUNCTION RESTORE @functions REPLACE',
  'SWAPDB 1 2',
  'SELECT 1; SET number 1; FLUSHDB',
];

/** These remove what the other cases need. */
const LAST: readonly string[] = ['SCRIPT FLUSH', 'FUNCTION FLUSH', 'SET number 1; FLUSHALL'];

export const OTHER_CODE: string = library('other', 'other');

/** The key that a command works on, by its name or group. */
const KEYS: Readonly<Record<string, string>> = Object.fromEntries([
  ...['list', 'hash', 'set', 'stream', 'geo'].map((group) => [group, group]),
  ...named('sorted-set', 'zset'),
  ...named('zrangebylex zrevrangebylex zlexcount zremrangebylex', 'lex'),
  ...named('bitmap', 'bits'),
  ...named('bf', 'bloom'),
  ...named('json', 'document'),
  ...named('kvorum.lockinfo', 'new'),
  ...named('sort sort_ro', 'list'),
  ...named('setnx msetnx bf.reserve restore', 'new'),
]);

/** The value of an argument by its name, which a command or group may qualify. The default is 1. */
const VALUES: Readonly<Record<string, string>> = Object.fromEntries([
  ...named('destination destkey dst newkey', 'new'),
  ...named('list:destination', 'list'),
  ...named('member member1', 'member:%'),
  ...named('geo:member geo:member1', 'place:%'),
  ...named('member2', 'place:0'),
  ...named('field', 'field:%'),
  ...named('element sadd:member zadd:member geoadd:member hsetnx:field consumername iid', 'new:%'),
  ...named('item score offset index', '%'),
  ...named('stream:id', '%-0'),
  ...named('start min cursor ttl min-idle-time bit select:index iterator', '0'),
  ...named('end stop max', '9'),
  ...named('zrevrangebyscore:max zrangebyscore:max zcount:max', '1000'),
  ...named('stream:start zrangebylex:min zrevrangebylex:min zlexcount:min zremrangebylex:min', '-'),
  ...named('stream:end zlexcount:max', '+'),
  ...named('zrangebylex:max zrevrangebylex:max zremrangebylex:max', '[member:1'),
  ...named('seconds milliseconds threshold', '10000000'),
  ...named('unix-time-seconds last-id', '4000000000'),
  ...named('unix-time-milliseconds', '4000000000000'),
  ...named('group groupname', 'read'),
  ...named('consumer', 'first'),
  ...named('pattern', 'none*'),
  ...named('config|get:pattern parameter', 'slowlog-max-len'),
  ...named('config|set:value', '128'),
  ...named('error-rate', '0.01'),
  ...named('path', '$.n'),
  ...named('json.toggle:path', '$.b'),
  ...named('json.arrappend:path json.arrinsert:path json.arrtrim:path json.arrindex:path', '$.a'),
  ...named('json:index', '0'),
  ...named('serialized-value', '@number'),
  ...named('script', SCRIPT),
  ...named('sha1', sha1(SCRIPT)),
  ...named('function', FUNCTION),
  ...named('lease', '@lease'),
  ...named('username', 'user'),
  ...named('command', 'GET number'),
  ...named('event', 'command'),
]);

/** Cases that the usage would give, but that fail, block or do the same work as a sample. */
const ONLY_SAMPLES =
  /^(?:[sz](?:inter|union|diff)|lcs|sort|geosearch|bitop|l(?:trim|insert|rem|pos)|xread|x(?:rev)?range|json\.(?:str|arrlen|arrpop))/;

function named(names: string, value: string): [string, string][] {
  return names.split(' ').map((name) => [name, value]);
}

function required(parts: readonly Part[]): Part[] {
  return parts.flatMap((part) => {
    if (part.kind !== 'choice') return [part];
    return part.optional ? [] : required(part.alternatives[0] ?? []);
  });
}

function shortestLineOf(command: CommandSpec): string {
  const { name, group, usage = '' } = command;
  const head = name.toUpperCase().split('|');
  const parts = required(partsOf(usage));
  const words = parts.map(({ kind, text }) => {
    if (kind === 'literal') return text;
    if (text === 'numkeys' && group === 'scripting') return '0';
    const known = VALUES[`${name}:${text}`] ?? VALUES[`${group}:${text}`] ?? VALUES[text];
    return known ?? (/^(?:key|source|src)$/.test(text) ? (KEYS[name] ?? KEYS[group] ?? 'number') : '1');
  });
  return [...head, ...words].join(' ');
}

function caseOf(title: string): Case {
  const requests = title.split('; ').map((line) => line.split(' '));
  const commands = requests.map((args) => {
    const command = resolve(args);
    if (typeof command === 'string') throw new Error(`${title}: ${command}`);
    return command;
  });
  return { title: title.replaceAll('\t', ' '), requests, commands };
}

export function allCases(): Case[] {
  // Repeated doubling and squaring would overflow.
  const samples = SAMPLES.map((sample) =>
    sample.replace(LEASE, '@lease').replace(/^(JSON\.NUM(?:MULT|POW)BY .*) 2$/, '$1 1'),
  );
  const written = new Set(
    [...MORE, ...LAST].flatMap((line) => caseOf(line).commands.map(({ name }) => name)),
  );
  // These only accompany another command there.
  for (const name of ['select', 'incr', 'lpush']) written.delete(name);
  const generated = ROWS.filter(
    ({ name }) => !written.has(name) && !NOT_REPEATABLE.has(name) && !ONLY_SAMPLES.test(name),
  ).map(shortestLineOf);
  return [...new Set([...generated, ...MORE, ...samples, ...LAST])].map(caseOf);
}

export function removesData({ title }: Case): boolean {
  return LAST.includes(title);
}

/**
 * Whether a call holds back the rest of its pipeline until it is committed, because the next request
 * depends on its outcome. It then shares the cost of a log entry with no other call.
 */
export function isSerial({ requests, commands }: Case): boolean {
  return commands.some((command, at) =>
    command.kind === 'data'
      ? mayWait(command, requests[at] ?? [])
      : command.kind === 'local' && command.proposal !== undefined,
  );
}

/** Whether the cost of a case may depend on the stored data. */
export function usesData({ commands }: Case): boolean {
  return commands.some((command) => hasKeys(command) || command.group === 'generic' || 'scope' in command);
}

/** Returns the keys that a case may change, and whether it only overwrites each. */
export function changedKeys({ requests, commands }: Case): Map<string, { readonly isOverwritten: boolean }> {
  const keys = new Map<string, { readonly isOverwritten: boolean }>();
  for (const [at, command] of commands.entries()) {
    const args = requests[at] ?? [];
    if (!command.flags.includes('write')) continue;
    const references = keyReferences(command, args);
    // XREADGROUP declares its stream as read-only.
    for (const { position, flags } of references)
      if (!flags.includes('RO') || references.length === 1)
        keys.set(args[position] ?? '', { isOverwritten: flags.includes('OW') });
  }
  return keys;
}
