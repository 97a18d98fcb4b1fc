/** Scripts that reach the limits of the interpreter. They use one key and one argument. */

/** Scripts that are aborted by the step limit. */
export const ENDLESS: readonly string[] = [
  'while true do end',
  'redis.call("incr", "endless") while true do end',
  'while true do redis.call("incr", "endless") end',
  'while true do pcall(function() while true do end end) end',
  'while true do redis.call("rpush", "endless:list", ARGV[1]) redis.pcall("lpop", KEYS[1]) end',
  'local function f() return f() end return f()',
  'local c = coroutine.wrap(function() while true do coroutine.yield(1) end end) while true do c() end',
  'for i = 1, 1e9 do redis.call("set", "endless", math.random()) end',
  'string.find(string.rep("a", 30000), string.rep("a?", 20) .. ".-.-.-.-b")',
  'while true do cjson.decode("[1,2,{\\"a\\":3}]") end',
];

/** Scripts that are aborted by the memory limit or the call depth limit. */
export const GREEDY: readonly string[] = [
  'local t = {} for i = 1, 1e9 do t[i] = i end',
  'local t = {} for i = 1, 1e9 do redis.call("incr", "greedy") t[i] = string.rep("x", 10000) .. i end',
  'local s = ARGV[1] .. "x" while true do s = s .. s end',
  'redis.call("incr", "greedy") return string.rep("x", 2^30)',
  'local s = string.rep("x", 2^24) redis.call("incr", "greedy") return #(s .. s .. s .. s .. s)',
  'local function f(n) redis.call("incr", "greedy") return 1 + f(n + 1) end return f(1)',
  'local function f() return pcall(f) end return f()',
  'local t = {} for i = 1, 1e6 do t = {t} end return cjson.encode(t)',
  'local t = {} for i = 1, 1e6 do t = {t} end return t',
  'local t = {} for i = 1, 300000 do t[i] = i end return select("#", unpack(t))',
  'local t = {} for i = 1, 60 do t[i] = coroutine.wrap(function() return string.rep("x", 2^20) .. i end)() end return #t',
];

/** Scripts that are rejected before they run, some only after much work or deep inside the compiler. */
export const UNCOMPILABLE: readonly string[] = [
  'return (',
  `return ${'('.repeat(250)}1${')'.repeat(250)}`,
  `return ${'{'.repeat(250)}${'}'.repeat(250)}`,
  `${Array.from({ length: 250 }, (_, at) => `local a${at} = ${at}`).join('\n')} return a1`,
  `${'do '.repeat(300)}${'end '.repeat(300)}`,
  `return ${Array.from({ length: 300 }, (_, at) => `"${at}"`).join(' .. ')}`,
  `return "${'x'.repeat(100_000)}`,
  `return {${Array.from({ length: 40_000 }, (_, at) => `"c${at}"`).join(',')},}}`,
  `return f(${Array.from({ length: 300 }, () => 'x').join(',')})`,
  `local x ${'= function() local x '.repeat(250)}`,
  'goto nowhere',
  'break',
  '\x1bLuaQ\0\x01\x04\x04\x04\x08\0',
];
