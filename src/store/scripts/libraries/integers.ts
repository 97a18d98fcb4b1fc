/**
 * Integer arguments for which Redis's libraries have 64 bits. An argument of C's type `int` needs nothing
 * from here: `luaL_checkinteger` returns it, see `guards.ts`.
 */
import { type Lua, type State, TYPE } from '../lua.ts';
import { toInt64 } from '../numbers.ts';

/**
 * Whether numbers are converted as in Redis. Never while a library is loading, because the format that stored
 * it is unknown, and it must load in the same way each time.
 */
export function hasRedisNumbers({ host }: Lua): boolean {
  return host?.hasRedisNumbers === true;
}

/** The result is exact, because it comes from a double. Before log format 13, it has 32 bits. */
export function checkLong(lua: Lua, state: State, arg: number): number {
  if (!hasRedisNumbers(lua)) return lua.api.luaL_checkinteger(state, arg);
  return Number(toInt64(lua.api.luaL_checknumber(state, arg)));
}

export function optionalLong(lua: Lua, state: State, arg: number, preset: number): number {
  if (!hasRedisNumbers(lua)) return lua.api.luaL_optinteger(state, arg, preset);
  return lua.api.lua_type(state, arg) <= TYPE.nil ? preset : checkLong(lua, state, arg);
}

/** Reads an `int`. Before log format 13, some functions take the whole number instead of its lower bits. */
export function checkInt(lua: Lua, state: State, arg: number): number {
  if (hasRedisNumbers(lua)) return lua.api.luaL_checkinteger(state, arg);
  return Math.trunc(lua.api.luaL_checknumber(state, arg));
}
