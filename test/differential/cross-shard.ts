/**
 * Requests that a proxy runs across shards: commands with several keys, transactions with WATCH, and runs of
 * commands for changing shards. Most keys have the type that their command needs, so that it has an effect.
 */
import { type Group, SECOND, type Source } from './group.ts';

/** The keys of each type are in all three thirds of the slots. */
const KEYS = {
  string: ['a', 'b', 'c', 'f'],
  list: ['l1', 'l2', 'l3', 'l4'],
  set: ['s1', 's2', 's3', 's4'],
  zset: ['z1', 'z2', 'z3', 'z4'],
  stream: ['x1', 'x2', 'x3', 'x4'],
} as const;
const ALL_KEYS = Object.values(KEYS).flat();

type Make = (source: Source) => string[];

const keyOf = (source: Source, type: keyof typeof KEYS): string =>
  source.pick(source.chance(0.9) ? KEYS[type] : ALL_KEYS);
const anyKeys = (source: Source): string[] => source.some(() => source.pick(ALL_KEYS), 4);
const pairs = (source: Source): string[] => source.some(() => [keyOf(source, 'string'), source.small()], 4);
const member = (source: Source): string => String(source.below(4));
const end = (source: Source): string => source.pick(['LEFT', 'RIGHT']);
const count = (source: Source): string[] => source.pick([[], ['COUNT', '2']]);

function counted(items: readonly string[], width = 1): string[] {
  return [String(items.length / width), ...items];
}

const ONE_KEY: readonly Make[] = [
  (source) => ['SET', keyOf(source, 'string'), source.small(), ...source.pick([[], ['NX'], ['EX', '9000']])],
  (source) => ['INCR', keyOf(source, 'string')],
  (source) => ['GET', keyOf(source, 'string')],
  (source) => ['GETDEL', keyOf(source, 'string')],
  (source) => ['RPUSH', keyOf(source, 'list'), ...source.some(() => source.member())],
  (source) => ['LPOP', keyOf(source, 'list')],
  (source) => ['SADD', keyOf(source, 'set'), ...source.some(() => member(source))],
  (source) => ['ZADD', keyOf(source, 'zset'), ...source.some(() => [source.small(), member(source)])],
  (source) => ['XADD', keyOf(source, 'stream'), '1-*', 'field', source.member()],
  (source) => ['EXPIRE', source.pick(ALL_KEYS), source.pick(['5000', '9000', '-1'])],
  (source) => ['EVAL', "return redis.call('incr', KEYS[1])", '1', keyOf(source, 'string')],
];

const ANYWHERE: readonly Make[] = [
  (source) => ['MGET', ...source.some(() => keyOf(source, 'string'), 5)],
  (source) => ['MSET', ...pairs(source)],
  (source) => [source.pick(['EXISTS', 'TOUCH']), ...anyKeys(source)],
  (source) => [source.pick(['DEL', 'UNLINK']), ...anyKeys(source)],
  (source) => {
    const keys = source.some(() => keyOf(source, 'stream'));
    return [
      'XREAD',
      ...count(source),
      'STREAMS',
      ...keys,
      ...keys.map(() => source.pick(['0', '1-1', '$', '+'])),
    ];
  },
];

const ALONE: readonly Make[] = [
  (source) => ['MSETNX', ...pairs(source)],
  (source) => [
    'MSETEX',
    ...counted(pairs(source), 2),
    ...source.pick([[], ['NX'], ['XX']]),
    ...source.pick([[], ['KEEPTTL'], ['EX', '7000']]),
  ],
  (source) => ['LMOVE', keyOf(source, 'list'), keyOf(source, 'list'), end(source), end(source)],
  (source) => ['RPOPLPUSH', keyOf(source, 'list'), keyOf(source, 'list')],
  (source) => ['SMOVE', keyOf(source, 'set'), keyOf(source, 'set'), member(source)],
  (source) => ['LMPOP', ...counted(source.some(() => keyOf(source, 'list'))), end(source), ...count(source)],
  (source) => [
    'ZMPOP',
    ...counted(source.some(() => keyOf(source, 'zset'))),
    source.pick(['MIN', 'MAX']),
    ...count(source),
  ],
];

const COMMANDS = [...ONE_KEY, ...ANYWHERE, ...ALONE];

function transaction(source: Source): string[][] {
  const calls = Array.from({ length: source.below(7) }, () => {
    if (source.chance(0.05)) return source.pick([['PING'], ['SELECT', '0'], ['SELECT', '1'], ['UNWATCH']]);
    return source.pick(source.chance(0.03) ? ALONE : [...ONE_KEY, ...ANYWHERE])(source);
  });
  return [['MULTI'], ...calls, [source.chance(0.05) ? 'DISCARD' : 'EXEC']];
}

function watched(source: Source): string[][] {
  const change = source.pick(COMMANDS)(source);
  const touched = change.filter((arg) => ALL_KEYS.some((key) => key === arg));
  return [
    ['WATCH', ...anyKeys(source), source.pick(touched)],
    [...source.pick([[], [SECOND]]), ...change],
    ...(source.chance(0.1) ? [['UNWATCH']] : []),
    ...transaction(source),
  ];
}

/** Reads everything that the commands may have changed. */
function contents(): string[][] {
  return [
    ['MGET', ...ALL_KEYS],
    ...KEYS.list.map((key) => ['LRANGE', key, '0', '-1']),
    ...KEYS.set.map((key) => ['SMEMBERS', key]),
    ...KEYS.zset.map((key) => ['ZRANGE', key, '0', '-1', 'WITHSCORES']),
    ...ALL_KEYS.map((key) => ['TTL', key]),
  ];
}

export const crossShard: Group = {
  name: 'cross-shard',
  commands: COMMANDS,
  scenes: [transaction, transaction, watched, watched, watched, watched, contents],
  sceneChance: 0.25,
};
