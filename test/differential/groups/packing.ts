/**
 * Collections that grow and shrink across the limits of packing: 128 and 160 elements, 4 and 6 KiB, and
 * elements of 64 and 128 bytes. Commands add and remove ranges of numbered elements.
 */
import type { Group, Source } from '../group.ts';

/**
 * Each key has elements of one length, which determines the limit that it reaches first. Elements of length 0
 * are integers.
 */
const LENGTHS = [0, 5, 60];
const LONG_LENGTHS = [64, 65, 127, 128, 4000, 6200];
const ELEMENTS = 190;

/** Returns a generator of commands. `make` gets the key, and the length of its elements. */
function on(type: string, make: (key: string, length: number, source: Source) => string[]) {
  return (source: Source): string[] => {
    const length = source.pick(LENGTHS);
    return make(`${type}:${length}`, length, source);
  };
}

function element(length: number, number: number): string {
  return String(number).padStart(length, 'e');
}

function anyElement(length: number, source: Source): string {
  return element(length, source.below(ELEMENTS));
}

function longElement(source: Source): string {
  return element(source.pick(LONG_LENGTHS), 0);
}

function count(source: Source): number {
  return source.pick([1, 2, 30, 64, 127, 128, 129, 160, 161]);
}

function elements(length: number, source: Source): string[] {
  const from = source.pick([0, 0, source.below(ELEMENTS)]);
  return Array.from({ length: count(source) }, (_, at) => element(length, (from + at) % ELEMENTS));
}

/** Includes the scores at which the packed form of a score changes its length. */
function score(source: Source): string {
  return String(source.pick([0, 255, 256, 2 ** 16, 2 ** 24, 2 ** 31 - 1, 2 ** 31, -1, 0.5]));
}

function index(source: Source): string {
  return String(source.pick([0, -1, source.below(ELEMENTS), -source.below(ELEMENTS)]));
}

export const group: Group = {
  name: 'packing',
  commands: [
    on('list', (key, length, source) => [source.pick(['LPUSH', 'RPUSH']), key, ...elements(length, source)]),
    on('list', (key, _, source) => [source.pick(['LPOP', 'RPOP']), key, String(count(source))]),
    on('list', (key, _, source) => ['LTRIM', key, '0', String(count(source) - 1)]),
    on('list', (key, _, source) => ['LSET', key, '0', source.chance(0.5) ? longElement(source) : 'short']),
    on('list', (key, length, source) => ['LINSERT', key, 'AFTER', anyElement(length, source), 'inserted']),
    on('list', (key, length, source) => ['LREM', key, '0', anyElement(length, source)]),
    on('list', (key, _, source) => ['LMOVE', key, `list:${source.pick(LENGTHS)}`, 'LEFT', 'RIGHT']),
    on('list', (key, _, source) => ['LRANGE', key, source.pick(['0', index(source)]), '-1']),

    on('hash', (key, length, source) => ['HSET', key, ...elements(length, source).flatMap((at) => [at, at])]),
    on('hash', (key, length, source) => ['HDEL', key, ...elements(length, source)]),
    on('hash', (key, length, source) =>
      source.chance(0.3)
        ? ['HSET', key, anyElement(length, source), longElement(source)]
        : ['HINCRBY', key, anyElement(length, source), '1000'],
    ),
    on('hash', (key) => ['HGETALL', key]),

    on('set', (key, length, source) => ['SADD', key, ...elements(length, source)]),
    on('set', (key, length, source) => ['SREM', key, ...elements(length, source)]),
    on('set', (key, _, source) => [source.pick(['SADD', 'SREM', 'SREM']), key, longElement(source)]),
    on('set', (key, length, source) => ['SMOVE', key, 'set:5', anyElement(length, source)]),
    on('set', (key) => ['SMEMBERS', key]),

    on('zset', (key, length, source) => [
      'ZADD',
      key,
      ...elements(length, source).flatMap((name) => [score(source), name]),
    ]),
    on('zset', (key, length, source) => ['ZREM', key, ...elements(length, source)]),
    on('zset', (key, _, source) => ['ZREMRANGEBYRANK', key, index(source), index(source)]),
    on('zset', (key, length, source) => [
      'ZINCRBY',
      key,
      score(source),
      source.chance(0.2) ? longElement(source) : anyElement(length, source),
    ]),
    on('zset', (key, length, source) => ['ZRANK', key, anyElement(length, source)]),
    on('zset', (key) => ['ZRANGE', key, '0', '-1', 'WITHSCORES']),

    (source) => ['OBJECT', 'ENCODING', `${source.pick(['hash', 'zset'])}:${source.pick(LENGTHS)}`],
    (source) => ['DEL', `${source.pick(['list', 'hash', 'set', 'zset'])}:${source.pick(LENGTHS)}`],
  ],
};
