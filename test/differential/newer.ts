/**
 * Commands and options added after Redis 7.0, grouped by the server that they are compared with. Older
 * commands are used only to prepare and read the data.
 */
import type { Value } from './compare.ts';
import type { Group, Source } from './group.ts';
import { REDIS_88 } from './redis-8.8.ts';

const keyOf = (source: Source, usual: string): string => (source.chance(0.85) ? usual : source.key());

// --- Strings -----------------------------------------------------------------------------------------------

const text = (source: Source): string => source.pick(['', 'x', '12']);
/** The digests of these strings, and one that matches none of them. */
const DIGESTS = ['2d06800538d394c2', 'EAF06C6480B2CD11', '7ecd2e572c949f74', 'z'.repeat(16)];

function comparison(source: Source): string[] {
  if (source.chance(0.5)) return [source.pick(['IFEQ', 'IFNE']), text(source)];
  return [source.pick(['IFDEQ', 'IFDNE']), source.pick(DIGESTS)];
}

function setOptions(source: Source): string[] {
  const options = [
    ['NX'],
    ['XX'],
    ['GET'],
    ['KEEPTTL'],
    ['EX', '100000'],
    ['PXAT', '4102444800000'],
    ['EX', '0'],
  ];
  return source.options(options.map((option) => () => option));
}

/** Returns bytes with a length near a threshold at which XXH3 switches algorithms. */
function bytes(source: Source): string {
  const length = source.pick([0, 3, 7, 15, 31, 63, 95, 127, 239, 255, 1023]) + source.below(3);
  return String.fromCharCode(...Array.from({ length }, () => source.below(256)));
}

function msetex(source: Source): string[] {
  const pairs = source.some(() => [source.key(), text(source)]);
  return [
    'MSETEX',
    source.chance(0.9) ? String(pairs.length / 2) : source.integer(),
    ...pairs,
    ...setOptions(source),
  ];
}

const set = (source: Source): string[] => ['SET', keyOf(source, 'a'), text(source)];
const STRINGS: Group['commands'] = [
  set,
  (source) => ['GET', keyOf(source, 'a')],
  (source) => ['PERSIST', source.key()],
  (source) => ['DEL', source.key()],
];

const strings: Group = {
  name: 'comparisons',
  commands: [
    ...STRINGS,
    // No NX or XX after the comparison option, because Redis does not detect the conflict in that order.
    (source) => [
      ...set(source),
      ...comparison(source),
      ...setOptions(source).filter((word) => !/^[nx]x$/i.test(word)),
    ],
    (source) => [...set(source), ...setOptions(source), ...source.some(() => comparison(source), 2)],
    (source) => [...set(source), 'IFDEQ', 'short'],
    (source) => ['DELEX', keyOf(source, 'a'), ...comparison(source)],
    (source) => ['DELEX', source.key(), ...source.pick([[], ['IF', 'x'], ['ifdne', '1']])],
    (source) => ['DIGEST', source.key()],
    msetex,
    (source) => ['SET', source.key(), bytes(source)],
    (source) => [
      'BITOP',
      source.pick(['DIFF', 'diff1', 'ANDOR', 'ONE']),
      'a',
      ...source.some(() => source.key(), 4),
    ],
  ],
  scenes: [
    (source) => [
      ...['x', 'y', 'z'].map((key) => ['SETRANGE', key, String(source.below(5) * 32_760), bytes(source)]),
      ['BITOP', source.pick(['DIFF', 'DIFF1', 'ANDOR', 'ONE']), 'long', 'x', 'y', 'z'],
      ['DIGEST', 'long'],
    ],
  ],
};

// --- Hashes and sorted sets --------------------------------------------------------------------------------

const zadd = (source: Source): string[] => [
  'ZADD',
  keyOf(source, 'c'),
  String(source.below(9) / 2),
  source.member(),
];
const match = (source: Source): string[] => source.pick([[], ['MATCH', 'm*'], ['COUNT', '100']]);

const collections: Group = {
  name: 'collections',
  commands: [
    zadd,
    (source) => [
      source.pick(['ZRANK', 'ZREVRANK']),
      keyOf(source, 'c'),
      source.member(),
      source.pick(['WITHSCORE', 'withscore', 'WITHSCORES']),
    ],
    (source) => ['HSET', keyOf(source, 'd'), `m${source.below(9)}`, text(source)],
    (source) => ['HSCAN', keyOf(source, 'd'), '0', ...match(source), 'NOVALUES', ...match(source)],
  ],
  sendUnchanged: ([name]) => name === 'HSET',
};

// --- Streams -----------------------------------------------------------------------------------------------

const stream = (source: Source): string => keyOf(source, 's');
const groupOf = (source: Source): string => source.pick(['g', 'g', 'h']);
const id = (source: Source): string => (source.chance(0.02) ? 'x' : `1-${source.below(16)}`);
const references = (source: Source): string[] =>
  source.pick([[], ['KEEPREF'], ['DELREF'], ['delref'], ['ACKED'], ['acked'], ['ACKED', 'DELREF']]);

function ids(source: Source): string[] {
  const all = source.some(() => id(source), 4);
  const block = ['IDS', source.chance(0.9) ? String(all.length) : source.integer(), ...all];
  return source.chance(0.8) ? [...references(source), ...block] : [...block, ...references(source)];
}

function trimming(source: Source): string[] {
  const sign = source.pick([[], ['='], ['~']]);
  const by = source.chance(0.5)
    ? ['MAXLEN', ...sign, String(source.below(9))]
    : ['MINID', ...sign, id(source)];
  return [...by, ...(sign[0] === '~' ? source.pick([[], ['LIMIT', '4']]) : []), ...references(source)];
}

/** A long value fills a stream node. */
const entry = (source: Source): string[] => ['1-*', 'acked', source.chance(0.2) ? 'v'.repeat(2100) : 'v'];

/** Each pending entry gets a distinct idle time, so that the order of claims does not depend on the clock. */
function claims(source: Source): string[][] {
  const all = ['1', '2', '3', '4', '5'];
  const read = (): string[] => [
    'XREADGROUP',
    'GROUP',
    'g',
    source.pick(['c', 'd']),
    ...source.options([() => ['COUNT', source.small()], () => ['NOACK']]),
    'CLAIM',
    source.pick(['600000', '600000', '600000', '9223372036854775807', '-1', 'x']),
    'STREAMS',
    'jobs',
    source.pick(['>', '>', '>', '0']),
  ];
  return [
    ['DEL', 'jobs'],
    ...all.map((one) => ['XADD', 'jobs', one, 'f', one]),
    ['XGROUP', 'CREATE', 'jobs', 'g', '3'],
    ...all
      .slice(0, 3)
      .map((one) => [
        'XCLAIM',
        'jobs',
        'g',
        'c',
        '0',
        one,
        'FORCE',
        'RETRYCOUNT',
        one,
        'IDLE',
        `${1 + source.below(3)}${one}000000`,
      ]),
    [
      ...source.pick([
        ['XDEL', 'jobs'],
        ['XACK', 'jobs', 'g'],
      ]),
      source.pick(all),
    ],
    read(),
    read(),
    ['XPENDING', 'jobs', 'g'],
  ];
}

/** Compares replies with their idle times rounded to 100 s. */
function equalIgnoringIdleTimes(one: Value, other: Value): boolean {
  const rounded = (value: Value): unknown => {
    if (!('items' in value)) return value;
    return [
      value.type,
      value.items.map((item, at) =>
        at === 2 && item.type === ':' ? Math.round(Number(item.text) / 1e5) : rounded(item),
      ),
    ];
  };
  return JSON.stringify(rounded(one)) === JSON.stringify(rounded(other));
}

const streams: Group = {
  name: 'references',
  commands: [
    (source) => ['XADD', stream(source), ...entry(source)],
    (source) => ['XADD', 's', ...entry(source)],
    (source) => ['XADD', stream(source), ...trimming(source), ...entry(source)],
    (source) => ['XTRIM', stream(source), ...trimming(source)],
    (source) => ['XGROUP', 'CREATE', stream(source), groupOf(source), '0', 'MKSTREAM'],
    (source) => ['XREADGROUP', 'GROUP', groupOf(source), 'c', 'COUNT', '4', 'STREAMS', stream(source), '>'],
    (source) => ['XACK', 's', groupOf(source), ...source.some(() => id(source), 6)],
    (source) => ['XDELEX', stream(source), ...ids(source)],
    (source) => ['XACKDEL', stream(source), groupOf(source), ...ids(source)],
    (source) => ['XREAD', 'STREAMS', stream(source), '+'],
    (source) => ['XPENDING', 's', groupOf(source)],
    () => ['XLEN', 's'],
  ],
  scenes: [claims],
  compare: { xreadgroup: equalIgnoringIdleTimes },
  sendUnchanged: ([name = '']) => name.startsWith('XREAD'),
};

/**
 * A stream id time in the future, so that `*` generates the same ids on both servers, and no message of an
 * idempotent producer expires.
 */
const FUTURE = '4102444800000';
const producer = (source: Source): string => source.pick(['p', 'p', 'p', 'q', 'q', '']);
const message = (source: Source): string => source.pick(['1', '2', '3', '4', '']);

function idempotence(source: Source): string[] {
  return source.chance(0.6) ? ['IDMP', producer(source), message(source)] : ['idmpauto', producer(source)];
}

function addOnce(source: Source): string[] {
  const options = source.options([
    () => ['MAXLEN', '3'],
    () => ['KEEPREF'],
    () => (source.chance(0.2) ? idempotence(source) : ['NOMKSTREAM']),
  ]);
  const pairs = source.pick([
    ['a', '1'],
    ['a', '1', 'b', '2'],
    ['b', '2', 'a', '1'],
    ['a', '2'],
  ]);
  const given = source.chance(0.95) ? '*' : `${FUTURE}-*`;
  return ['XADD', 'orders', 'NOMKSTREAM', ...idempotence(source), ...options, given, ...pairs];
}

const producers: Group = {
  name: 'producers',
  commands: [
    () => ['XADD', 'orders', `${FUTURE}-*`, 'f', 'v'],
    addOnce,
    addOnce,
    addOnce,
    addOnce,
    (source) => [
      'XCFGSET',
      keyOf(source, 'orders'),
      ...source.options([
        () => ['IDMP-MAXSIZE', source.pick(['2', '2', '100', '0', '10001', 'x'])],
        () => ['IDMP-DURATION', source.pick(['100', '86400', '0', '86401'])],
      ]),
    ],
    // Only for new producers, because Redis evicts messages in recording order and kvorum in id order.
    (source) => [
      'XIDMPRECORD',
      'orders',
      source.pick(['r', 'r', '']),
      source.pick(['1', '2', '']),
      `${FUTURE}-${source.below(3)}`,
    ],
    () => ['XINFO', 'STREAM', 'orders'],
  ],
  sendUnchanged: ([name]) => name === 'XADD',
};

// --- TTLs of fields, and scripts ---------------------------------------------------------------------------

function fields(source: Source): string[] {
  const names = source.some(() => `m${source.below(4)}`);
  return ['FIELDS', String(names.length), ...names];
}

const moment = (source: Source): string => source.pick(['1', '4000000000', '4000000001']);
const conditions = (source: Source): string[] =>
  source.options(['NX', 'XX', 'GT', 'LT'].map((word) => () => [word]));
const lifetime = (source: Source): string[] => source.pick([[], ['EXAT', moment(source)]]);

const fieldExpiry: Group = {
  name: 'field-expiry',
  commands: [
    (source) => ['HSET', 'ttls', `m${source.below(4)}`, text(source)],
    (source) => [
      'HSETEX',
      'ttls',
      ...source.pick([[], ['FNX'], ['FXX']]),
      ...source.pick([[], ['KEEPTTL'], ['EXAT', '4000000000']]),
      'FIELDS',
      '1',
      `m${source.below(4)}`,
      'v',
    ],
    (source) => ['HEXPIREAT', 'ttls', moment(source), ...conditions(source), ...fields(source)],
    (source) => ['HGETEX', 'ttls', ...lifetime(source), ...fields(source)],
    (source) => [
      source.pick(['HEXPIRETIME', 'HEXPIRETIME', 'HPERSIST', 'HGETDEL']),
      'ttls',
      ...fields(source),
    ],
    () => ['HLEN', 'ttls'],
  ],
  sendUnchanged: () => true,
};

const NUMBERS = '0.1 1/3 1e17 1e20 2^62 2^63 1e-7 1.5e-5 -123456.789 1e300 12345678901234567890123'.split(
  ' ',
);
const CALLS = [
  ['BLPOP', 'queue', '0'],
  ['BLMOVE', 'queue', 'queue', 'LEFT', 'RIGHT', '0'],
  ['BZMPOP', '0', '1', 'due', 'MIN'],
  ['BZPOPMAX', 'due', '0'],
  ['SORT', 'names', 'BY', 'nosort'],
  ['WAIT', '1', '0'],
  ['WAIT', 'x', '0'],
  ['WAITAOF', '0', '0', '0'],
];

const scripts: Group = {
  name: 'newer-scripts',
  commands: [
    (source) => ['RPUSH', 'queue', source.member()],
    (source) => ['ZADD', 'due', '1', source.member()],
    (source) => ['SADD', 'names', source.member()],
    (source) => ['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...source.pick(CALLS)],
    (source) => ['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...source.pick(CALLS)],
    (source) => ['EVAL', `return redis.call('ECHO', ${source.pick(NUMBERS)})`, '0'],
    () => ['EVAL', 'return type(os.clock())', '0'],
    (source) => [
      'EVAL',
      'local json = cjson.new() json.decode_array_with_array_mt(ARGV[1]) return json.encode(json.decode(ARGV[2]))',
      '0',
      source.pick(['on', 'off']),
      source.pick(['[]', '{}', '{"tags":[]}', '[[],{},[1]]']),
    ],
  ],
  sendUnchanged: () => true,
};

// --- Valkey ------------------------------------------------------------------------------------------------

function polygons(source: Source): string[][] {
  const [east, north, size] = [source.below(300) - 170, source.below(120) - 75, source.pick([0.01, 1, 30])];
  const place = (): string[] =>
    [east, north].map((from) => (from + (size * source.below(1e6)) / 1e6).toFixed(8));
  const vertices = [...place(), ...source.some(place, 7)];
  const polygon = [
    'BYPOLYGON',
    source.chance(0.9) ? String(vertices.length / 2) : source.small(),
    ...vertices,
  ];
  const options = [
    ['WITHDIST'],
    ['WITHDIST', 'ASC'],
    ['DESC'],
    ['COUNT', '2'],
    ['FROMMEMBER', '0'],
    ['BYRADIUS', '1', 'm'],
  ];
  const more = source.options(options.map((option) => () => option));
  return [
    ['GEOADD', 'places', ...Array.from({ length: 15 }, (_, name) => [...place(), String(name)]).flat()],
    ['GEOSEARCH', 'places', ...(source.chance(0.5) ? [...polygon, ...more] : [...more, ...polygon])],
    ['GEOSEARCHSTORE', 'found', 'places', ...polygon],
    ['ZRANGE', 'found', '0', '-1'],
  ];
}

const valkey: Group = {
  name: 'valkey',
  commands: [
    ...STRINGS,
    (source) => [...set(source), 'IFEQ', text(source), ...setOptions(source)],
    (source) => ['DELIFEQ', keyOf(source, 'a'), text(source)],
    (source) => ['BITCOUNT', source.key(), source.small()],
    zadd,
    (source) => ['ZSCAN', keyOf(source, 'c'), '0', 'COUNT', '1000', 'NOSCORES', ...match(source)],
    (source) => [
      'HSETEX',
      source.key(),
      source.pick(['NX', 'XX']),
      ...source.pick([[], ['FNX'], ['FXX']]),
      'FIELDS',
      '1',
      text(source),
      'v',
    ],
    (source) => ['EVAL', "return {server.call('EXISTS', KEYS[1]), server == redis}", '1', source.key()],
    (source) => ['HLEN', source.key()],
    (source) => ['SCRIPT', ...source.pick([['LOAD', 'return 1'], ['FLUSH']])],
    (source) => ['SCRIPT', 'SHOW', source.pick(['E0E1F9FABFC9D4800C877A703B823AC0578FF8DB', 'x'])],
  ],
  scenes: [polygons],
  before: [['SCRIPT', 'FLUSH']],
  compare: { zscan: 'unordered' },
  // Valkey has different error messages for these commands.
  sendUnchanged: ([name = '']) => ['HSETEX', 'BITCOUNT', 'SCRIPT', 'EVAL'].includes(name),
};

export const NEWER: Readonly<Record<'redis' | 'redis88' | 'valkey', readonly Group[]>> = {
  redis: [strings, collections, streams, producers, fieldExpiry, scripts],
  redis88: REDIS_88,
  valkey: [valkey],
};
