/** What SECURITY.md states about the vulnerabilities of Lua 5.1.5, and about traps. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { FORMAT_MAX } from '../entry-format.ts';
import { Harness, type Reply } from '../testing/harness.ts';
import { newLua } from './environment.ts';
import { Lua, SCRIPT_MEMORY_MAX } from './lua.ts';
import { wasm } from './webassembly.ts';

const UNGUARDED_FORMAT = 10;
const INITIAL_MEMORY_BYTES = 16 * 1024 * 1024;

function evaluate(script: string, format = FORMAT_MAX): Reply {
  return new Harness(format).run('EVAL', script, '0');
}

/** Defines `f`, which has `count` named parameters and returns the number of its further arguments. */
function vararg(count: number): string {
  const names = Array.from({ length: count }, (_, at) => `p${at}`);
  return `local function f(${names.join()}, ...) return select('#', ...) end`;
}

test.each(['0, 2^31 - 1', '-2^31, -1', '-1, 2^31 - 2', '-2^31, 2^31 - 1', '1, 2^31 - 1'])(
  'unpack rejects the range %s',
  (range) => {
    expect(String(evaluate(`return unpack({}, ${range})`))).toContain('too many results to unpack');
  },
);

test.each([
  ['1, 0', 0],
  ['1, 7000', 7000],
  ['2^31 - 2, 2^31 - 1', 2],
  ['-2^31, -2^31', 1],
])('unpack accepts the range %s', (range, count) => {
  expect(evaluate(`return select('#', unpack({}, ${range}))`)).toBe(count);
});

test.each(['f()', 'coroutine.wrap(f)()', '(function() return f() end)()'])(
  'the call %s may omit all parameters of a function with variable arguments',
  (call) => {
    for (let count = 10; count < 200; count += 15)
      expect(evaluate(`${vararg(count)} local n = ${call} collectgarbage() return n`)).toBe(0);
  },
);

test('a script of an older entry has the steps, memory and addresses of its release', () => {
  const script = `${vararg(13)} f(unpack({}, 1, 13))
    return os.clock() .. ' ' .. collectgarbage('count') .. ' ' .. tostring({})`;
  const recorded = '8.96e-07 26.6630859375 table: 0x410240';
  expect(evaluate(script)).not.toBe(recorded);
  expect(evaluate(script, UNGUARDED_FORMAT)).toBe(recorded);
});

test('load reads a whole chunk before it parses it, so its reader cannot collect the name', () => {
  const script = `local calls = 0
    local _, message = load(function() calls = calls + 1 collectgarbage() if calls < 5 then return ') ' end end)
    return {calls, message}`;
  expect(evaluate(script)).toEqual([5, "(load):1: unexpected symbol near ')'"]);
});

test('the memory limit stops a script before a delimiter is long enough to overflow in the lexer', () => {
  // The delimiter is in the source and in the lexer's buffer.
  expect(2 * (2 + SCRIPT_MEMORY_MAX / 2)).toBeLessThan(2 ** 31);
  expect(String(evaluate(`loadstring('[' .. string.rep('=', 2^30) .. '[')`))).toContain('was stopped');
});

describe('a trap', () => {
  const TRAPS = `redis.call('SET', 'a', 'lost') pcall(unpack, {}, 0, 2^31 - 1)`;

  test('gives the same error on every node, is rolled back, and does not affect the next script', () => {
    const next = `redis.call('SET', 'b', tostring({}) .. os.clock()) return redis.call('GET', 'b')`;
    const expected = evaluate(next, UNGUARDED_FORMAT);
    const harness = new Harness(UNGUARDED_FORMAT);
    const error = harness.run('EVAL', TRAPS, '0');
    expect(String(error)).toContain('it broke the interpreter; not applied');
    expect(harness.run('GET', 'a')).toBeNull();
    expect(harness.run('EVAL', next, '0')).toBe(expected);
    // Another node has served other reads.
    evaluate('local t = {} for i = 1, 10000 do t[i] = {i .. ""} end');
    expect(evaluate(TRAPS, UNGUARDED_FORMAT)).toEqual(error);
    expect(harness.follower().digest()).toBe(harness.store.digest());
  });

  test('leaves nothing in the memory beyond the heap', () => {
    const restore = vi.spyOn(Lua.prototype, 'restore');
    onTestFinished(() => restore.mockRestore());
    // A write beyond the heap, as an overflow makes it.
    const lastWord = INITIAL_MEMORY_BYTES - 4;
    const current = (): Lua => {
      evaluate('return 1');
      return restore.mock.contexts.at(-1) as Lua;
    };
    current().writeWord(lastWord, 1);
    evaluate(TRAPS, UNGUARDED_FORMAT);
    expect(current().readWord(lastWord)).toBe(0);
  });

  test('is the result of a call to the operating system', () => {
    const lua = newLua();
    lua.pushString(lua.state, 'an error outside a protected call, after which Lua exits');
    expect(() => lua.raise(lua.state)).toThrow(wasm.RuntimeError);
  });

  test('is the result of a string that ends outside the memory', () => {
    const lua = newLua();
    lua.pushString(lua.state, 'abc');
    // The length precedes the bytes.
    lua.writeWord(lua.api.lua_tolstring(lua.state, -1, 0) - 4, INITIAL_MEMORY_BYTES);
    expect(() => lua.string(lua.state, -1)).toThrow(wasm.RuntimeError);
  });
});
