/** Random writes on a few keys of every type, for the tests of `kvorum undo`. */
import * as fc from 'fast-check';

export type Command = readonly string[];

const TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream', 'json', 'bloom'] as const;
/** Two keys of each type, in one slot. */
export const KEYS: readonly string[] = TYPES.flatMap((type) => [`{${type}}:a`, `{${type}}:b`]);
const FAR_FUTURE = 4_102_444_800_000;

/** `K` and `L` stand for the two keys of the type, and `N` for a number. */
const TEMPLATES: Readonly<Record<(typeof TYPES)[number], readonly string[]>> = {
  string: ['SET K N', 'INCRBY K N', 'APPEND K N', 'MSET K N L N', 'SETBIT K N 1', 'PFADD K N'],
  hash: ['HSET K fN N', 'HDEL K fN', 'HINCRBY K n N', `HPEXPIREAT K ${FAR_FUTURE} FIELDS 1 fN`],
  list: ['RPUSH K N N', 'LPOP K', 'LMOVE K L LEFT RIGHT', 'LTRIM K 0 1'],
  set: ['SADD K N mN', 'SREM K N', 'SMOVE K L N', 'SUNIONSTORE K K L'],
  zset: ['ZADD K N mN', 'ZPOPMIN K', 'ZINCRBY K N m1', 'GEOADD K N N pN'],
  stream: [
    'XADD K * f N',
    'XADD K * f N',
    'XTRIM K MAXLEN 1',
    'XGROUP CREATE K g 0 MKSTREAM',
    'XREADGROUP GROUP g cN COUNT 1 STREAMS K >',
    'XAUTOCLAIM K g cN 0 0',
  ],
  json: ['JSON.SET K $ {"n":N,"a":[]}', 'JSON.NUMINCRBY K $.n N', 'JSON.ARRAPPEND K $.a N'],
  bloom: ['BF.ADD K N'],
};
const GENERIC = [
  'DEL K',
  'DEL K L',
  'RENAME K L',
  `PEXPIREAT K ${FAR_FUTURE}`,
  'PERSIST K',
  'COPY K L REPLACE',
];

/** Commands that create every key. */
export const FILL: readonly Command[] = TYPES.flatMap((type) =>
  [false, true].map((isSwapped) => filled(TEMPLATES[type][0] ?? '', type, isSwapped, 1)),
);

function filled(template: string, type: string, isSwapped: boolean, number: number): Command {
  const keys = isSwapped ? { K: `{${type}}:b`, L: `{${type}}:a` } : { K: `{${type}}:a`, L: `{${type}}:b` };
  return template
    .split(' ')
    .map((word, at) =>
      word === 'K' || word === 'L'
        ? keys[word]
        : at === 0
          ? word
          : word.replace(/(?<![A-Z])N(?![A-Z])/g, `${number}`),
    );
}

export const command: fc.Arbitrary<Command> = fc
  .constantFrom(...TYPES)
  .chain((type) =>
    fc
      .tuple(
        fc.constantFrom(...TEMPLATES[type], ...TEMPLATES[type], ...GENERIC),
        fc.boolean(),
        fc.integer({ min: 1, max: 4 }),
      )
      .map(([template, isSwapped, number]) => filled(template, type, isSwapped, number)),
  );

/** Returns a script that runs the commands, and ignores their errors. */
export function asScript(commands: readonly Command[]): Command {
  const keys = [...new Set(commands.flat().filter((word) => KEYS.includes(word)))];
  const body = commands
    .map((args) => `redis.pcall(${args.map((arg) => `[==[${arg}]==]`).join(', ')})`)
    .join('\n');
  return ['EVAL', body, String(keys.length), ...keys];
}

/** Returns the reads that show all of a key. Some of them fail because of its type. */
export function readsOf(key: string): Command[] {
  return [
    ['PEXPIRETIME', key],
    ['GET', key],
    ['HPEXPIRETIME', key, 'FIELDS', '4', 'f1', 'f2', 'f3', 'f4'],
    ['HMGET', key, 'f1', 'f2', 'f3', 'f4', 'n', 'marker'],
    ['LRANGE', key, '0', '-1'],
    ['SORT_RO', key, 'ALPHA'],
    ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
    ['XRANGE', key, '-', '+'],
    ['XPENDING', key, 'g'],
    ['JSON.GET', key],
    ['BF.MEXISTS', key, '1', '2', '3', '4'],
  ];
}
