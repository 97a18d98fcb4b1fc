/**
 * Short arguments that expand to much more memory than their length: dumps, scripts, JSON values and paths.
 */
import { ByteWriter } from '../../../src/store/base/bytes.ts';
import { KIND, NODE, VERSION } from '../../../src/store/rdb/kinds.ts';
import { listpackOf } from '../../../src/store/rdb/packed.ts';
import { COMPRESSED, writeBlob, writeInteger } from '../../../src/store/rdb/primitives.ts';
import { dumpLibraries } from '../../../src/store/scripts/function-dump.ts';
import { sealed } from '../../support/fuzz/dumps.ts';
import { FuzzedStore } from '../../support/fuzz/store.ts';
import type { Random } from '../../sim/random.ts';
import { building, range, sourceOf, TYPES, WIDE_BYTES } from './data.ts';

/** Makes an argument of roughly `bytes` bytes or fewer. */
type Payload = (random: Random, bytes: number) => string;

function written(write: (writer: ByteWriter) => void): string {
  const writer = new ByteWriter(64);
  write(writer);
  return writer.view().toString('latin1');
}

const length = (count: number): string => written((writer) => writeInteger(writer, count));
const byte = String.fromCharCode;

/** A compressed string of one repeated letter, 88 times as long as its `bytes`. */
function compressedRun(bytes: number): string {
  const references = Math.ceil(bytes / 3);
  const compressed = `\0a${'\xe0\xff\0'.repeat(references)}`;
  return byte(COMPRESSED) + length(compressed.length) + length(1 + 264 * references) + compressed;
}

/** A collection whose items together take `bytes`. */
function collection(kind: number, bytes: number, item: (index: number) => string): string {
  const count = Math.ceil(bytes / item(0).length);
  return byte(kind) + length(count) + range(count, item).join('');
}

const distinct = (index: number): string => byte(3, index >> 16, (index >> 8) & 0xff, index & 0xff);
const LIST_NODE = written((writer) => {
  writeInteger(writer, NODE.packed);
  writeBlob(writer, listpackOf(range(30_000, () => '77')));
});

export const dump: Payload = (random, bytes) => {
  if (random.chance(0.3)) {
    const store = new FuzzedStore();
    const source = sourceOf(random.pick(TYPES), 'k', 'integers', Math.min(10 * bytes, 3e6));
    for (const request of [...building(source)].flat()) store.run(...request);
    return store.run('DUMP', source.key) as string;
  }
  const body = random.pick([
    () => byte(KIND.string) + compressedRun(bytes),
    () => collection(KIND.list, bytes, () => compressedRun(WIDE_BYTES / 88)),
    () => collection(KIND.list, bytes, () => '\xc0\x4d'),
    () => collection(KIND.listListpacks, bytes, () => LIST_NODE),
    () => collection(KIND.set, bytes, distinct),
    () => collection(KIND.hash, bytes, (index) => `${distinct(index)}\0`),
    () => collection(KIND.sortedSetText, bytes, (index) => `${distinct(index)}\xfe`),
  ])();
  return sealed(body, VERSION);
};

/** The first chunk of BF.SCANDUMP, which announces the size of the filter. */
export const filterHeader: Payload = (_, bytes) => {
  const store = new FuzzedStore();
  store.run('BF.RESERVE', 'k', '0.01', String(100 * bytes));
  return (store.run('BF.SCANDUMP', 'k', '0') as [number, string])[1];
};

export const jsonValue: Payload = (random, bytes) => {
  const array = (item: string): string => `[${`${item},`.repeat(bytes / (item.length + 1))}0]`;
  return random.pick([
    () => '2',
    () => `"${'s'.repeat(bytes)}"`,
    () => `"${'\\u0001'.repeat(bytes / 6)}"`,
    () => array(random.pick(['0', '[]', '{}', '""', '0.5', '{"a":{}}', '[[[[[[[[]]]]]]]]'])),
    () => `{${range(bytes / 9, (index) => `"${index.toString(36)}":{}`).join()}}`,
  ])();
};

export const jsonPath: Payload = (random, bytes) => {
  const union = `[${'0,'.repeat(Math.min(bytes / 4, random.spread(1, 5000)))}0]`;
  return random.pick([
    ...'$ $ . $..* $[*] $[*].a $[*].new $..a $..*..* $[?(@.b)] $[1] $[0].a[0]'.split(' '),
    `$${union}`,
    `$${union}.a${union}`,
  ]);
};

/** Scripts whose memory use or reply size grows with the number `n`. */
const SCRIPT_BODIES: readonly string[] = [
  'return n',
  "return string.rep('x', n)",
  'local t = {} for i = 1, n do t[i] = {} end return t',
  "local s, t = string.rep('x', 88000), {} for i = 1, n / 100 do t[i] = s end return t",
  'local t = {1} for i = 1, math.log(n) * 2 do t = {t, t} end return t',
  "local t = {'text'} for i = 1, math.log(n) * 2 do t = {t, t} end return #cjson.encode(t)",
  "local s, t = string.rep('\\1', 1e6), {} for i = 1, n / 1e4 do t[i] = s end return #cjson.encode(t)",
  "local s, t = string.rep('x', 1e6), {} for i = 1, n / 1e4 do t[i] = s end return #cmsgpack.pack(t)",
  "return #cjson.decode('[' .. string.rep('[],', n / 10) .. '0]')",
  "local s, t = string.rep('x', n / 10), {} for i = 1, 500 do t[i] = s end return #struct.pack(string.rep('s', 500), unpack(t))",
  "local s, t = string.rep('x', n / 10), {} for i = 1, 500 do t[i] = s end return #string.format(string.rep('%q', 500), unpack(t))",
  "local s, t = string.rep('x', n / 10), {} for i = 1, 500 do t[i] = s end return redis.call('EXISTS', unpack(t))",
  "local s, t = string.rep('x', n / 10), {} for i = 1, 500 do t[i] = s end return redis.call('RPUSH', 'out', unpack(t))",
  "local s = string.rep('x', 88000) for i = 1, n / 100 do redis.call('SET', 'out' .. i, s) end",
  "local s = string.rep('x', 88000) for i = 1, n / 100 do redis.call('PUBLISH', 'channel', s) end",
  "local s = string.rep('x', 88000) for i = 1, n / 100 do redis.call('SET', s .. i, 1) redis.call('DEL', s .. i) end",
  "error(string.rep('x', n))",
];

export const script: Payload = (random, bytes) =>
  random.chance(0.1)
    ? `return {${'{1},'.repeat(bytes / 4)}} -- @i`
    : `local n = ${10 * bytes} ${random.pick(SCRIPT_BODIES)} -- @i`;

export const LIBRARY = 'library';
export const FUNCTION = 'f';

export function library(name: string, functionName: string, body = 'return 1', load = ''): string {
  return `#!lua name=${name}\n${load} redis.register_function{function_name='${functionName}',
    callback=function() ${body} end, flags={'no-writes'}}`;
}

export const newLibrary: Payload = (random, bytes) => {
  const name = `l${random.below(1e9)}`;
  const load = random.pick([
    `--${'x'.repeat(bytes)}\n`,
    `local s = 'x' for i = 1, ${Math.log2(bytes)} do s = s .. s end`,
  ]);
  return library(name, name, 'return s', load);
};

export const librariesDump: Payload = (random, bytes) => {
  const count = Math.ceil(random.spread(1, Math.min(200, bytes)));
  return dumpLibraries(range(count, () => newLibrary(random, Math.min(1e6, (20 * bytes) / count))));
};
