/** Keys of every type in a given size, and for each command that may be slow a call that visits them. */
import { meter } from '../../../src/store/base/meter.ts';
import { rollbackCommand } from '../../../src/store/commands/conditions.ts';
import { slotCommandOf } from '../../../src/store/commands/cluster-keys.ts';
import type { Call } from '../../../src/store/command.ts';
import { noReply, type ReplyWriter } from '../../../src/store/reply.ts';
import type { StateMachine } from '../../../src/store/state-machine.ts';
import { callOf } from '../../../src/store/table.ts';
import { Harness } from '../../../src/store/testing/harness.ts';

const PART = 10_000;
/** The most consumer groups, consumers, leases and locks. */
const NAMES_MAX = 2000;
/** The first lease has the time of its entry as its id. */
export const LEASE: string = String(new Harness().now);

const scattered = (at: number): number => Math.imul(at + 1, 0x9e37_79b1) >>> 8;

/** Returns the requests that create values of `size` elements each, and as many keys. */
export function fillRequests(size: number): string[][] {
  const requests: string[][] = [];
  const run = (...args: string[]): void => void requests.push(args);
  const fill = (head: string, each: (at: number) => (string | number)[]): void => {
    for (let from = 0; from < size; from += PART) {
      const part = Array.from({ length: Math.min(PART, size - from) }, (_, at) => each(from + at));
      requests.push([...head.split(' '), ...part.flat().map(String)]);
    }
  };
  fill('MSET', (at) => [`key:${scattered(at)}`, at]);
  fill('RPUSH list', (at) => [scattered(at)]);
  fill('HSET hash', (at) => [`field:${at}`, at]);
  for (const [suffix, shift] of [
    ['', 0],
    ['2', size >> 1],
  ] as const) {
    fill(`SADD set${suffix}`, (at) => [`member:${at + shift}`]);
    fill(`ZADD zset${suffix}`, (at) => [scattered(at) / 7, `member:${at + shift}`]);
  }
  fill('ZADD lex', (at) => [0, `member:${at}`]);
  fill('GEOADD geo', (at) => [(scattered(at) % 1000) / 1000, (scattered(at) % 997) / 1000, `place:${at}`]);
  fill('PFADD sketch', (at) => [at]);
  fill('BF.MADD bloom', (at) => [at]);
  run('SET', 'text', 'abcdefghij'.repeat(size));
  run('SETRANGE', 'bits', '0', '\xff'.repeat(100 * size));
  run('SET', 'short', 'abcdefghij'.repeat(Math.min(size, 1000)));
  run('SET', 'other', 'jihgfedcba'.repeat(Math.min(size, 1000)));
  const items = Array.from({ length: Math.min(size, 10_000) }, (_, n) => ({ n, s: 'text', b: true, a: [1] }));
  run('JSON.SET', 'json', '$', JSON.stringify(items));
  for (let at = 1; at <= size; at++) run('XADD', 'stream', `${at}-0`, 'field', 'value');
  for (const group of ['read', 'unread']) run('XGROUP', 'CREATE', 'stream', group, '0');
  run('XREADGROUP', 'GROUP', 'read', 'first', 'STREAMS', 'stream', '>');
  run('XGROUP', 'CREATE', 'groups', 'many', '$', 'MKSTREAM');
  for (let at = 0; at < Math.min(size, NAMES_MAX); at++) {
    run('XGROUP', 'CREATE', 'groups', `group:${at}`, '$');
    run('XGROUP', 'CREATECONSUMER', 'groups', 'many', `consumer:${at}`);
  }
  return requests;
}

/** Returns a store that has run {@link fillRequests}, and has leases and locks. */
export function filled(format: number, size: number): Harness {
  const harness = new Harness(format);
  const run = (args: readonly string[]): string => {
    const reply = harness.runLong(args);
    if (reply instanceof Error) throw reply;
    return String(reply);
  };
  for (const args of fillRequests(size)) run(args);
  for (let at = 0; at < Math.min(size, NAMES_MAX); at++) {
    run(['KVORUM.LOCK', 'lock', run(['KVORUM.LEASE', 'GRANT', '100000']), 'QUEUE']);
    run(['KVORUM.LOCK', `lock:${at}`, LEASE]);
  }
  harness.payloads.length = 0;
  return harness;
}

const NEAR = 'FROMLONLAT 0 0 BYRADIUS 500 km';
const LOOP = 'for\ti=1,ARGV[1]\tdo\tend';

/** `#` stands for the size. */
export const SAMPLES: readonly string[] = [
  'GETRANGE bits 0 -1',
  'GETEX bits PERSIST',
  'SUBSTR bits 0 -1',
  'DIGEST text',
  'DELEX text IFDEQ 0123456789abcdef',
  'SETRANGE new #000 x',
  'SETBIT new #0000 1',
  'LCS short other',
  'BITCOUNT bits',
  'BITPOS bits 0',
  'BITOP XOR new bits bits text',
  'BITOP ONE new bits bits text',
  'KEYS *',
  'KEYS *:*7*x',
  'SCAN 0 COUNT #',
  'CLUSTERSCAN 0 COUNT #',
  'CLUSTER COUNTKEYSINSLOT 1',
  'CLUSTER GETKEYSINSLOT 1 1',
  'CLUSTER SLOT-STATS SLOTSRANGE 0 1',
  ...['text', 'list', 'hash', 'set', 'zset', 'stream', 'json', 'bloom'].map((key) => `DUMP ${key}`),
  ...['list', 'hash', 'set', 'zset', 'stream', 'json'].map((key) => `RESTORE new 0 @${key}`),
  'LRANGE list 0 -1',
  'LINSERT list BEFORE none x',
  'LREM list 0 none',
  'LPOS list none',
  'LTRIM list 0 0',
  'LPOP list #',
  'RPOP list #',
  'LMPOP 1 list LEFT COUNT #',
  'BLMPOP 0 1 list LEFT COUNT #',
  'SORT list STORE new',
  'SORT list BY key:* GET key:* GET key:*',
  'SORT_RO set ALPHA',
  'SORT_RO list LIMIT 0 1',
  'HGETALL hash',
  'HKEYS hash',
  'HVALS hash',
  'HSCAN hash 0 COUNT # MATCH none',
  'HRANDFIELD hash -#',
  'SMEMBERS set',
  'SSCAN set 0 COUNT #',
  'SRANDMEMBER set #',
  'SPOP set #',
  'SINTERCARD 2 set set2',
  ...['SINTER', 'SUNION', 'SDIFF'].flatMap((name) => [`${name} set set2`, `${name}STORE new set set2`]),
  ...['ZINTER', 'ZUNION', 'ZDIFF'].flatMap((name) => [
    `${name} 2 zset zset2`,
    `${name}STORE new 2 zset zset2`,
  ]),
  'ZINTERCARD 2 zset zset2',
  'ZSCAN zset 0 COUNT #',
  'ZRANDMEMBER zset -#',
  'ZRANGESTORE new zset 0 -1',
  'ZRANGE zset 0 -1 WITHSCORES',
  'ZREVRANGE zset 0 -1',
  'ZRANGEBYSCORE zset 0 inf',
  'ZREVRANGEBYSCORE zset inf 0',
  'ZRANGEBYLEX lex - +',
  'ZREVRANGEBYLEX lex + -',
  'ZREMRANGEBYLEX lex - +',
  'ZREMRANGEBYRANK zset 0 -2',
  'ZREMRANGEBYSCORE zset 0 200000',
  'ZPOPMIN zset #',
  'ZPOPMAX zset #',
  'ZMPOP 1 zset MIN COUNT #',
  'BZMPOP 0 1 zset MIN COUNT #',
  `GEOSEARCH geo ${NEAR} ASC WITHDIST WITHCOORD`,
  `GEOSEARCHSTORE new geo ${NEAR} STOREDIST`,
  'GEOSEARCH geo FROMLONLAT 0 0 BYBOX 500 500 km COUNT 1',
  'GEOSEARCH geo BYPOLYGON 3 0 0 0 2 2 0',
  ...['', '_RO'].flatMap((form) => [
    `GEORADIUS${form} geo 0 0 500 km`,
    `GEORADIUSBYMEMBER${form} geo place:0 500 km`,
  ]),
  'PFCOUNT sketch sketch',
  'PFMERGE new sketch',
  'JSON.GET json',
  'JSON.GET json $[?(@.s=~"x+y")]',
  'JSON.MGET json $..n',
  'JSON.RESP json',
  ...['TYPE', 'STRLEN', 'ARRLEN', 'OBJLEN', 'OBJKEYS', 'DEL', 'FORGET', 'CLEAR'].map(
    (name) => `JSON.${name} json $[*]`,
  ),
  ...['SET', 'MSET', 'MERGE', 'NUMINCRBY', 'NUMMULTBY', 'NUMPOWBY'].map(
    (name) => `JSON.${name} json $[*].n 2`,
  ),
  'JSON.TOGGLE json $[*].b',
  'JSON.STRAPPEND json $[*].s "x"',
  'JSON.ARRAPPEND json $[*].a 1',
  'JSON.ARRINSERT json $[*].a 0 1',
  'JSON.ARRPOP json $[*].a',
  'JSON.ARRTRIM json $[*].a 0 0',
  'JSON.ARRINDEX json $ 1',
  'JSON.DEBUG MEMORY json $[*]',
  'XRANGE stream - +',
  'XREVRANGE stream + -',
  'XREAD STREAMS stream 0',
  'XTRIM stream MAXLEN 0 DELREF',
  'XREADGROUP GROUP unread first STREAMS stream >',
  'XREADGROUP GROUP read first STREAMS stream 0',
  'XPENDING stream read - + #',
  'XAUTOCLAIM stream read second 0 0 COUNT #',
  'XINFO STREAM stream FULL COUNT 0',
  'XGROUP DELCONSUMER stream read first',
  'XINFO GROUPS groups',
  'XINFO CONSUMERS groups many',
  'KVORUM.LOCKS',
  'KVORUM.LOCKINFO lock COUNT #',
  `KVORUM.LEASE KEYS ${LEASE}`,
  'KVORUM.LEASE LIST COUNT #',
  `EVAL ${LOOP} 0 #00`,
  `EVAL_RO ${LOOP} 0 #00`,
];

/** `@key` stands for the dump of that key. */
export function callOfSample(sample: string, harness: Harness, size: number): Call {
  const args = sample
    .split(' ')
    .map((arg) =>
      arg.startsWith('@') ? String(harness.run('DUMP', arg.slice(1))) : arg.replace('#', String(size)),
    );
  const command = slotCommandOf(args);
  return command === undefined ? callOf(args) : { command, args };
}

/** Runs the call without changing any key, and returns the steps that it was charged. */
export function stepsOf(store: StateMachine, call: Call, reply: ReplyWriter = noReply): number {
  if (call.command.write) {
    store.beginEntry(store.appliedIndex + 1, store.time, store.format);
    store.executeTransaction(
      [call, { command: rollbackCommand, args: [rollbackCommand.name, 'always'] }],
      [],
      reply,
    );
    store.endEntry();
  } else store.read(call.command, call.args, reply, store.time);
  return meter.steps;
}
