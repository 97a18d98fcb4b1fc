/**
 * The settings of a `cjson` table. They are stored in a userdata block, which is the first upvalue of the
 * table's functions. The settings are therefore part of the image, and a script's changes last only until it
 * ends.
 */
import { INDEX, TYPE, type HostFunction, type Lua, type State } from '../lua.ts';
import { checkInt } from './integers.ts';

const INVALID_NUMBERS = ['off', 'on', 'null'] as const;

/** The metatable field that marks a table as an array, even if it is empty. */
export const ARRAY_MARK = '__is_cjson_array';

export interface CjsonConfig {
  readonly sparseConvert: boolean;
  readonly sparseRatio: number;
  readonly sparseSafe: number;
  readonly encodeMaxDepth: number;
  readonly decodeMaxDepth: number;
  readonly encodeInvalidNumbers: (typeof INVALID_NUMBERS)[number];
  readonly decodeInvalidNumbers: boolean;
  readonly encodeNumberPrecision: number;
  /** Whether decoded arrays get a metatable with {@link ARRAY_MARK}. */
  readonly marksArrays: boolean;
}

/** Positions of the settings in the block, and their defaults. */
const WORDS = {
  sparseConvert: 0,
  sparseRatio: 1,
  sparseSafe: 2,
  encodeMaxDepth: 3,
  decodeMaxDepth: 4,
  encodeInvalidNumbers: 5,
  decodeInvalidNumbers: 6,
  encodeNumberPrecision: 7,
  encodeKeepBuffer: 8,
  /** The block does not have this setting before log format 8. */
  marksArrays: 9,
} as const;
const PRESETS = [0, 2, 10, 1000, 1000, 0, 1, 14, 1, 0];
type Setting = keyof typeof WORDS;

const INT_MAX = 0x7fff_ffff;

/** Pushes a block with default settings. */
export function pushConfig(lua: Lua, state: State, followsRedis8: boolean): void {
  const presets = followsRedis8 ? PRESETS : PRESETS.slice(0, WORDS.marksArrays);
  const block = lua.api.lua_newuserdata(state, 4 * presets.length);
  for (const [word, preset] of presets.entries()) lua.writeWord(block + 4 * word, preset);
}

function get(lua: Lua, block: number, setting: Setting): number {
  return lua.readWord(block + 4 * WORDS[setting]);
}

/** Reads the settings of the running function. */
export function readConfig(lua: Lua, state: State): CjsonConfig {
  const block = lua.api.lua_touserdata(state, INDEX.firstUpvalue);
  return {
    sparseConvert: get(lua, block, 'sparseConvert') !== 0,
    sparseRatio: get(lua, block, 'sparseRatio'),
    sparseSafe: get(lua, block, 'sparseSafe'),
    encodeMaxDepth: get(lua, block, 'encodeMaxDepth'),
    decodeMaxDepth: get(lua, block, 'decodeMaxDepth'),
    encodeInvalidNumbers: INVALID_NUMBERS[get(lua, block, 'encodeInvalidNumbers')] ?? 'off',
    decodeInvalidNumbers: get(lua, block, 'decodeInvalidNumbers') !== 0,
    encodeNumberPrecision: get(lua, block, 'encodeNumberPrecision'),
    marksArrays:
      lua.api.lua_objlen(state, INDEX.firstUpvalue) > 4 * WORDS.marksArrays &&
      get(lua, block, 'marksArrays') !== 0,
  };
}

/** Pads missing arguments with nil. Returns the address of the settings block. */
function begin(lua: Lua, state: State, args: number): number {
  const { api } = lua;
  if (api.lua_gettop(state) > args) lua.failArgument(state, args + 1, 'found too many arguments');
  api.lua_settop(state, args);
  return api.lua_touserdata(state, INDEX.firstUpvalue);
}

/** Sets a setting to an integer, if one is given, and pushes its value. */
function integer(
  lua: Lua,
  state: State,
  {
    arg,
    block,
    setting,
    min,
    max,
  }: { arg: number; block: number; setting: Setting; min: number; max: number },
): void {
  const { api } = lua;
  if (api.lua_type(state, arg) !== TYPE.nil) {
    const value = checkInt(lua, state, arg);
    // Like the original, always reports argument 1 as the invalid one.
    if (!(min <= value && value <= max))
      lua.failArgument(state, 1, `expected integer between ${min} and ${max}`);
    lua.writeWord(block + 4 * WORDS[setting], value);
  }
  api.lua_pushnumber(state, get(lua, block, setting));
}

/**
 * Sets a setting to one of the options, and pushes its value. A boolean selects one of the first two options.
 */
function option(
  lua: Lua,
  state: State,
  {
    arg,
    block,
    setting,
    options,
  }: { arg: number; block: number; setting: Setting; options: readonly string[] },
): void {
  const { api } = lua;
  const type = api.lua_type(state, arg);
  if (type === TYPE.boolean) lua.writeWord(block + 4 * WORDS[setting], api.lua_toboolean(state, arg));
  else if (type !== TYPE.nil) {
    const name = lua.checkString(state, arg);
    const chosen = options.indexOf(name);
    if (chosen === -1) lua.failArgument(state, arg, `invalid option '${name}'`);
    lua.writeWord(block + 4 * WORDS[setting], chosen);
  }
  const value = get(lua, block, setting);
  if (value > 1) lua.pushString(state, options[value] ?? '');
  else api.lua_pushboolean(state, value);
}

const sparseArray: HostFunction = (lua, state) => {
  const block = begin(lua, state, 3);
  option(lua, state, { arg: 1, block, setting: 'sparseConvert', options: ['off', 'on'] });
  integer(lua, state, { arg: 2, block, setting: 'sparseRatio', min: 0, max: INT_MAX });
  integer(lua, state, { arg: 3, block, setting: 'sparseSafe', min: 0, max: INT_MAX });
  return 3;
};

function integerSetting(setting: Setting, max: number): HostFunction {
  return (lua, state) => {
    integer(lua, state, { arg: 1, block: begin(lua, state, 1), setting, min: 1, max });
    return 1;
  };
}

function optionSetting(setting: Setting, options: readonly string[]): HostFunction {
  return (lua, state) => {
    option(lua, state, { arg: 1, block: begin(lua, state, 1), setting, options });
    return 1;
  };
}

export const cjsonSettings: Readonly<Record<string, HostFunction>> = {
  encode_sparse_array: sparseArray,
  encode_max_depth: integerSetting('encodeMaxDepth', INT_MAX),
  decode_max_depth: integerSetting('decodeMaxDepth', INT_MAX),
  encode_number_precision: integerSetting('encodeNumberPrecision', 14),
  encode_keep_buffer: optionSetting('encodeKeepBuffer', ['off', 'on']),
  encode_invalid_numbers: optionSetting('encodeInvalidNumbers', INVALID_NUMBERS),
  decode_invalid_numbers: optionSetting('decodeInvalidNumbers', ['off', 'on']),
};

export const cjsonSettingsOfRedis8: Readonly<Record<string, HostFunction>> = {
  decode_array_with_array_mt: optionSetting('marksArrays', ['off', 'on']),
};
