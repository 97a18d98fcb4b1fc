/**
 * Every place where a number enters or leaves Lua or becomes the text of a score, with the numbers at which
 * conversions change. `groups/numbers.ts` combines them at random. A unit test compares them all with the
 * recorded replies of Redis 8.8 on x86-64. After a change here:
 *
 *   node test/differential/number-cases.ts <redis-server of 8.8>
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Source } from './group.ts';
import { RedisServer } from './redis-server.ts';

const words = (text: string): string[] => text.trim().split(/\s+/);
const lines = (text: string): string[] => text.trim().split(/\s*\n\s*/);

/** Lua expressions. A string stands for an argument that comes from `ARGV`. */
export const BOUNDARIES: readonly string[] = words(`
  0 -1/(1/0) 2 -2 2.9 -0.5 0.1 1790000000123 1790000000.1234567
  2^31-1 2^31-0.5 2^31 2^31+2 -2^31+1 -2^31 -2^31-0.5 -2^31-2
  2^32-2 2^32-1 2^32 2^32+1 2^32+2.5 2^32+10 2^32+65 -2^32 -2^32+2 -2^32-2
  2^53-1 2^53 2^53+2 -2^53-2 2^62 2^62+1024 2^63-1024 2^63 2^63+2048 -2^63+1024 -2^63 -2^63-2048
  2^64-2048 2^64 1e23 1e300 5e-324 1/0 -1/0 0/0
  "2" "2147483648" "4294967298" "-4294967298" "9007199254740993" "9223372036854775808" "0x100000002" "0x" "inf"
`);

/** Lua expressions with the number `n`. `t` is `{10, 20, 30}`, and `s` is `"abcde"`. */
export const USES: readonly string[] = lines(`
  n + 0, -n, n % 7, 7 % n, n * 2, n / 3, n ^ 2, n .. "", tostring(n), tonumber(n)
  (function() local c = 0 for i = n, n + 2 do c = c + 1 if c > 5 then break end end return c end)()
  (function() t[n] = 1 return #t, table.maxn(t), table.getn(t), next(t, n) end)()
  (function() local r = {} for k in pairs({[n] = 1, [2^32] = 1, [-1] = 1, [0.5] = 1}) do r[#r + 1] = k end return r end)()
  select(n, "a", "b", "c")
  unpack(t, n, n)
  unpack(t, 1, n)
  unpack(t, n, 3)
  (ipairs(t))(t, n)
  tonumber("11", n)
  tonumber(n, 16)
  tonumber(string.format("%.0f", n), 11)
  error("x", n)
  (function() collectgarbage("setpause", n) return collectgarbage("setpause", 200) end)()
  (function() collectgarbage("setstepmul", n) return collectgarbage("setstepmul", 200) end)()
  coroutine.wrap(function(...) coroutine.yield(...) end)(n)
  s:sub(n)
  s:sub(2, n)
  s:byte(n)
  s:byte(n, 2)
  s:byte(2, n)
  s:find("c", n)
  s:find("", n, true)
  s:match(".", n)
  s:gsub("b", n)
  s:gsub(".", "x", n)
  s:gmatch(".", n)()
  string.len(n), string.sub(n, 2), string.find(n, n, 1, true), string.rep(n, 2)
  string.char(n)
  isShort(n) and s:rep(n)
  string.format("%d %i %+.3d", n, n, n)
  string.format("%u %o %#.0o %x %#X", n, n, n, n, n)
  string.format("%c|%3c|", n, n)
  string.format("%.20e %g %.17g %.30s %q", n, n, n, n, n)
  string.format("%.1f", n):sub(1, 40)
  table.concat(t, ",", n)
  table.concat(t, ",", 1, n)
  table.concat({n, n}, n)
  table.remove(t, n), t
  isNearStart(n) and (function() table.insert(t, n, 5) return t end)()
  math.floor(n), math.ceil(n), math.abs(n), math.modf(n)
  math.fmod(n, 7), math.fmod(7, n), math.sqrt(n), math.pow(2, n), math.deg(n), math.rad(n)
  math.min(n, 1), math.min(1, n), math.max(n, 1), math.max(1, n)
  math.ldexp(1, n), math.ldexp(n, 1)
  math.frexp(n)
  math.randomseed(n), math.random(), math.random(1000000), math.random(-5, 5), math.random(2^31 - 1)
  math.random(n), math.random(n)
  math.random(1, n), math.random(0, n)
  math.random(n, 7)
  math.random(n, n), math.random(-n, n)
  bit.tobit(n), bit.bnot(n), bit.bswap(n), bit.tohex(n), bit.tohex(0xabc, n)
  bit.band(n, -1), bit.bor(1, n), bit.bxor(n, 1, n)
  bit.lshift(n, 1), bit.rshift(n, 1), bit.arshift(n, 1), bit.rol(n, 1), bit.ror(n, 1)
  bit.lshift(5, n), bit.rshift(-5, n), bit.arshift(-5, n), bit.rol(5, n), bit.ror(5, n)
  struct.unpack("bBhHiI", struct.pack("bBhHiI", n, n, n, n, n, n))
  struct.unpack("lLTi7I9", struct.pack("lLTi7I9", n, n, n, n, n))
  struct.unpack("f>d", struct.pack("f>d", n, n))
  struct.unpack("b", s, n)
  struct.unpack("", s, n)
  struct.unpack("dc0", struct.pack("d", n) .. s)
  struct.size(string.format("c%.0fc%.0f", n, n):sub(1, 50))
  cjson.encode({n, {a = n}})
  cjson.encode({[n] = 1})
  cjson.encode({1, 2, [n] = 1})
  cjson.encode({[n] = 1, [1] = 1, [2] = 2})
  cjson.decode(string.format("[%.17g, %.0f]", n, n))
  cjson.new().encode_max_depth(n)
  cjson.new().decode_max_depth(n)
  cjson.new().encode_number_precision(n)
  cjson.new().encode_sparse_array(true, n, n)
  cmsgpack.pack(n):byte(1, -1)
  cmsgpack.unpack(cmsgpack.pack(n, {[n] = 1}))
  cmsgpack.unpack("\\207" .. struct.pack(">L", n) .. "\\211" .. struct.pack(">l", n))
  cmsgpack.unpack_one(s, n)
  cmsgpack.unpack_limit(s, n)
  cmsgpack.unpack_limit(s, 1, n)
  redis.call("echo", n), redis.sha1hex(n)
  redis.log(n, "x")
  redis.setresp(n)
  redis.set_repl(n)
  redis.call("set", KEYS[1], n), redis.call("incr", KEYS[1])
  redis.call("zadd", KEYS[1], n, "m"), redis.call("zscore", KEYS[1], "m"), redis.call("zscan", KEYS[1], 0)
  redis.setresp(3), redis.call("zincrby", KEYS[1], n, "m"), redis.call("zpopmin", KEYS[1])
`);

/**
 * `show` prints all bits of a number but the sign of a NaN. The two conditions leave out the arguments with
 * which a server would build gigabytes or move billions of elements.
 */
const PRELUDE = `
  local function show(v)
    if type(v) == "number" then return v ~= v and "nan" or string.format("%.17g", v) end
    if type(v) ~= "table" then return (tostring(v):gsub("%-nan", "nan")) end
    local r = {}
    for k, e in pairs(v) do r[#r + 1] = (k == #r + 1 and "" or show(k) .. "=") .. show(e) end
    return "{" .. table.concat(r, " ") .. "}"
  end
  local function int(n) collectgarbage("setpause", tonumber(n) or 0) return collectgarbage("setpause", 200) end
  local function isShort(n) return int(n) < 100 end
  local function isNearStart(n) return int(n) > -100 and int(n) < 2^31 - 1 end`.replaceAll(/\s+/g, ' ');

/** Returns a script that replies with the results of `use`, or its error, as one string for each number. */
export function evaluation(use: string, numbers: readonly string[]): string[] {
  const script = `${PRELUDE} local results = {}
    for at, n in ipairs({${numbers.join()}}) do
      local t, s = {10, 20, 30}, "abcde"
      math.randomseed(at) redis.setresp(2) redis.call("del", KEYS[1])
      results[at] = show({select(2, pcall(function() return {${use}} end))}):sub(2, -2)
    end
    return results`;
  return ['EVAL', script, '1', 'number'];
}

/** Returns scripts that reply with the numbers as integers and as doubles. */
export function returning(numbers: readonly string[]): string[][] {
  const doubles = numbers.map((number) => `{double = tonumber(${number})}`);
  return [numbers, doubles].map((values) => ['EVAL', `return {${values.join()}}`, '0']);
}

/** Returns a finite double, mostly one that is hard to print. */
export function randomDouble(source: Source): number {
  const sign = source.pick([1, 1, -1]);
  const mantissa = 1 + source.below(2 ** 26) / 2 ** 26 + source.below(2 ** 26) / 2 ** 52;
  const size = source.pick([
    () => 2 ** source.pick([31, 32, 53, 62, 63, 64]) * (1 + (source.below(200) - 100) * 2 ** -53),
    () => mantissa * 2 ** (source.below(90) - 20),
    () => mantissa * 2 ** (source.below(2098) - 1074),
    () => 2 ** (source.below(2098) - 1074),
    () => Number(`${1 + source.below(10 ** source.below(10))}e${source.below(45) - 15}`),
  ])();
  return sign * size;
}

/** Returns commands that print the scores in every way. */
export function printing(scores: readonly string[]): string[][] {
  const [first = '0'] = scores;
  const commands = `
    DEL scores
    ZADD scores ${scores.map((score, at) => `${score} m${at}`).join(' ')}
    ZRANGE scores 0 -1 WITHSCORES
    ZSCAN scores 0 MATCH m0
    ZSCORE scores m0
    ZRANK scores m0 WITHSCORE
    ZINCRBY scores ${first} new
    ZPOPMAX scores`;
  return lines(commands).map(words);
}

/** Among them are numbers for which Redis does not print the shortest or closest digits. */
const SCORES = words(`
  0 1.5 0.1 -0.001 0.0001 0.00001234 0.000001 1e-7 1.5e-10 5e-324 1234.5678901 12345.6789012 1790000000.123456
  2147483647.5 2147483648.0000005 4294967296.000001 9007199254740991 9007199254740993 -9007199254740994
  1008923625979052032 4611686018427387904 4611686018427388928 9223372036854775807 -9223372036854775808
  18446744073709551616 1e19 1e21 1e23 123456789012345678901234 1.7976931348623157e308 inf -inf
  39.78491 1274874315920848.2 9223372036854720000 5e22 1e-322 2199023255551.001 2.9545531576914354e-126
`);

export interface NumberCase {
  readonly title: string;
  readonly commands: readonly (readonly string[])[];
}

export function numberCases(): NumberCase[] {
  const source = new Source(1);
  const doubles = Array.from({ length: 300 }, () => String(randomDouble(source)));
  return [
    ...USES.map((use) => ({ title: use, commands: [evaluation(use, BOUNDARIES)] })),
    { title: 'results of scripts', commands: returning(BOUNDARIES) },
    { title: 'scores', commands: printing(SCORES) },
    { title: 'random doubles', commands: returning(doubles).slice(1) },
  ];
}

const FILE = join(import.meta.dirname, '../fixtures/newer/numbers.jsonl');

/** Returns the replies for each case, in RESP3. */
export function recordedReplies(): string[][] {
  return lines(readFileSync(FILE, 'utf8')).map((line) => JSON.parse(line) as string[]);
}

if (import.meta.main) {
  await using server = await RedisServer.start([], null, process.argv[2]);
  const link = await server.connect(3);
  const recorded: string[] = [];
  for (const { commands } of numberCases())
    recorded.push(`${JSON.stringify(await link.sendRaw(commands))}\n`);
  link.close();
  writeFileSync(FILE, recorded.join(''));
}
