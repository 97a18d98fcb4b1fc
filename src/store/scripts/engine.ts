/**
 * Runs scripts and functions, each in an interpreter that has no state left from earlier runs.
 *
 * ```
 *   code ──compile──▶ image ──restore──▶ KEYS, ARGV ──▶ run ──▶ reply
 *             └─ cached, because it depends only on the code and the format
 * ```
 *
 * An image is a copy of the interpreter's memory. Caching it affects only the running time. A run can access
 * only its image, its arguments and its host, and is stopped after the same number of steps on every node;
 * see `lua.ts`.
 */
import { invariant } from '../base/invariant.ts';
import { LruTable } from '../base/lru-table.ts';
import { addDebugFunctions, newLua, PLACE, showGlobals, addRedis8 } from './environment.ts';
import { guardsOf } from './guards.ts';
import type { RegisteredFunction, ScriptHost } from './host.ts';
import { CONSTANTS_BYTES } from './lua-layout.ts';
import {
  ALL_RESULTS,
  HELD_BYTES_MAX,
  type Image,
  INPUT_BYTES_MAX,
  type Lua,
  PROTECTED_CALLS_MAX,
  ScriptStopped,
  type State,
  type StopReason,
  TYPE,
} from './lua.ts';
import { errorLine, recordResult } from './lua-to-reply.ts';
import type { Recording } from '../recording.ts';
import { wasm } from './webassembly.ts';
import { meter, RequestStopped } from '../base/meter.ts';
import { COPIED_PER_STEP } from '../base/steps.ts';
import { type CodeCost, IMAGE_BYTES_MAX, IMAGES_MAX } from '../script-budget.ts';
import {
  LIMIT_ERRORS,
  limitMessage,
  LOAD_TIMEOUT,
  registrationError,
  UNNAMED_CODE,
} from '../limit-errors.ts';

/** Step limit of one script in entries before log format 8. Later entries use `script-step-limit`. */
export const OLD_STEP_LIMIT = 100_000_000;
/** Step limit for compiling code and for loading a library. */
const LOAD_STEPS_MAX = 25_000_000;
/** Steps that a request is charged for starting a script, besides copying its image. */
const RUN_STEPS = 3000;
const MEGABYTE: number = 1024 * 1024;

interface FailedCode {
  readonly kind: 'failed';
  readonly error: string;
}
/**
 * The result of compiling a script: a memory image of an interpreter that is ready to run it, or an error.
 */
export type CompiledScript = { readonly kind: 'ready'; readonly image: Image } | FailedCode;
export type LoadedLibrary =
  | { readonly kind: 'ready'; readonly image: Image; readonly functions: readonly RegisteredFunction[] }
  | FailedCode;
/**
 * Compiled or loaded code with its costs, which are the same on every node whether or not the code was
 * cached.
 */
export interface Prepared<Code> extends CodeCost {
  readonly code: Code;
  /** Peak memory for preparing the code, beyond that of a new interpreter. */
  readonly peakBytes: number;
}

interface Cached<Code> extends Prepared<Code> {
  readonly followsRedis8: boolean;
}

/** One run of a script or of a function of a library. */
export interface Invocation {
  /** The name shown in errors: the SHA-1 of a script, or the name of a function. */
  readonly name: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  readonly host: ScriptHost;
}

/**
 * Memory images of an interpreter without compiled code, from which scripts are compiled and libraries are
 * loaded.
 */
interface BaseImages {
  readonly script: Image;
  readonly scriptOfRedis8: Image;
  readonly library: Image;
}

export class ScriptEngine {
  #lua: Lua | null = null;
  #bases: BaseImages | null = null;
  readonly #scripts = new LruTable<string, Cached<CompiledScript>>(IMAGES_MAX, IMAGE_BYTES_MAX);
  readonly #libraries = new LruTable<string, Cached<LoadedLibrary>>(IMAGES_MAX, IMAGE_BYTES_MAX);

  /** Compiles a script within the request's memory budget. `code` must not have a shebang. */
  script(code: string, followsRedis8: boolean): Prepared<CompiledScript> {
    const kept = this.#scripts.use(code);
    if (kept?.followsRedis8 === followsRedis8) {
      meter.require(kept.peakBytes);
      return kept;
    }
    return cache(this.#scripts, code, { ...this.#compile(code, followsRedis8), followsRedis8 });
  }

  /**
   * Loads a function library, which registers the same functions in every log format. `code` must not have a
   * shebang. `isMetered`: whether the request's memory budget applies. Pass true only if every node makes the
   * same call.
   */
  library(code: string, isMetered: boolean, followsRedis8: boolean): Prepared<LoadedLibrary> {
    const kept = this.#libraries.use(code);
    if (kept?.followsRedis8 === followsRedis8) {
      if (isMetered) meter.require(kept.peakBytes);
      return kept;
    }
    return cache(this.#libraries, code, { ...this.#load(code, isMetered, followsRedis8), followsRedis8 });
  }

  /**
   * Runs a script and returns the number of steps. The result, or an error, is in `reply`, unless `host.stop`
   * is set.
   */
  runScript(image: Image, invocation: Invocation, reply: Recording): number {
    return this.#run(image, invocation, reply, (lua, state) => {
      pushArray(lua, state, invocation.keys);
      lua.setField(state, PLACE.globals, 'KEYS');
      pushArray(lua, state, invocation.args);
      lua.setField(state, PLACE.globals, 'ARGV');
      return lua.api.lua_pcall(state, 0, 1, PLACE.handler) === 0;
    });
  }

  /** Runs the function `invocation.name` of a library. */
  runFunction(image: Image, invocation: Invocation, reply: Recording): number {
    return this.#run(image, invocation, reply, (lua, state) => {
      lua.rawGetField(state, PLACE.functions, invocation.name);
      pushArray(lua, state, invocation.keys);
      pushArray(lua, state, invocation.args);
      return lua.api.lua_pcall(state, 2, 1, PLACE.handler) === 0;
    });
  }

  #run(
    image: Image,
    { name, host }: Invocation,
    reply: Recording,
    call: (lua: Lua, state: State) => boolean,
  ): number {
    const lua = this.#interpreter();
    const { api, state } = lua;
    invariant(lua.host === null, `the script ${name} was started while another script is running`);
    reply.clear();
    lua.restore(image, host.stepLimit, guardsOf(host));
    if (host.computeLimit > 0) lua.limitComputing(host.computeLimit);
    lua.host = host;
    lua.countsAll = host.countsAll;
    try {
      meter.work(RUN_STEPS + image.heap.length / COPIED_PER_STEP);
      const ended = call(lua, state);
      // Moves the result to the stack position that it has in Redis, so that the Lua stack overflows at the
      // same depth.
      api.lua_replace(state, PLACE.handler + 1);
      api.lua_settop(state, PLACE.handler + 1);
      if (ended) recordResult(lua, state, reply, host.protocol);
      else reply.error(errorLine(errorOf(lua, state, name)));
      lua.chargeMeter();
    } catch (error) {
      const reason = this.#handleStop(lua, error);
      if (error instanceof RequestStopped) host.stop = error;
      else if (reason === null) throw error;
      else {
        const stepLimit = reason === 'compute' ? host.computeLimit : host.stepLimit;
        const text = `ERR ${stopMessage(`script: ${name}`, reason, stepLimit, lua.memoryMax)}`;
        host.stop = new RequestStopped(
          reason === 'steps' || reason === 'compute' ? reason : 'script',
          0,
          text,
        );
      }
      reply.clear();
    } finally {
      this.#release(lua);
    }
    return host.stepLimit - lua.fuel;
  }

  #compile(code: string, followsRedis8: boolean): Prepared<CompiledScript> {
    const script = this.#baseImages()[followsRedis8 ? 'scriptOfRedis8' : 'script'];
    const lua = this.#interpreter();
    return this.#guarded(lua, true, (): CompiledScript => {
      lua.restore(script, LOAD_STEPS_MAX);
      if (lua.load(lua.state, code, '@user_script')) return { kind: 'ready', image: lua.image() };
      return { kind: 'failed', error: lua.string(lua.state, -1) };
    });
  }

  #load(code: string, isMetered: boolean, followsRedis8: boolean): Prepared<LoadedLibrary> {
    const { library } = this.#baseImages();
    const lua = this.#interpreter();
    const { api, state } = lua;
    const functions: RegisteredFunction[] = [];
    return this.#guarded(lua, isMetered, (): LoadedLibrary => {
      // Without guards, because the format that stored a library is unknown when it is loaded again.
      lua.restore(library, LOAD_STEPS_MAX);
      if (!lua.load(state, code, '@user_function'))
        return { kind: 'failed', error: `Error compiling function: ${lua.string(state, -1)}` };
      lua.library = functions;
      lua.countsAll = true;
      if (api.lua_pcall(state, 0, ALL_RESULTS, 0) !== 0)
        return { kind: 'failed', error: registrationError(messageOf(lua, state)) };
      api.lua_settop(state, PLACE.functions);
      showGlobals(lua, state, 'globals');
      if (followsRedis8) addRedis8(lua, state);
      return { kind: 'ready', image: lua.image(), functions };
    });
  }

  /** Prepares code. If a limit stops the preparation, the result is an error. */
  #guarded<Code extends CompiledScript | LoadedLibrary>(
    lua: Lua,
    isMetered: boolean,
    prepare: () => Code,
  ): Prepared<Code | FailedCode> {
    let code: Code | FailedCode;
    let peakBytes = 0;
    lua.onGrowth = (bytes) => {
      // The image is a copy of the interpreter's memory.
      peakBytes += 2 * bytes;
      if (isMetered) meter.require(peakBytes);
    };
    try {
      code = prepare();
    } catch (error) {
      const reason = error instanceof RequestStopped ? null : this.#handleStop(lua, error);
      if (reason === null) throw error;
      const text = stopMessage(UNNAMED_CODE, reason, OLD_STEP_LIMIT, lua.memoryMax);
      code = {
        kind: 'failed',
        error:
          lua.library === null ? text : registrationError(reason === 'steps' ? LOAD_TIMEOUT : `ERR ${text}`),
      };
    } finally {
      this.#release(lua);
    }
    return { code, steps: LOAD_STEPS_MAX - lua.fuel, stopped: lua.fuel < 0, bytes: bytesOf(code), peakBytes };
  }

  /**
   * Returns the limit that stopped a script, `crash` for a trap, or null for other errors. A trap discards
   * the interpreter, because it may have written to memory that no image restores.
   */
  #handleStop(lua: Lua, error: unknown): StopReason | 'crash' | null {
    if (error instanceof ScriptStopped) return error.reason;
    if (!(error instanceof wasm.RuntimeError)) return null;
    this.#lua = null;
    return lua.fuel < 0 ? 'steps' : 'crash';
  }

  #interpreter(): Lua {
    this.#lua ??= newLua();
    return this.#lua;
  }

  /**
   * Ends a run. Discards the interpreter if its memory has grown, because the next script could otherwise use
   * that memory without being charged for it.
   */
  #release(lua: Lua): void {
    lua.host = null;
    lua.library = null;
    lua.onGrowth = null;
    lua.countsAll = false;
    if (!lua.grown) return;
    this.#lua = null;
    if (lua.exceedsBaseMemory) meter.afterLargeScript();
  }

  /** Returns images of a fresh interpreter, so that they do not depend on earlier runs in this process. */
  #baseImages(): BaseImages {
    if (this.#bases === null) {
      // It also runs the scripts, because V8 inlines only calls that always go to the same instance.
      const lua = (this.#lua = newLua());
      showGlobals(lua, lua.state, 'loadGlobals');
      const library = lua.image();
      showGlobals(lua, lua.state, 'globals');
      addDebugFunctions(lua, lua.state);
      const script = lua.image();
      addRedis8(lua, lua.state);
      this.#bases = { script, scriptOfRedis8: lua.image(), library };
    }
    return this.#bases;
  }
}

/** All stores in a process share one engine, which is safe because it keeps no state between runs. */
export const engine: ScriptEngine = new ScriptEngine();

function cache<Code>(
  table: LruTable<string, Cached<Code>>,
  code: string,
  cached: Cached<Code>,
): Cached<Code> {
  table.delete(code);
  table.add(code, cached, cached.bytes);
  return cached;
}

function bytesOf(prepared: CompiledScript | LoadedLibrary): number {
  return prepared.kind === 'ready'
    ? CONSTANTS_BYTES + prepared.image.data.length + prepared.image.heap.length
    : prepared.error.length;
}

function pushArray(lua: Lua, state: State, texts: readonly string[]): void {
  lua.api.lua_createtable(state, 0, 0);
  for (let at = 0; at < texts.length; at++) {
    lua.pushString(state, texts[at] ?? '');
    lua.api.lua_rawseti(state, -2, at + 1);
  }
}

/** `script`: how the message names what was stopped. */
function stopMessage(
  script: string,
  reason: StopReason | 'crash',
  stepLimit: number,
  memoryMax: number,
): string {
  switch (reason) {
    case 'steps':
      return limitMessage(LIMIT_ERRORS.scriptSteps, script, stepLimit);
    case 'compute':
      return limitMessage(LIMIT_ERRORS.scriptCompute, script, stepLimit);
    case 'memory':
      return limitMessage(LIMIT_ERRORS.scriptMemory, script, memoryMax / MEGABYTE);
    case 'length':
      return limitMessage(
        LIMIT_ERRORS.scriptStopped,
        script,
        `a string is too long; library functions take ${INPUT_BYTES_MAX / MEGABYTE} MB and build ${HELD_BYTES_MAX / MEGABYTE} MB, and a command takes ${HELD_BYTES_MAX / MEGABYTE} MB`,
      );
    case 'depth':
      return limitMessage(
        LIMIT_ERRORS.scriptStopped,
        script,
        `it nests more than ${PROTECTED_CALLS_MAX} calls of pcall or of coroutines`,
      );
    case 'crash':
      return limitMessage(LIMIT_ERRORS.scriptStopped, script, 'it broke the interpreter');
  }
}

/** The error on top of the stack, as clients see it. */
function errorOf(lua: Lua, state: State, name: string): string {
  const { api } = lua;
  if (api.lua_type(state, -1) !== TYPE.table) {
    const message = api.lua_isstring(state, -1) === 0 ? 'execution failure' : lua.string(state, -1);
    return `ERR Error running script ${name}, ${message.slice(0, 100)}`;
  }
  const message = messageOf(lua, state);
  const source = textField(lua, state, 'source');
  const line = textField(lua, state, 'line');
  if (source === null || line === null) return message;
  return `${message} script: ${name}, on ${source}:${line}.`;
}

function messageOf(lua: Lua, state: State): string {
  if (lua.api.lua_type(state, -1) !== TYPE.table)
    return `ERR ${lua.api.lua_isstring(state, -1) === 0 ? 'unknown error' : lua.string(state, -1)}`;
  return textField(lua, state, 'err') ?? 'ERR unknown error';
}

/** Reads a string or number field from the table on top of the stack. Null for other types. */
function textField(lua: Lua, state: State, name: string): string | null {
  lua.rawGetField(state, -1, name);
  const text = lua.api.lua_isstring(state, -1) === 0 ? null : lua.string(state, -1);
  lua.api.lua_settop(state, -2);
  return text;
}
