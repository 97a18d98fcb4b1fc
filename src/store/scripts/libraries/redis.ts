/** `redis`: the API through which scripts access the server. Also `math.random` and `os.clock`. */
import { cString } from '../../base/c-string.ts';
import { HELD_BYTES_MAX, INDEX, TYPE, type HostFunction, type Lua, type State } from '../lua.ts';
import { withoutLastLineEnds } from '../lua-to-reply.ts';
import { formatG, FRACTION_STEPS } from '../numbers.ts';
import { pushReply } from '../reply-to-lua.ts';
import { Recording } from '../../recording.ts';
import { sha1 } from '../sha1.ts';
import { SCRIPT_FLAGS, type RegisteredFunction, type ScriptFlag, type ScriptHost } from '../host.ts';
import { doubleText, shortestText } from '../../base/double.ts';
import { replySteps, WORD_STEPS } from '../reply-steps.ts';
import { hasRedisNumbers } from './integers.ts';

/**
 * Cost of reading one argument or converting one value of a reply. For the cost of commands, see `costs.ts`.
 */
/** Additional cost per byte of a long argument. */
const ARGUMENT_BYTE_STEPS = 0.5;
const HASH_STEPS = 600;
const STEPS_PER_SECOND = 1e9;
const LOG_LEVEL_MAX = 3;
const REPLICATION_FLAGS_MAX = 3;
/** Matches the name of a function or library. */
export const NAME: RegExp = /^\w+$/;
export const BAD_NAME =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one character long';

/** Pushes `{err = text}`. A text that begins with `-` has its own error code, others get `ERR`. */
function pushError(lua: Lua, state: State, text: string): void {
  let message = `ERR ${trimmed(text)}`;
  if (text.startsWith('-')) {
    const blank = text.indexOf(' ');
    message =
      blank === -1
        ? `ERR ${trimmed(text.slice(1))}`
        : `${text.slice(1, blank)} ${trimmed(text.slice(blank + 1))}`;
  }
  lua.api.lua_createtable(state, 0, 0);
  lua.pushString(state, message);
  lua.setField(state, -2, 'err');
}

function trimmed(text: string): string {
  return withoutLastLineEnds(text).replace(/^[\r\n]+/, '');
}

/** Pushes a command's error, and marks it as already counted in the server's statistics. */
function pushCommandError(lua: Lua, state: State, text: string): void {
  pushError(lua, state, text);
  lua.api.lua_pushboolean(state, 1);
  lua.setField(state, -2, 'ignore_error_stats_update');
}

function raiseError(lua: Lua, state: State, text: string): never {
  pushError(lua, state, text);
  return lua.raise(state);
}

/** Returns the host of the running script. Raises an error if no script is running. */
function hostOf(lua: Lua, state: State, who: string): ScriptHost {
  return lua.host ?? raiseError(lua, state, `${who} can only be called inside a script invocation`);
}

/**
 * Pops all arguments from the stack and returns them. If they are invalid, pushes an error and returns null.
 */
function takeArguments(lua: Lua, state: State): string[] | null {
  const { api } = lua;
  const count = api.lua_gettop(state);
  if (count === 0) {
    pushError(lua, state, 'Please specify at least one argument for this redis lib call');
    return null;
  }
  const args: string[] = [];
  let bytes = 0;
  for (let index = 1; index <= count; index++) {
    const type = api.lua_type(state, index);
    if (type === TYPE.string) args.push(lua.string(state, index, ARGUMENT_BYTE_STEPS, HELD_BYTES_MAX));
    else if (type === TYPE.number) args.push(numberText(lua, state, index));
    else {
      api.lua_settop(state, 0);
      pushError(lua, state, 'Lua redis lib command arguments must be strings or integers');
      return null;
    }
    const length = args.at(-1)?.length ?? 0;
    bytes += length;
    lua.hold(bytes);
    lua.charge(WORD_STEPS + (length >> 2));
  }
  api.lua_settop(state, 0);
  return args;
}

function numberText(lua: Lua, state: State, index: number): string {
  const value = lua.api.lua_tonumber(state, index);
  if (Number.isNaN(value)) return lua.isNegativeNaN(state, index) ? '-nan' : 'nan';
  if (!Number.isInteger(value)) lua.surcharge(FRACTION_STEPS.long);
  // Adding 0 turns -0 into 0.
  if (hasRedisNumbers(lua)) return doubleText(value + 0);
  return lua.host?.followsRedis8 === true && Number.isFinite(value)
    ? shortestText(value)
    : formatG(value, 17);
}

const reply = new Recording();

/** Creates `redis.call`, which raises a command's error, or `redis.pcall`, which returns it. */
function command(raises: boolean): HostFunction {
  return (lua, state) => {
    const host = hostOf(lua, state, 'redis.call/pcall');
    lua.pauseComputing();
    try {
      const args = takeArguments(lua, state);
      if (args === null) return raises ? lua.raise(state) : 1;
      const rejection = host.call(args, reply);
      lua.charge(host.callSteps);
      if (rejection !== null || reply.isError()) {
        pushCommandError(lua, state, rejection ?? `-${String(reply.valueAt(0))}`);
        return raises ? lua.raise(state) : 1;
      }
      lua.charge(replySteps(reply));
      pushReply(lua, state, reply, host.protocol);
      return 1;
    } finally {
      reply.clear();
      lua.resumeComputing();
    }
  };
}

const sha1hex: HostFunction = (lua, state) => {
  if (lua.api.lua_gettop(state) !== 1) raiseError(lua, state, 'wrong number of arguments');
  const text = lua.string(state, 1);
  lua.charge(HASH_STEPS + text.length);
  lua.pushString(state, sha1(text));
  return 1;
};

/** Whether the only argument is a string. Otherwise pushes an error. */
function hasOneString(lua: Lua, state: State): boolean {
  if (lua.api.lua_gettop(state) === 1 && lua.api.lua_type(state, 1) === TYPE.string) return true;
  pushError(lua, state, 'wrong number or type of arguments');
  return false;
}

const errorReply: HostFunction = (lua, state) => {
  if (!hasOneString(lua, state)) return 1;
  const text = cString(lua.string(state, 1));
  pushError(lua, state, text.startsWith('-') ? text : `-${text}`);
  return 1;
};

const statusReply: HostFunction = (lua, state) => {
  if (!hasOneString(lua, state)) return 1;
  lua.api.lua_createtable(state, 0, 0);
  lua.api.lua_pushvalue(state, 1);
  lua.setField(state, -2, 'ok');
  return 1;
};

/**
 * `redis.set_repl` only validates its arguments. The script itself is replicated, so it cannot choose which
 * effects are replicated.
 */
const setRepl: HostFunction = (lua, state) => {
  if (lua.host === null)
    raiseError(lua, state, 'redis.set_repl can only be called inside a script invocation');
  const wanted = lua.host.followsRedis8 ? 'one argument' : 'two arguments';
  if (lua.api.lua_gettop(state) !== 1) raiseError(lua, state, `redis.set_repl() requires ${wanted}.`);
  const flags = Math.trunc(lua.api.lua_tonumber(state, -1));
  if (flags < 0 || flags > REPLICATION_FLAGS_MAX || (Number.isNaN(flags) && hasRedisNumbers(lua)))
    raiseError(lua, state, 'Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
  return 0;
};

const aclCheckCmd: HostFunction = (lua, state) => {
  const host = hostOf(lua, state, 'redis.acl_check_cmd');
  const args = takeArguments(lua, state);
  if (args === null) return lua.raise(state);
  if (!host.knows(args)) raiseError(lua, state, 'Invalid command passed to redis.acl_check_cmd()');
  if (host.followsRedis8 && !host.hasArity(args))
    raiseError(lua, state, 'Wrong number of args for redis.acl_check_cmd()');
  lua.api.lua_pushboolean(state, host.permits(args) ? 1 : 0);
  return 1;
};

/** Validates the arguments as Redis does, but logs nothing, because every node runs the script. */
const log: HostFunction = (lua, state) => {
  const { api } = lua;
  const count = api.lua_gettop(state);
  if (count < 2) raiseError(lua, state, 'redis.log() requires two arguments or more.');
  if (api.lua_isnumber(state, 1) === 0)
    raiseError(lua, state, 'First argument must be a number (log level).');
  const level = Math.trunc(api.lua_tonumber(state, 1));
  if (!(level >= 0 && level <= LOG_LEVEL_MAX))
    raiseError(lua, state, `Invalid ${lua.host?.followsRedis8 === true ? 'log' : 'debug'} level.`);
  return 0;
};

const setresp: HostFunction = (lua, state) => {
  const host = hostOf(lua, state, 'redis.setresp');
  if (lua.api.lua_gettop(state) !== 1) raiseError(lua, state, 'redis.setresp() requires one argument.');
  const protocol = Math.trunc(lua.api.lua_tonumber(state, 1));
  if (protocol !== 2 && protocol !== 3) raiseError(lua, state, 'RESP version must be 2 or 3.');
  host.protocol = protocol;
  return 0;
};

const breakpoint: HostFunction = (lua, state) => {
  lua.api.lua_pushboolean(state, 0);
  return 1;
};

const debug: HostFunction = () => 0;

const replicateCommands: HostFunction = (lua, state) => {
  lua.api.lua_pushboolean(state, 1);
  return 1;
};

// --- math and os -------------------------------------------------------------------------------------------

const random: HostFunction = (lua, state) => {
  const { api } = lua;
  const { host } = lua;
  if (host === null) return lua.fail(state, 'math.random can only be called inside a script invocation');
  const share = host.random.next();
  switch (api.lua_gettop(state)) {
    case 0:
      api.lua_pushnumber(state, share);
      return 1;
    case 1: {
      const upper = api.luaL_checkinteger(state, 1);
      if (upper < 1) lua.failArgument(state, 1, 'interval is empty');
      api.lua_pushnumber(state, Math.floor(share * upper) + 1);
      return 1;
    }
    case 2: {
      const lower = api.luaL_checkinteger(state, 1);
      const upper = api.luaL_checkinteger(state, 2);
      if (lower > upper) lua.failArgument(state, 2, 'interval is empty');
      // The size of the range wraps as a 32-bit `int`, as in C.
      api.lua_pushnumber(state, Math.floor(share * ((upper - lower + 1) | 0)) + lower);
      return 1;
    }
    default:
      return lua.fail(state, 'wrong number of arguments');
  }
};

const randomseed: HostFunction = (lua, state) => {
  const { host } = lua;
  if (host === null) return lua.fail(state, 'math.randomseed can only be called inside a script invocation');
  host.random.seed(lua.api.luaL_checkinteger(state, 1));
  return 0;
};

/**
 * `os.clock`. Redis returns the CPU time. This returns the steps of the current run converted to seconds,
 * because they are the same on all nodes.
 */
const clock: HostFunction = (lua, state) => {
  lua.api.lua_pushnumber(state, ((lua.host?.stepLimit ?? lua.fuel) - lua.fuel) / STEPS_PER_SECOND);
  return 1;
};

// --- Libraries ---------------------------------------------------------------------------------------------

/**
 * Stores the function in the table in the first upvalue, and reports it to the library loader. As in Redis,
 * errors have no source position.
 */
const registerFunction: HostFunction = (lua, state) => {
  const { library } = lua;
  if (library === null)
    return raiseError(lua, state, 'redis.register_function can only be called on FUNCTION LOAD command');
  const count = lua.api.lua_gettop(state);
  if (count < 1 || count > 2) raiseError(lua, state, 'wrong number of arguments to redis.register_function');
  const registered = count === 1 ? readNamed(lua, state) : readPositional(lua, state);
  if (!NAME.test(registered.name)) raiseError(lua, state, BAD_NAME);
  if (library.some(({ name }) => name === registered.name))
    raiseError(lua, state, 'Function already exists in the library');
  library.push(registered);
  // The function is on top of the stack.
  lua.pushString(state, registered.name);
  lua.api.lua_insert(state, -2);
  lua.api.lua_rawset(state, UPVALUE_FUNCTIONS);
  return 0;
};

/** The first upvalue: a table of the library's functions by name. */
const UPVALUE_FUNCTIONS: number = INDEX.firstUpvalue;

function readPositional(lua: Lua, state: State): RegisteredFunction {
  const { api } = lua;
  if (api.lua_isstring(state, 1) === 0)
    raiseError(lua, state, 'first argument to redis.register_function must be a string');
  if (api.lua_type(state, 2) !== TYPE.function)
    raiseError(lua, state, 'second argument to redis.register_function must be a function');
  return { name: lua.string(state, 1), description: null, flags: [] };
}

function readNamed(lua: Lua, state: State): RegisteredFunction {
  const { api } = lua;
  if (api.lua_type(state, 1) !== TYPE.table)
    raiseError(
      lua,
      state,
      'calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).',
    );
  let name: string | null = null;
  let description: string | null = null;
  let flags: readonly ScriptFlag[] = [];
  // Reserve stack position 2 for the callback.
  api.lua_pushnil(state);
  api.lua_pushnil(state);
  while (api.lua_next(state, 1) !== 0) {
    if (api.lua_isstring(state, -2) === 0)
      raiseError(lua, state, 'named argument key given to redis.register_function is not a string');
    // Copies the key before reading its text: converting a number in place would confuse `lua_next`.
    api.lua_pushvalue(state, -2);
    const key = lua.string(state, -1).toLowerCase();
    api.lua_settop(state, -2);
    switch (key) {
      case 'function_name':
        name = stringOr(
          lua,
          state,
          'function_name argument given to redis.register_function must be a string',
        );
        break;
      case 'description':
        description = stringOr(
          lua,
          state,
          'description argument given to redis.register_function must be a string',
        );
        break;
      case 'callback':
        if (api.lua_type(state, -1) !== TYPE.function)
          raiseError(lua, state, 'callback argument given to redis.register_function must be a function');
        api.lua_pushvalue(state, -1);
        api.lua_replace(state, 2);
        break;
      case 'flags':
        if (api.lua_type(state, -1) !== TYPE.table)
          raiseError(
            lua,
            state,
            'flags argument to redis.register_function must be a table representing function flags',
          );
        flags = readFlags(lua, state);
        break;
      default:
        raiseError(lua, state, 'unknown argument given to redis.register_function');
    }
    api.lua_settop(state, -2);
  }
  if (name === null)
    return raiseError(lua, state, 'redis.register_function must get a function name argument');
  if (api.lua_type(state, 2) !== TYPE.function)
    raiseError(lua, state, 'redis.register_function must get a callback argument');
  return { name, description, flags };
}

/** Returns the string or number on top of the stack as a string. Raises `error` for other types. */
function stringOr(lua: Lua, state: State, error: string): string {
  if (lua.api.lua_isstring(state, -1) === 0) raiseError(lua, state, error);
  return lua.string(state, -1);
}

/** Reads the flags in the table on top of the stack. */
function readFlags(lua: Lua, state: State): ScriptFlag[] {
  const { api } = lua;
  const given = new Set<ScriptFlag>();
  for (let at = 1; ; at++) {
    api.lua_pushnumber(state, at);
    api.lua_gettable(state, -2);
    if (api.lua_type(state, -1) === TYPE.nil) break;
    const text = api.lua_isstring(state, -1) === 0 ? '' : lua.string(state, -1).toLowerCase();
    const flag = SCRIPT_FLAGS.find((candidate) => candidate === text);
    if (flag === undefined) return raiseError(lua, state, 'unknown flag given');
    given.add(flag);
    api.lua_settop(state, -2);
  }
  api.lua_settop(state, -2);
  return SCRIPT_FLAGS.filter((flag) => given.has(flag));
}

// --- Tables ------------------------------------------------------------------------------------------------

/** Functions for EVAL and for library functions. */
export const redisFunctions: Readonly<Record<string, HostFunction>> = {
  call: command(true),
  pcall: command(false),
  log,
  setresp,
  sha1hex,
  error_reply: errorReply,
  status_reply: statusReply,
  set_repl: setRepl,
  acl_check_cmd: aclCheckCmd,
};
/** Functions for EVAL only. */
export const debugFunctions: Readonly<Record<string, HostFunction>> = {
  breakpoint,
  debug,
  replicate_commands: replicateCommands,
};
/**
 * Functions that are available while a library is loading, in addition to the log level and version
 * constants.
 */
export const loadFunctions: Readonly<Record<'register_function' | 'log', HostFunction>> = {
  register_function: registerFunction,
  log,
};
export const mathFunctions: Readonly<Record<string, HostFunction>> = { random, randomseed };
export const osFunctions: Readonly<Record<string, HostFunction>> = { clock };

export const LOG_CONSTANTS: Readonly<Record<string, number>> = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
};
export const REPLICATION_CONSTANTS: Readonly<Record<string, number>> = {
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
};
