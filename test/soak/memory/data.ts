/**
 * The data that generated requests work on: large values of every type ("sources"), and keys that fill a
 * node.
 */
import type { Random } from '../../sim/random.ts';

export type Request = readonly string[];

/** Values of this size leave the largest part of V8's pages unused. */
export const WIDE_BYTES = 88_000;
/** Approximate memory of a tiny element. */
export const ELEMENT_BYTES = 100;
const BATCH_BYTES = 1024 * 1024;

/** The hash tag of sources. Its slot is in the last of a few shards, which a proxy has to forward to. */
export const TAG = '{a}';
export const GROUP = 'g';
export const CONSUMER = 'c';

/** A value under a key. Its elements are numbered from 0. */
export interface Source {
  /** A group of commands in the command table. */
  readonly type: string;
  readonly key: string;
  readonly shape: 'integers' | 'words' | 'wide';
  readonly elements: number;
}

export function range<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

export function elementOf({ shape }: Pick<Source, 'shape'>, index: number): string {
  if (shape === 'integers') return String(index);
  return shape === 'words' ? `e${index}` : `e${index}`.padEnd(WIDE_BYTES, 'x');
}

function bytesPerElement({ shape }: Pick<Source, 'shape'>): number {
  return shape === 'wide' ? WIDE_BYTES : ELEMENT_BYTES;
}

export function sourceOf(type: string, key: string, shape: Source['shape'], bytes: number): Source {
  return { type, key, shape, elements: Math.max(3, Math.floor(bytes / bytesPerElement({ shape }))) };
}

/** Returns the cost of one pass over a source, in units of the time to visit one tiny element. */
export function workOf(source: Source): number {
  return source.elements * (source.shape === 'wide' ? WIDE_BYTES / 256 : 1);
}

/** Requests that add the elements with these numbers to a source. */
type Add = (source: Source, indexes: readonly number[]) => Request[];

const adding =
  (command: string, argumentsOf: (element: string, index: number) => string[]): Add =>
  (source, indexes) => [
    [command, source.key, ...indexes.flatMap((index) => argumentsOf(elementOf(source, index), index))],
  ];

const appending: Add = (source, indexes) => [
  source.elements <= 3
    ? ['SET', source.key, '1']
    : ['APPEND', source.key, 'ab'.repeat((indexes.length * bytesPerElement(source)) / 2)],
];

const ADD: Readonly<Record<string, Add>> = {
  string: appending,
  bitmap: appending,
  hyperloglog: adding('PFADD', (element) => [element]),
  list: adding('RPUSH', (element) => [element]),
  set: adding('SADD', (element) => [element]),
  hash: adding('HSET', (element, index) => [String(index), element]),
  'sorted-set': adding('ZADD', (element, index) => [String(index), element]),
  geo: adding('GEOADD', (element, index) => [String((index % 1000) / 1000), String(index / 1e7), element]),
  bf: (source, indexes) => [
    [
      'BF.INSERT',
      source.key,
      'CAPACITY',
      String((source.elements * bytesPerElement(source)) / 2),
      'ITEMS',
    ].concat(indexes.map(String)),
  ],
  json: (source, indexes) => [
    ['JSON.SET', source.key, '$', '[]', 'NX'],
    ['JSON.ARRAPPEND', source.key, '$'].concat(
      indexes.map((index) =>
        index % 3 === 0 ? `{"a":[${index}],"b":true}` : `"${elementOf(source, index)}"`,
      ),
    ),
  ],
  // Half of the stream's entries are left pending in its consumer group.
  stream: (source, indexes) => [
    ['XGROUP', 'CREATE', source.key, GROUP, '0', 'MKSTREAM'],
    ...indexes.map((index) => ['XADD', source.key, `${index + 1}-0`, 'f', elementOf(source, index)]),
    ['XREADGROUP', 'GROUP', GROUP, CONSUMER, 'COUNT', `${indexes.length >> 1}`, 'STREAMS', source.key, '>'],
  ],
};

export const TYPES: readonly string[] = Object.keys(ADD);

/** The type of a source whose elements are keys, which start with its `key`. */
export const KEYSPACE = 'keyspace';

const addKeys: Add = ({ key }, indexes) => [
  ['MSET', ...indexes.flatMap((index) => [`${key}:${index}`, '1'])],
];

/** Yields pipelines that replace the key of a source. */
export function* building(source: Source): Generator<Request[]> {
  yield [['DEL', source.key]];
  const batch = Math.floor(BATCH_BYTES / bytesPerElement(source));
  for (let from = 0; from < source.elements; from += batch)
    yield (source.type === KEYSPACE ? addKeys : ADD[source.type]!)(
      source,
      range(Math.min(batch, source.elements - from), (index) => from + index),
    );
}

const HOUR = '3600';

/** Each returns a pipeline that adds about a megabyte under keys with this prefix. */
export const FILLERS: Readonly<Record<string, (prefix: string, random: Random) => Request[]>> = {
  'tiny keys': (prefix) => [['MSET', ...range(7000, (index) => [prefix + index, '']).flat()]],
  'tiny keys with TTLs': (prefix) => [
    ['MSETEX', '7000', ...range(7000, (index) => [prefix + index, '1']).flat(), 'EX', HOUR],
  ],
  'tiny collections with TTLs': (prefix, random) => {
    const [command, ...rest] = random
      .pick([
        'RPUSH a',
        'SADD a',
        'SADD 1',
        'ZADD 1 a',
        'HSET a 1',
        `HSETEX EX ${HOUR} FIELDS 1 a 1`,
        'XADD * a 1',
        'JSON.SET $ {"a":[]}',
        'BF.RESERVE 0.5 1',
        'PFADD a',
      ])
      .split(' ');
    return range(2000, (index) => [
      [command!, prefix + index, ...rest],
      ['EXPIRE', prefix + index, HOUR],
    ]).flat();
  },
  'values of 88 kB': (prefix) => range(12, (index) => ['SET', prefix + index, 'v'.repeat(WIDE_BYTES)]),
  'values of mixed sizes': (prefix, random) =>
    range(40, (index) => ['SET', prefix + index, 'v'.repeat(random.spread(1000, 150_000))]),
  'collections of 5,000 elements': (prefix, random) =>
    [...building({ type: random.pick(TYPES), key: prefix, shape: 'words', elements: 5000 })].flat(),
};

/** Adds 16 MB with a short request, to fill large nodes quickly. */
export function bulkFiller(prefix: string): Request[] {
  return range(16, (index) => ['SETRANGE', prefix + index, '1000000', 'v']);
}
