/**
 * Replacements for Lua's built-in functions. Some originals would let a script bypass the protection of
 * read-only tables, some use 32-bit arithmetic where Redis's Lua uses 64 bits, and some could overflow the
 * native stack.
 */
import { MAX_STRING_BYTES } from '../../base/bytes.ts';
import { cString } from '../../base/c-string.ts';
import { ALL_RESULTS, type HostFunction, INDEX, type Lua, ScriptStopped, type State, TYPE } from '../lua.ts';
import { backingOf, isProtected, pushShownMetatable } from '../protection.ts';
import { format } from './format.ts';
import { checkInt, hasRedisNumbers } from './integers.ts';

const READONLY = 'Attempt to modify a readonly table';
/** Maximum number of pattern items that make the matcher recurse. */
const PATTERN_ITEMS_MAX = 200;
const PIECE_STEPS = 100;
const RECURSIVE_ITEMS = /[()*+?-]/g;

/** As in Redis 7, an error that was raised as a table is returned as its message. */
const pcall: HostFunction = (lua, state) => {
  const { api } = lua;
  const args = api.lua_gettop(state);
  api.lua_pushboolean(state, 1);
  api.lua_insert(state, 1);
  if (api.lua_pcall(state, args - 1, ALL_RESULTS, 0) !== 0) {
    api.lua_remove(state, 1);
    if (api.lua_type(state, -1) === TYPE.table) {
      lua.getField(state, -1, 'err');
      if (api.lua_isstring(state, -1) !== 0) api.lua_replace(state, -2);
    }
    api.lua_pushboolean(state, 0);
    api.lua_insert(state, 1);
  }
  return api.lua_gettop(state);
};

const tostring: HostFunction = (lua, state) => {
  const { api } = lua;
  if (api.lua_type(state, 1) !== TYPE.lightUserdata) return lua.callBuiltin(state, 'tostring');
  // The only light userdata is null, which C libraries print in different ways.
  lua.pushString(state, 'userdata: (nil)');
  return 1;
};

const NUMERAL = /^[\t-\r ]*(?<sign>[+-]?)(?<prefix>0x)?(?<digits>[\da-z]+)[\t-\r ]*(?:\0.*)?$/is;

const PREFIX_ALONE = /^[\t-\r ]*[+-]?0x[\t-\r ]*$/i;

/** With a base, parses like a 64-bit `strtoul`. */
const tonumber: HostFunction = (lua, state) => {
  const { api } = lua;
  const base = api.lua_gettop(state) < 2 ? 10 : Math.trunc(api.luaL_optinteger(state, 2, 10));
  if (base === 10) {
    // Before log format 13, the interpreter would accept a bare `0x` prefix as a number.
    if (api.lua_type(state, 1) === TYPE.string && PREFIX_ALONE.test(lua.string(state, 1)))
      api.lua_pushnil(state);
    else return lua.callBuiltin(state, 'tonumber');
    return 1;
  }
  const text = lua.checkString(state, 1);
  if (base < 2 || base > 36) lua.failArgument(state, 2, 'base out of range');
  const value = readUnsigned(text, base);
  if (value === null) api.lua_pushnil(state);
  else api.lua_pushnumber(state, Number(value));
  return 1;
};

const UNSIGNED_END: bigint = 2n ** 64n;

/** Numeric value of a digit or a letter. */
function digitValue(code: number): number {
  return code < 0x3a ? code - 0x30 : (code | 0x20) - 0x57;
}

function readUnsigned(text: string, base: number): bigint | null {
  const groups = NUMERAL.exec(text)?.groups;
  if (groups === undefined) return null;
  const { sign, prefix } = groups;
  let { digits = '' } = groups;
  // `0x` is a prefix only in base 16. In other bases, both characters are digits.
  if (prefix !== undefined && base !== 16) digits = prefix + digits;
  let value = 0n;
  let fits = true;
  for (let at = 0; at < digits.length; at++) {
    const digit = digitValue(digits.charCodeAt(at));
    if (digit >= base) return null;
    if (!fits) continue;
    value = value * BigInt(base) + BigInt(digit);
    fits = value < UNSIGNED_END;
  }
  if (!fits) return UNSIGNED_END - 1n;
  return sign === '-' ? BigInt.asUintN(64, -value) : value;
}

const loadstring: HostFunction = (lua, state) => {
  const { api } = lua;
  const { first } = lua.stringFacts(state, 1);
  // Source text goes to the original `loadstring`. Precompiled bytecode, which starts with 0x1b, must be
  // rejected: see `Lua.load`.
  if (first !== 0x1b) return lua.callBuiltin(state, 'loadstring');
  const code = lua.checkString(state, 1);
  const name = api.lua_isstring(state, 2) === 0 ? code : lua.string(state, 2);
  return loaded(lua, state, code, name);
};

/**
 * Replaces Lua's `load`. Reads all chunks before compiling, so that no script code runs during compilation.
 * Such code could collect the chunk's name before the parser has anchored it (CVE-2025-49844).
 */
const load: HostFunction = (lua, state) => {
  const { api } = lua;
  api.luaL_checktype(state, 1, TYPE.function);
  const name = api.lua_isstring(state, 2) === 0 ? '=(load)' : lua.string(state, 2);
  const pieces: string[] = [];
  let length = 0;
  for (;;) {
    lua.checkStack(state, 3, 'too many nested functions');
    api.lua_pushvalue(state, 1);
    if (api.lua_pcall(state, 0, 1, 0) !== 0) break;
    const type = api.lua_type(state, -1);
    const piece = lua.string(state, -1);
    if (type !== TYPE.nil && api.lua_isstring(state, -1) === 0) {
      lua.pushString(state, 'reader function must return a string');
      break;
    }
    api.lua_settop(state, -2);
    lua.charge(PIECE_STEPS + (piece.length >> 4));
    if (piece === '') return loaded(lua, state, pieces.join(''), name);
    length += piece.length;
    lua.holdPieces(length, pieces.length);
    pieces.push(piece);
  }
  api.lua_pushnil(state);
  api.lua_insert(state, -2);
  return 2;
};

function loaded(lua: Lua, state: State, code: string, name: string): number {
  if (lua.load(state, code, name)) return 1;
  lua.api.lua_pushnil(state);
  lua.api.lua_insert(state, -2);
  return 2;
}

/** Wraps a function that reads a table, so that it reads the backing table of a read-only proxy. */
function readsBackingTable(name: string): HostFunction {
  return (lua, state) => {
    if (isProtected(lua, state, 1)) {
      backingOf(lua, state, 1);
      lua.api.lua_replace(state, 1);
    }
    return lua.callBuiltin(state, name);
  };
}

/** Returns `next` (the first upvalue), the table and nil, as the original `pairs` does. */
const pairs: HostFunction = (lua, state) => {
  const { api } = lua;
  api.luaL_checktype(state, 1, TYPE.table);
  api.lua_pushvalue(state, INDEX.firstUpvalue);
  if (isProtected(lua, state, 1)) backingOf(lua, state, 1);
  else api.lua_pushvalue(state, 1);
  api.lua_pushnil(state);
  return 3;
};

/**
 * Wraps a function that modifies a table, so that it rejects a protected table. `valid`: whether the other
 * arguments are valid; if not, the original function reports the error.
 */
function rejectsProtected(name: string, valid: (lua: Lua, state: State) => boolean): HostFunction {
  return (lua, state) => {
    if (!isProtected(lua, state, 1) || !valid(lua, state)) return lua.callBuiltin(state, name);
    lua.pushString(state, READONLY);
    return lua.raise(state);
  };
}

const getmetatable: HostFunction = (lua, state) =>
  pushShownMetatable(lua, state, 1) ? 1 : lua.callBuiltin(state, 'getmetatable');

const RANGE_31 = 2 ** 31;
const RANGE_63 = 2 ** 63;

/**
 * String positions are 32-bit integers in this interpreter and 64-bit integers in Redis. Clamps a larger
 * position to the 32-bit range.
 */
function clampPosition(lua: Lua, state: State, arg: number): void {
  const { api } = lua;
  const type = api.lua_type(state, arg);
  if (type !== TYPE.number && !(type === TYPE.string && hasRedisNumbers(lua))) return;
  const position = api.lua_tonumber(state, arg);
  if (!(Math.abs(position) >= RANGE_31 && Math.abs(position) < RANGE_63)) return;
  api.lua_pushnumber(state, Math.sign(position) * (RANGE_31 - 1));
  api.lua_replace(state, arg);
}

function clamping(name: string): HostFunction {
  return (lua, state) => {
    clampPosition(lua, state, 2);
    clampPosition(lua, state, 3);
    return lua.callBuiltin(state, name);
  };
}

/** Replaces `string.rep`, because the original is slow: it appends byte by byte. */
const rep: HostFunction = (lua, state) => {
  const text = lua.checkString(state, 1);
  const times = checkInt(lua, state, 2);
  const length = times > 0 ? text.length * times : 0;
  if (length > lua.memoryMax) throw new ScriptStopped('memory');
  if (length > MAX_STRING_BYTES) throw new ScriptStopped('length');
  lua.charge(length / 16);
  // The result exists once outside the interpreter and twice inside it.
  lua.require(3 * length);
  lua.pushString(state, length === 0 ? '' : text.repeat(times));
  return 1;
};

/** Stops at the limit, because an array of all matches could fill the heap. */
function isTooComplex(pattern: string): boolean {
  const items = pattern.matchAll(RECURSIVE_ITEMS);
  for (let count = 0; count <= PATTERN_ITEMS_MAX; count++) if (items.next().done === true) return false;
  return true;
}

/**
 * Wraps a pattern-matching function to limit the pattern's complexity. `plainArg`: the position of the
 * argument that disables pattern matching.
 */
function matching(name: string, plainArg: number | null): HostFunction {
  return (lua, state) => {
    const { api } = lua;
    // The third argument of `gsub` is the replacement, which entries before log format 13 clamp too.
    if (name !== 'gsub' || !hasRedisNumbers(lua)) clampPosition(lua, state, 3);
    if (api.lua_type(state, 2) !== TYPE.string || api.lua_objlen(state, 2) <= PATTERN_ITEMS_MAX)
      return lua.callBuiltin(state, name);
    const plain = plainArg !== null && api.lua_toboolean(state, plainArg) !== 0;
    if (!plain && isTooComplex(lua.string(state, 2))) lua.fail(state, 'pattern too complex');
    return lua.callBuiltin(state, name);
  };
}

/** `__newindex` of a protected table. */
export const rejectChange: HostFunction = (lua, state) => lua.fail(state, READONLY);

/** `__index` of tables where reading a missing field is an error. */
export const rejectMissing: HostFunction = (lua, state) => {
  const { api } = lua;
  if (api.lua_gettop(state) !== 2) lua.fail(state, 'Wrong number of arguments to luaProtectedTableError');
  if (api.lua_isstring(state, -1) === 0)
    lua.fail(state, 'Second argument to luaProtectedTableError must be a string or number');
  const name = lua.string(state, -1);
  // Emulate the `server` alias here, because a real global would change the initial memory of scripts in
  // older entries.
  if (name === 'server' && lua.host?.hasServer === true) {
    lua.getField(state, INDEX.globals, 'redis');
    return 1;
  }
  return lua.fail(state, `Script attempted to access nonexistent global variable '${cString(name)}'`);
};

/** Functions that replace those of the same name, in the globals or in the `string` table. */
export const replacements: Readonly<Record<'globals' | 'string', Readonly<Record<string, HostFunction>>>> = {
  globals: {
    pcall,
    tostring,
    tonumber,
    loadstring,
    load,
    next: readsBackingTable('next'),
    pairs,
    rawget: readsBackingTable('rawget'),
    rawset: rejectsProtected('rawset', (lua, state) => lua.api.lua_gettop(state) >= 3),
    setmetatable: rejectsProtected('setmetatable', ({ api }, state) =>
      [TYPE.nil, TYPE.table].some((type) => api.lua_type(state, 2) === type),
    ),
    getmetatable,
  },
  string: {
    format,
    sub: clamping('sub'),
    byte: clamping('byte'),
    rep,
    find: matching('find', 4),
    match: matching('match', null),
    gmatch: matching('gmatch', null),
    gfind: matching('gfind', null),
    gsub: matching('gsub', null),
  },
};
