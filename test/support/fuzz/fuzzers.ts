/** One fuzzer for each parser that a client can reach. */
import assert from 'node:assert/strict';
import { catalogue, resolve } from '../../../src/server/commands/table.ts';
import { RequestParser } from '../../../src/server/resp/parser.ts';
import { Permissions } from '../../../src/store/acl/permissions.ts';
import { UserRules } from '../../../src/store/acl/rules.ts';
import { VERSION, VERSION_NEWEST, VERSION_TEMPLATES, VERSION_VALKEY } from '../../../src/store/rdb/kinds.ts';
import { dumpLibraries } from '../../../src/store/scripts/function-dump.ts';
import { call } from '../../../src/store/testing/harness.ts';
import type { Random } from '../../sim/random.ts';
import { bodyOf, sealed, validDumps } from './dumps.ts';
import { type Corpus, mutate } from './mutate.ts';
import { FuzzedStore, KEY } from './store.ts';

/** Tries one input, and throws if a check fails. Returns whether the parser accepted the input. */
export type Fuzzer = (random: Random, store: FuzzedStore) => boolean;

const words = (text: string): string[] => text.split(' ');
const fromHex = (hex: string): string => Buffer.from(hex, 'hex').toString('latin1');

/** Runs a write, and checks the value if the write is accepted. */
function write(store: FuzzedStore, ...args: string[]): boolean {
  const accepted = store.accepts(...args);
  if (accepted) store.checkValue();
  return accepted;
}

// --- RESP --------------------------------------------------------------------------------------------------

const REQUESTS: Corpus = {
  samples: [
    '*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\na\r\nbc\r\n*1\r\n$4\r\nPING\r\n',
    '*0\r\n*-1\r\n*2\r\n$6\r\nCLIENT\r\n$0\r\n\r\n',
    `*2\r\n$4\r\nECHO\r\n$40000\r\n${'x'.repeat(40_000)}\r\nPING\r\n`,
    "SET k \"a\\x41\\n b\" 'c\\'d'\r\n\r\nGET  k\n",
  ],
  tokens: ['\r\n', '\r', '\n', '*', '$', '"', "'", '\\', '\\x', ' ', '*1\r\n', '$-1\r\n'],
};

function parse(
  chunks: readonly string[],
  restricted: boolean,
): { requests: string[][]; error: string | null } {
  const parser = new RequestParser(50_000);
  parser.restricted = restricted;
  const requests: string[][] = [];
  for (const text of chunks) {
    if (parser.error !== null) break;
    const chunk = Buffer.from(text, 'latin1');
    parser.push(chunk);
    for (let request = parser.next(); request !== null; request = parser.next()) requests.push(request);
    parser.release();
    // Overwrite the chunk, as a connection does when it reuses its buffer.
    chunk.fill('\n');
  }
  return { requests, error: parser.error };
}

/** The result must not depend on where the input is split. */
const resp: Fuzzer = (random) => {
  const input = mutate(random, REQUESTS);
  const restricted = random.chance(0.2);
  const whole = parse([input], restricted);
  const chunks: string[] = [];
  const longest = random.spread(1, 50) * Math.ceil(input.length / 200);
  for (let at = 0; at < input.length; at += chunks.at(-1)!.length)
    chunks.push(input.slice(at, at + 1 + random.below(longest)));
  assert.deepEqual(parse(chunks, restricted), whole);
  for (const request of whole.requests) resolve(request);
  return whole.error === null;
};

// --- Binary payloads ---------------------------------------------------------------------------------------

const DUMPS_BY_KIND: readonly string[][] = [...Map.groupBy(await validDumps(), (dump) => dump[0]).values()];

const restore: Fuzzer = (random, store) => {
  const body = mutate(random, { samples: random.pick(DUMPS_BY_KIND).map(bodyOf) });
  const version = random.pick([VERSION, VERSION_NEWEST, VERSION_TEMPLATES, VERSION_VALKEY]);
  return write(store, 'RESTORE', KEY, '0', sealed(body, version), 'REPLACE');
};

const LIBRARIES: Corpus = {
  samples: [
    "#!lua name=one\nredis.register_function('f', function(keys, args) return #args end)",
    "#!lua name=two\nredis.register_function{function_name='g', callback=function() return 1 end, " +
      "flags={'no-writes'}, description='text'}",
  ],
  tokens: words("#! name= lua \n ' { } , = nil flags callback redis.register_function error() __proto__ \0"),
};

const functionRestore: Fuzzer = (random, store) => {
  const payload = random.chance(0.5)
    ? dumpLibraries([mutate(random, LIBRARIES), ...LIBRARIES.samples.slice(random.below(3))])
    : sealed(mutate(random, { samples: [bodyOf(dumpLibraries(LIBRARIES.samples))] }), VERSION);
  if (!store.accepts('FUNCTION', 'RESTORE', payload, random.pick(words('FLUSH APPEND REPLACE'))))
    return false;
  store.checkSnapshot();
  store.runAll('FUNCTION LIST WITHCODE, FUNCTION STATS, FCALL f 0, FCALL_RO g 0');
  assert(store.accepts('FUNCTION', 'RESTORE', store.run('FUNCTION', 'DUMP') as string, 'FLUSH'));
  store.run('FUNCTION', 'FLUSH');
  return true;
};

/** A sparse and a dense HyperLogLog. */
const COUNTERS: readonly string[] = [0, 5, 40, 5000].map((count) => {
  const store = new FuzzedStore();
  store.run('PFADD', KEY, ...Array.from({ length: count }, (_, at) => String(at)));
  return store.run('GET', KEY) as string;
});

const hyperLogLog: Fuzzer = (random, store) => {
  store.run('SET', KEY, mutate(random, { samples: COUNTERS }));
  const accepted = store.accepts('PFCOUNT', KEY);
  store.runAll('PFCOUNT k k, PFMERGE other k, PFMERGE k other, PFADD k a b c');
  if (accepted) store.checkValue();
  return accepted;
};

/** Iterators and data of BF.SCANDUMP. */
const FILTER_CHUNKS: readonly (readonly [string, string])[] = (() => {
  const store = new FuzzedStore();
  store.runAll('BF.RESERVE k 0.1 2, BF.MADD k a b c d e');
  const chunks: [string, string][] = [];
  for (;;) {
    const [iterator, data] = store.run('BF.SCANDUMP', KEY, chunks.at(-1)?.[0] ?? '0') as [number, string];
    if (iterator === 0) return chunks;
    chunks.push([String(iterator), data]);
  }
})();

const bloomChunks: Fuzzer = (random, store) => {
  store.run('DEL', KEY);
  const changed = random.chance(0.7) ? 0 : random.below(2 * FILTER_CHUNKS.length);
  const args = FILTER_CHUNKS.flatMap(([iterator, data]) => [data, iterator]);
  args[changed] = mutate(random, { samples: [args[changed]!] });
  const accepted = FILTER_CHUNKS.map((_, at) =>
    store.accepts('BF.LOADCHUNK', KEY, args[2 * at + 1]!, args[2 * at]!),
  );
  store.checkValue();
  return !accepted.includes(false);
};

// --- JSON --------------------------------------------------------------------------------------------------

const DOCUMENT = '{"a":[1,2.5,"x",null,true,{"b":[[],{}]}],"b":{"a":"text","c":-1e3},"__proto__":{"a":1}}';
const DOCUMENTS: Corpus = {
  samples: [
    DOCUMENT,
    '["\\u00e9\\ud83d\\ude00\\n","\xc3\xa9"]',
    '[0.1,-0,18446744073709551615,1E+2]',
    ' "a" ',
  ],
  tokens: words('[ ] { } {"a": " \\ \\u \\ud800 \\u0000 , : . e - null true \xff \xed\xa0\x80 "constructor"'),
};
const PATHS: Corpus = {
  samples: [
    ...words(
      '$ . .a[0] b.a $..* $..a $.a[-1] $.a[0,1,0] $.a[1:5:2] $.a[::-1] $["a","b"] $[\'b\'].c $.*[*] ["a"][5].b',
    ),
    '$.a[?(@>1 && @<3 || !(@=="x"))]',
    '$..[?(@.a =~ "(?i)^t.{1,3}[a-z]+$")]',
    '$..[?(@.c <= $.a[0])]',
    '$[?(length(@) > 1 && count(@.*) != 0)]',
    '$..[?(match(@.a, "t.*") || search(@.a, $.b.a) || value(@..c) == null)]',
  ],
  tokens: words(
    '$ @ . .. * [ ] ( ) [?( )] ? ! , : \' " \\ \\u \\ud800 == =~ && || - [0] .a __proto__ length( \xff',
  ),
};
const PATH_COMMANDS: readonly string[][] = (
  'GET k _, GET k _ _, MGET k k _, TYPE k _, RESP k _, OBJKEYS k _, ARRINDEX k _ 1, STRLEN k _, SET k _ [1], ' +
  'MERGE k _ {"a":null}, DEL k _, CLEAR k _, TOGGLE k _, NUMMULTBY k _ 1e308, STRAPPEND k _ "s", ' +
  'ARRINSERT k _ 0 1, ARRPOP k _, ARRTRIM k _ 1 2'
)
  .split(', ')
  .map((command) => words(`JSON.${command}`));

const json: Fuzzer = (random, store) => {
  store.run('JSON.SET', KEY, '$', DOCUMENT);
  const command = random.pick(words('JSON.SET JSON.MERGE JSON.ARRAPPEND JSON.STRAPPEND JSON.NUMINCRBY'));
  if (!store.accepts(command, KEY, random.pick(words('$ $.a $..a')), mutate(random, DOCUMENTS))) return false;
  const text = store.run('JSON.GET', KEY);
  if (typeof text === 'string') JSON.parse(text);
  store.checkValue();
  return true;
};

const jsonPath: Fuzzer = (random, store) => {
  store.run('JSON.SET', KEY, '$', DOCUMENT);
  const path = mutate(random, PATHS);
  const args = random.pick(PATH_COMMANDS).map((arg) => (arg === '_' ? path : arg));
  return call(...args).command.write ? write(store, ...args) : store.accepts(...args);
};

// --- Lua libraries -----------------------------------------------------------------------------------------

/** A fuzzer that passes one mutated argument for each corpus to a script. */
function script(code: string, ...corpora: readonly Corpus[]): Fuzzer {
  return (random, store) => {
    const args = corpora.map((corpus, at) =>
      at === 0 || random.chance(0.5) ? mutate(random, corpus) : random.pick(corpus.samples),
    );
    const reply = store.run('EVAL', code, '0', ...args);
    if (!(reply instanceof Error)) return true;
    assert.doesNotMatch(reply.message, /broke the interpreter/);
    return false;
  };
}

const MESSAGE_PACKS: Corpus = {
  samples: words(
    '9401a161c0c3 82a161910102cb3ff8000000000000 dc0002ccffcdffff de0001d90161d3ffffffffffffff00 ' +
      'dd00000002ca3fc00000cfffffffffffffffff df00000001da000161db0000000162 d080d18000d280000000e0',
  ).map(fromHex),
  tokens: words('91 81 c0 c1 c4 c7 dc dd de df db cb7ff8000000000000').map(fromHex),
};
const STRUCT_FORMATS: Corpus = {
  samples: ['>bBhH', '<!4i3I8xd', 'lLTf', 'sc2 Bc0', '!=i16c1'],
  tokens: words('b B h H l L T i I c c0 s f d x ! < > = i0 i33 !3'),
};
const PRINT_FORMATS: Corpus = {
  samples: ['%d %5.2f %s', '%-+ #012.9g%%%q', '%c%x%X%o', '%.99e %99u %i', '%.3s%G%E'],
  tokens: words('% . - + # 0 * d s q c f g e x l %% %.0 %99.99'),
};
const NUMBERS: Corpus = {
  samples: words('0 1 -1 31 1.5 255 0x7fffffff 4294967296 1e19 -1e308 1e-320 inf nan text'),
};
const BYTES: Corpus = { samples: ['\x01\x02abc\0'.repeat(8), '\xff'.repeat(40)] };
const TWO_VALUES = 'local a, b = tonumber(ARGV[2]) or ARGV[2], tonumber(ARGV[3]) or ARGV[3]';

// --- ACL rules ---------------------------------------------------------------------------------------------

const RULES: Corpus = {
  samples: [
    'on >secret <secret nopass ~key:* %R~r* %RW~w[a-z] &news.* +@all -@dangerous +config|get -set',
    `reset off #${'ab'.repeat(32)} !${'ab'.repeat(32)} allkeys allchannels allcommands resetkeys nocommands`,
    'on (+get ~a*) (%W~b &c +@write -del) clearselectors (+select|0) db=0,1 alldbs resetdbs',
  ],
  tokens: [' ', ...words('( ) + - @ | ~ % & > < # ! * [ \\ \0 \n " db= , +__proto__ +@constructor')],
};

const aclRules: Fuzzer = (random, store) => {
  const rules = mutate(random, RULES).split(' ', 5000);
  if (!store.accepts('ACL', 'SETUSER', 'user', ...rules.slice(0, 1 + random.below(2 * rules.length))))
    return false;
  store.checkSnapshot();
  const stored = store.meta.get('users', 'user')!;
  const decoded = UserRules.decode(stored);
  assert.equal(decoded.encode(), stored);
  const permissions = new Permissions(catalogue, decoded);
  for (const args of ['GET key:1', 'SET w1 v', 'PUBLISH news.1 m', 'MOVE a 1'].map(words))
    permissions.check(call(...args).command, args, 0);
  if (random.chance(0.5)) store.run('ACL', 'DELUSER', 'user');
  return true;
};

export const FUZZERS: Readonly<Record<string, Fuzzer>> = {
  RESP: resp,
  RESTORE: restore,
  'FUNCTION RESTORE': functionRestore,
  HyperLogLog: hyperLogLog,
  'BF.LOADCHUNK': bloomChunks,
  JSON: json,
  JSONPath: jsonPath,
  cjson: script(
    'local value = cjson.decode(ARGV[1]) return {cjson.encode(value), cmsgpack.pack(value)}',
    DOCUMENTS,
  ),
  cmsgpack: script(
    `pcall(cmsgpack.unpack_one, ARGV[1], ARGV[2]) pcall(cmsgpack.unpack_limit, ARGV[1], ARGV[2], ARGV[3])
     local values = {cmsgpack.unpack(ARGV[1])} pcall(cjson.encode, values) return {cmsgpack.pack(values), values}`,
    MESSAGE_PACKS,
    NUMBERS,
    NUMBERS,
  ),
  struct: script(
    `${TWO_VALUES} pcall(struct.size, ARGV[1]) pcall(struct.pack, ARGV[1], a, b, a, b, a, b)
     pcall(struct.unpack, ARGV[1], ARGV[4], a) return {struct.unpack(ARGV[1], ARGV[4])}`,
    STRUCT_FORMATS,
    NUMBERS,
    NUMBERS,
    BYTES,
  ),
  'string.format': script(
    `${TWO_VALUES} return string.format(ARGV[1], a, b, a, b)`,
    PRINT_FORMATS,
    NUMBERS,
    NUMBERS,
  ),
  bit: script(
    `${TWO_VALUES} for _, operation in pairs(bit) do pcall(operation, a, b) pcall(operation, ARGV[1], a) end
     return bit.tohex(ARGV[1], b)`,
    NUMBERS,
    NUMBERS,
    NUMBERS,
  ),
  'ACL rules': aclRules,
};
