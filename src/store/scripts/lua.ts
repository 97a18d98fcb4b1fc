/**
 * The Lua 5.1 interpreter as a WebAssembly module, with TypeScript bindings for its C API.
 *
 * The interpreter's whole state is in its linear memory, so a copy of that memory, called an image, is a copy
 * of the interpreter. A script starts from the same bytes on every node, regardless of what ran there before.
 * The module is deterministic (see `metering.ts`), so the interpreter goes through the same states on every
 * node, including addresses and the iteration order of `pairs`.
 *
 * ```
 *   │ constants │ data │ stack ▼ │ heap ▲           │ not used          │
 *     read-only └──────┘         └──────┘ break     └ 16 MB, or more if a script has grown the memory
 *                 what an image holds    : zeros
 * ```
 *
 * A script that exceeds a limit is terminated by an exception that `pcall` cannot catch. Restoring the next
 * image overwrites the state that it leaves. WebAssembly memory cannot shrink, so the whole interpreter is
 * replaced after a script has made it grow. It is also replaced after a trap.
 */
import { invariant } from '../base/invariant.ts';
import { writeLatin1 } from '../base/latin1.ts';
import { type Accessors, accessorsOf, exported } from './adapters.ts';
import type { RegisteredFunction, ScriptHost } from './host.ts';
import { instantiate } from './interpreter.ts';
import { CONSTANTS_END } from './lua-layout.ts';
import {
  PAGE_BYTES,
  wasm,
  type WasmFunction,
  type WasmGlobal,
  type WasmImports,
  type WasmMemory,
  type WasmModule,
  type WasmTable,
} from './webassembly.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import { REFUEL_IMPORT } from './metering.ts';

/** A `lua_State` pointer: the address of a coroutine. */
export type State = number;

/**
 * A function that Lua calls. It takes its arguments from the stack, pushes its results, and returns the
 * number of results.
 */
export type HostFunction = (lua: Lua, state: State) => number;

/** Types of Lua's values. */
export const TYPE = {
  nil: 0,
  boolean: 1,
  lightUserdata: 2,
  number: 3,
  string: 4,
  table: 5,
  function: 6,
  userdata: 7,
  thread: 8,
} as const;

/** Pseudo-indices, which do not refer to stack positions. */
export const INDEX = { registry: -10000, globals: -10002, firstUpvalue: -10003 } as const;
/** `LUA_MULTRET`: the result count that requests all results. */
export const ALL_RESULTS = -1;

const MIB: number = 2 ** 20;
/** The size of a new interpreter. */
const INITIAL_BYTES: number = 16 * MIB;
/** The limit of Lua's heap while code is compiled or loaded, and in entries before log format 12. */
export const BASE_MEMORY_BYTES: number = 64 * MIB;
/** The limit of Lua's heap, whatever the budget. Addresses must be positive 32-bit integers. */
export const SCRIPT_MEMORY_MAX: number = 2000 * MIB;
/** The memory grows by this fraction more than is needed, because V8 may collect garbage at each growth. */
const SPARE_SHARE = 1 / 16;

/** The longest input of a library function. Even if all its bytes are escaped, it fits into a V8 string. */
export const INPUT_BYTES_MAX: number = 64 * MIB;
/** The limit for the arguments of a command, and for a string that a library function builds. */
export const HELD_BYTES_MAX: number = 128 * MIB;

/**
 * Maximum nesting depth of `pcall` and coroutines. Each level takes about 3.5 KB of V8's 984 KB stack.
 * Scripts must never overflow that stack, because the depth at which that happens depends on the compiler.
 */
export const PROTECTED_CALLS_MAX = 80;

export type StopReason = 'steps' | 'compute' | 'memory' | 'length' | 'depth';

/** Thrown through the interpreter when a script exceeds a limit. */
export class ScriptStopped extends Error {
  readonly reason: StopReason;

  constructor(reason: StopReason) {
    super(`a script exceeded its limit on ${reason}`);
    this.name = 'ScriptStopped';
    this.reason = reason;
  }
}

/** A copy of the memory of an idle interpreter. */
export interface Image {
  readonly data: Uint8Array;
  readonly heap: Uint8Array;
}

/** The functions of the C API that are used here. See the manual of Lua 5.1. */
export interface LuaApi {
  lua_gettop(state: State): number;
  lua_settop(state: State, index: number): void;
  lua_pushvalue(state: State, index: number): void;
  lua_remove(state: State, index: number): void;
  lua_insert(state: State, index: number): void;
  lua_replace(state: State, index: number): void;
  lua_checkstack(state: State, slots: number): number;
  lua_type(state: State, index: number): number;
  lua_isnumber(state: State, index: number): number;
  lua_isstring(state: State, index: number): number;
  lua_tonumber(state: State, index: number): number;
  lua_toboolean(state: State, index: number): number;
  lua_tolstring(state: State, index: number, length: number): number;
  lua_objlen(state: State, index: number): number;
  lua_touserdata(state: State, index: number): number;
  lua_topointer(state: State, index: number): number;
  lua_tocfunction(state: State, index: number): number;
  lua_pushnil(state: State): void;
  lua_pushnumber(state: State, value: number): void;
  lua_pushlstring(state: State, at: number, length: number): void;
  lua_pushcclosure(state: State, slot: number, upvalues: number): void;
  lua_pushboolean(state: State, value: number): void;
  lua_pushlightuserdata(state: State, at: number): void;
  lua_gettable(state: State, index: number): void;
  lua_getfield(state: State, index: number, name: number): void;
  lua_rawget(state: State, index: number): void;
  lua_rawgeti(state: State, index: number, at: number): void;
  lua_createtable(state: State, elements: number, fields: number): void;
  lua_newuserdata(state: State, bytes: number): number;
  lua_getmetatable(state: State, index: number): number;
  lua_settable(state: State, index: number): void;
  lua_setfield(state: State, index: number, name: number): void;
  lua_rawset(state: State, index: number): void;
  lua_rawseti(state: State, index: number, at: number): void;
  lua_setmetatable(state: State, index: number): number;
  lua_pcall(state: State, args: number, results: number, handler: number): number;
  lua_call(state: State, args: number, results: number): void;
  lua_next(state: State, index: number): number;
  lua_concat(state: State, count: number): void;
  lua_error(state: State): number;
  lua_gc(state: State, what: number, data: number): number;
  luaL_newstate(): State;
  luaL_loadbuffer(state: State, at: number, length: number, name: number): number;
  luaL_where(state: State, level: number): void;
  luaL_argerror(state: State, arg: number, message: number): number;
  luaL_typerror(state: State, arg: number, type: number): number;
  luaL_checklstring(state: State, arg: number, length: number): number;
  luaL_checknumber(state: State, arg: number): number;
  luaL_checkinteger(state: State, arg: number): number;
  luaL_optinteger(state: State, arg: number, preset: number): number;
  luaL_checktype(state: State, arg: number, type: number): void;
  luaL_checkstack(state: State, slots: number, message: number): void;
  luaopen_base(state: State): number;
  luaopen_table(state: State): number;
  luaopen_string(state: State): number;
  luaopen_math(state: State): number;
  luaopen_debug(state: State): number;
}

/** Other exports of the module. */
interface Internals {
  readonly memory: WasmMemory;
  readonly fuel: WasmGlobal;
  readonly guarded: WasmGlobal;
  readonly __indirect_function_table: WasmTable;
  malloc(bytes: number): number;
  free(at: number): void;
  stackSave(): number;
  stackRestore(at: number): void;
  setThrew(threw: number, value: number): void;
  emscripten_stack_init(): void;
  emscripten_stack_get_base(): number;
  emscripten_stack_get_end(): number;
  __wasm_call_ctors(): void;
}

/** A sentinel value that is thrown to implement `longjmp`. */
const LONG_JUMP = { longJump: true };
/** Cost of a `longjmp`, because exceptions are slow in JavaScript. */
const LONG_JUMP_STEPS = 1000;
/**
 * Size of the scratch buffer for passing short strings into the interpreter. A longer string gets its own
 * allocation.
 */
const SCRATCH_BYTES = 4096;
/** Cost of copying and reading one byte of a long string. */
const BYTE_STEPS = 2;
/** Below this many characters a loop is faster than a native call. */
const SHORT_TEXT = 12;
/** The maximum value of the 32-bit step counter. */
const FUEL_MAX = 0x7fff_ffff;
/** Steps between two charges to the meter. They decide which limit a script reaches first. */
const SLICE_STEPS = 1_000_000;

interface BuiltinFunction {
  readonly slot: number;
  readonly call: WasmFunction;
}

export class Lua {
  /** Addresses of the proxies of protected tables; see `protection.ts`. */
  readonly proxies: Set<number> = new Set();
  /** The host of the running script. Null while code is only being compiled or loaded. */
  host: ScriptHost | null = null;
  /** Receives the functions of a library that is being loaded. */
  library: RegisteredFunction[] | null = null;
  readonly api: LuaApi;
  /** The main coroutine. */
  readonly state: State;
  readonly #internals: Internals;
  /** The module's step counter. It holds a slice of the remaining steps, and `#reserve` holds the others. */
  readonly #fuel: Accessors;
  #reserve = 0;
  /** The remaining steps when the meter was last charged. */
  #charged = 0;
  /** The remaining steps at which the script has used up its `script-compute-limit`. */
  #computeEnd = -Infinity;
  /** The remaining steps when computing was paused; -1 while it is not. */
  #pausedAt = -1;
  /** A cache of the function table, whose `get` is slow. */
  readonly #functions = new Map<number, WasmFunction>();
  readonly #hostSlots: ReadonlyMap<HostFunction, number>;
  readonly #dataEnd: number;
  readonly #heapStart: number;
  /** Address of the word where the module stores the end of its heap. */
  readonly #breakAt: number;
  /** Address of the scratch buffer: a length field, followed by space for a string. */
  readonly #scratch: number;
  readonly #builtins = new Map<string, BuiltinFunction>();
  #bytes: Buffer;
  #words: Uint32Array;
  /**
   * High-water mark of the heap. Memory between the current end of the heap and this address may be non-zero.
   */
  #dirtyEnd = 0;
  #grown = false;
  /** The growth that the request has been charged for. */
  #chargedBytes = 0;
  /** The value of the global `guarded`, which is slow to access. */
  #guards = 0;
  /** Depth of protected calls. */
  #depth = 0;

  /**
   * `hosts`: all functions that Lua can call. The same list in the same order yields an identical
   * interpreter.
   */
  constructor(hosts: readonly HostFunction[]) {
    const exports = instantiate((code) => this.#imports(code));
    this.#internals = exports as Internals;
    this.api = exports as LuaApi;
    this.#bytes = Buffer.from(this.#internals.memory.buffer);
    this.#words = new Uint32Array(this.#internals.memory.buffer);
    this.#fuel = accessorsOf(this.#internals.fuel);
    this.#fuel.set(FUEL_MAX);
    this.#internals.emscripten_stack_init();
    this.#heapStart = this.#internals.emscripten_stack_get_base();
    this.#dataEnd = this.#internals.emscripten_stack_get_end();
    this.#breakAt = this.#findBreak();
    this.#internals.__wasm_call_ctors();
    this.#hostSlots = this.#addToTable(hosts);
    this.#scratch = this.#internals.malloc(8 + SCRATCH_BYTES);
    this.state = this.api.luaL_newstate();
  }

  /** Whether the memory has grown, which can't be undone. */
  get grown(): boolean {
    return this.#grown;
  }

  get exceedsBaseMemory(): boolean {
    return this.#bytes.length > this.#heapStart + BASE_MEMORY_BYTES;
  }

  // --- Limits ----------------------------------------------------------------------------------------------

  /** Whether the additional step charges of log format 5 apply. See {@link ScriptHost.countsAll}. */
  countsAll = false;
  /** Called before the memory grows while code is compiled or a library is loaded. May throw. */
  onGrowth: ((bytes: number) => void) | null = null;

  get #usesWholeBudget(): boolean {
    return this.host?.usesWholeBudget === true;
  }

  get memoryMax(): number {
    return this.#usesWholeBudget ? SCRIPT_MEMORY_MAX : BASE_MEMORY_BYTES;
  }

  /** Remaining steps. */
  get fuel(): number {
    return this.#fuel.get() + this.#reserve;
  }

  /** Charges for work outside the interpreter. */
  charge(steps: number): void {
    const left = this.#fuel.get() - Math.ceil(steps);
    if (left >= 0) this.#fuel.set(left);
    else this.#refuel(Math.max(left + this.#reserve, -1));
  }

  /** Continues with `left` remaining steps after a slice is used up, or stops the script. */
  #refuel(left: number): void {
    this.#setFuel(left);
    if (left < 0) throw new ScriptStopped('steps');
    if (Math.max(left, this.#pausedAt) < this.#computeEnd) throw new ScriptStopped('compute');
    this.chargeMeter();
  }

  /** Limits the steps from now on, except during pauses. The limit is checked after each slice. */
  limitComputing(steps: number): void {
    this.#computeEnd = this.fuel - steps;
  }

  /** Call before a command, including the conversion of its arguments and its reply. */
  pauseComputing(): void {
    if (this.#computeEnd > 0) this.#pausedAt = this.fuel;
  }

  resumeComputing(): void {
    if (this.#pausedAt === -1) return;
    this.#computeEnd -= this.#pausedAt - this.fuel;
    this.#pausedAt = -1;
  }

  #setFuel(steps: number): void {
    const slice = Math.min(steps, SLICE_STEPS);
    this.#fuel.set(slice);
    this.#reserve = steps - slice;
  }

  /** Passes the steps since the last call on to the request. */
  chargeMeter(): void {
    const steps = this.#charged - this.fuel;
    this.#charged -= steps;
    this.chargeRequest(steps);
  }

  /** Charges only `request-step-limit`, which leaves the entries of older formats as they are. */
  chargeRequest(steps: number): void {
    // Whether code has to be compiled depends on this node's cache.
    if (this.host === null) meter.progress(steps);
    else meter.work(steps);
  }

  /** Charges for work that is free in entries before log format 5. */
  surcharge(steps: number): void {
    if (this.countsAll) this.charge(steps);
  }

  /**
   * Checks the memory limits before more strings are accumulated outside the interpreter. `bytes`: their
   * total size so far.
   */
  hold(bytes: number): void {
    if (bytes > HELD_BYTES_MAX) throw new ScriptStopped(this.#usesWholeBudget ? 'length' : 'memory');
    this.require(bytes);
  }

  /** Like `hold`, for the script's reply. */
  holdReply(bytes: number): void {
    if (this.#usesWholeBudget) this.require(bytes);
    else this.hold(bytes);
  }

  /** Like `hold`, for `pieces` strings with a total size of `bytes` that will be concatenated into a copy. */
  holdPieces(bytes: number, pieces: number): void {
    this.hold(bytes);
    this.require(2 * bytes + (OBJECT_BYTES + SLOT_BYTES) * pieces);
  }

  /**
   * Stops the running script if its request's memory budget does not allow these temporary bytes outside the
   * interpreter.
   */
  require(bytes: number): void {
    if (this.host !== null) meter.require(bytes);
  }

  // --- Images ----------------------------------------------------------------------------------------------

  /** Returns a copy of the interpreter, which must be idle. */
  image(): Image {
    const end = this.#break();
    return {
      data: Uint8Array.from(this.#bytes.subarray(CONSTANTS_END, this.#dataEnd)),
      heap: Uint8Array.from(this.#bytes.subarray(this.#heapStart, end)),
    };
  }

  /**
   * Restores an image, which may come from another interpreter instance. `steps`: the new step limit.
   * `guards`: which of those in `guards.ts` apply.
   */
  restore({ data, heap }: Image, steps: number, guards = 0): void {
    if (guards !== this.#guards) this.#internals.guarded.value = guards;
    this.#guards = guards;
    const end = this.#heapStart + heap.length;
    this.#dirtyEnd = Math.max(this.#dirtyEnd, this.#break());
    this.#depth = 0;
    this.#computeEnd = -Infinity;
    this.#pausedAt = -1;
    if (end > this.#bytes.length) this.#grow(end);
    if (this.#dirtyEnd > end) this.#words.fill(0, end >> 2, this.#dirtyEnd >> 2);
    this.#dirtyEnd = end;
    this.#bytes.set(data, CONSTANTS_END);
    this.#bytes.set(heap, this.#heapStart);
    this.#internals.stackRestore(this.#heapStart);
    this.#setFuel((this.#charged = steps));
  }

  // --- Values ----------------------------------------------------------------------------------------------

  /**
   * Returns the bytes of a string, or a number as Lua formats it; empty for other types. `byteSteps` is the
   * cost per byte, including the caller's immediate use of the string. Pass 0 if the caller charges for that
   * itself.
   */
  string(
    state: State,
    index: number,
    byteSteps: number = BYTE_STEPS,
    lengthMax: number = INPUT_BYTES_MAX,
  ): string {
    const at = this.api.lua_tolstring(state, index, this.#scratch);
    return at === 0 ? '' : this.#text(at, this.#words[this.#scratch >> 2] ?? 0, byteSteps, lengthMax);
  }

  /** As `string`, for an argument that must be a string. */
  checkString(state: State, arg: number): string {
    const at = this.api.luaL_checklstring(state, arg, this.#scratch);
    return this.#text(at, this.#words[this.#scratch >> 2] ?? 0, BYTE_STEPS, INPUT_BYTES_MAX);
  }

  /** Length and first byte of the string at the index. The first byte of an empty string is -1. */
  stringFacts(state: State, index: number): { readonly length: number; readonly first: number } {
    const at = this.api.lua_tolstring(state, index, this.#scratch);
    const length = at === 0 ? 0 : (this.#words[this.#scratch >> 2] ?? 0);
    return { length, first: length === 0 ? -1 : (this.#bytes[at] ?? -1) };
  }

  pushString(state: State, text: string): void {
    const { length } = text;
    if (length > SHORT_TEXT) this.surcharge(length >>> 2);
    const own = length > SCRATCH_BYTES;
    const at = own ? this.#internals.malloc(length) : this.#scratch + 8;
    this.#write(at, text);
    this.api.lua_pushlstring(state, at, length);
    if (own) this.#internals.free(at);
  }

  /**
   * Pushes a number. The bits of JavaScript's NaN depend on the processor, so a NaN is replaced by one of two
   * fixed values, selected by `negativeNaN`.
   */
  pushNumber(state: State, value: number, negativeNaN = true): void {
    this.api.lua_pushnumber(state, Number.isNaN(value) ? 0 : value);
    if (!Number.isNaN(value)) return;
    // The interpreter's 0 / 0 yields a NaN with the sign bit set.
    this.#loadConstant(state, negativeNaN ? 'return 0/0' : 'return -(0/0)');
    this.api.lua_remove(state, -2);
  }

  /**
   * Whether the NaN at the index has its sign bit set. JavaScript cannot see that, but Lua's string
   * conversion shows it.
   */
  isNegativeNaN(state: State, index: number): boolean {
    this.api.lua_pushvalue(state, index);
    const negative = this.string(state, -1).startsWith('-');
    this.api.lua_settop(state, -2);
    return negative;
  }

  /** Pops the top value from the stack and assigns it to `table[name]`. */
  setField(state: State, index: number, name: string): void {
    this.api.lua_setfield(state, index, this.#cString(name));
  }

  /** Pushes `table[name]`. */
  getField(state: State, index: number, name: string): void {
    this.api.lua_getfield(state, index, this.#cString(name));
  }

  /** Pushes `table[name]` without using metatables. */
  rawGetField(state: State, index: number, name: string): void {
    this.pushString(state, name);
    this.api.lua_rawget(state, index < 0 && index > INDEX.registry ? index - 1 : index);
  }

  pushHost(state: State, host: HostFunction, upvalues = 0): void {
    const slot = this.#hostSlots.get(host);
    invariant(slot !== undefined, `the function ${host.name} is not registered with the interpreter`);
    this.api.lua_pushcclosure(state, slot, upvalues);
  }

  /** Saves the built-in function at the index, so that its replacement can call it. */
  saveBuiltin(state: State, index: number, name: string): void {
    const slot = this.api.lua_tocfunction(state, index);
    this.#builtins.set(name, { slot, call: this.#functionAt(slot) });
  }

  /** Runs the original function with the arguments of its replacement. */
  callBuiltin(state: State, name: string): number {
    return this.#builtin(name).call(state);
  }

  pushBuiltin(state: State, name: string): void {
    this.api.lua_pushcclosure(state, this.#builtin(name).slot, 0);
  }

  /** Compiles a chunk and pushes the function. Returns false after pushing an error message. */
  load(state: State, code: string, name: string): boolean {
    const at = this.#internals.malloc(code.length + name.length + 2);
    this.#write(at, code);
    const nameAt = at + code.length + 1;
    this.#write(nameAt, `${name}\0`);
    // Precompiled bytecode could corrupt the interpreter. A leading space turns it into a syntax error, as in
    // Redis.
    const binary = code.charCodeAt(0) === 0x1b;
    if (binary) this.#bytes[at] = 0x20;
    if (binary) this.#bytes[at + 1] = 0x1b;
    const failed = this.api.luaL_loadbuffer(state, at, binary ? 2 : code.length, nameAt) !== 0;
    this.#internals.free(at);
    return !failed;
  }

  /** Reads the 32-bit word at an address in a userdata block. */
  readWord(at: number): number {
    return this.#words[at >> 2] ?? 0;
  }

  writeWord(at: number, value: number): void {
    this.#words[writable(at) >> 2] = value;
  }

  // --- Errors ----------------------------------------------------------------------------------------------

  /** Raises the value on top of the stack as an error. */
  raise(state: State): never {
    this.api.lua_error(state);
    throw new Error('lua_error returned instead of throwing');
  }

  /** Raises an error whose message starts with the caller's source position. */
  fail(state: State, message: string): never {
    this.api.luaL_where(state, 1);
    this.pushString(state, message);
    this.api.lua_concat(state, 2);
    return this.raise(state);
  }

  failArgument(state: State, arg: number, message: string): never {
    this.api.luaL_argerror(state, arg, this.#cString(message));
    throw new Error('luaL_argerror returned instead of throwing');
  }

  failType(state: State, arg: number, type: string): never {
    this.api.luaL_typerror(state, arg, this.#cString(type));
    throw new Error('luaL_typerror returned instead of throwing');
  }

  checkStack(state: State, slots: number, message: string): void {
    this.api.luaL_checkstack(state, slots, this.#cString(message));
  }

  // --- Memory ----------------------------------------------------------------------------------------------

  #builtin(name: string): BuiltinFunction {
    const found = this.#builtins.get(name);
    invariant(found !== undefined, `the built-in Lua function ${name} was not saved`);
    return found;
  }

  #loadConstant(state: State, code: string): void {
    this.load(state, code, '=constant');
    this.api.lua_call(state, 0, 1);
  }

  #text(at: number, length: number, byteSteps: number, lengthMax: number): string {
    if (length > SHORT_TEXT) {
      if (length > lengthMax && this.#usesWholeBudget) throw new ScriptStopped('length');
      this.surcharge(length * byteSteps);
      this.require(length);
      if (at < 0 || at + length > this.#bytes.length) outOfBounds();
      return this.#bytes.latin1Slice(at, at + length);
    }
    let text = '';
    for (let offset = at; offset < at + length; offset++)
      text += String.fromCharCode(this.#bytes[offset] ?? 0);
    return text;
  }

  #write(at: number, text: string): void {
    if (at + text.length > this.#bytes.length) outOfBounds();
    writeLatin1(this.#bytes, writable(at), text);
  }

  #cString(text: string): number {
    invariant(
      text.length < SCRATCH_BYTES,
      `a C string of ${text.length} characters does not fit the scratch buffer`,
    );
    const at = this.#scratch + 8;
    this.#write(at, text);
    this.#bytes[at + text.length] = 0;
    return at;
  }

  #break(): number {
    return this.#words[this.#breakAt >> 2] ?? 0;
  }

  /**
   * Finds the variable that stores the end of the heap (the program break). Before the heap is used, it is
   * the only word that holds the heap's start address.
   */
  #findBreak(): number {
    const found: number[] = [];
    for (let at = CONSTANTS_END; at < this.#dataEnd; at += 4)
      if (this.#words[at >> 2] === this.#heapStart) found.push(at);
    const [only = 0] = found;
    invariant(
      found.length === 1,
      `expected one word with the Lua heap's start address, found ${found.length}`,
    );
    return only;
  }

  #grow(bytes: number): void {
    const { memory } = this.#internals;
    try {
      memory.grow(Math.ceil((bytes - memory.buffer.byteLength) / PAGE_BYTES));
    } catch (cause) {
      // The script must not get an error, because other nodes may have the memory.
      throw new Error(
        `the operating system denied the Lua interpreter ${bytes} bytes; let the process use its whole --memory (ulimit -d, vm.overcommit_memory)`,
        { cause },
      );
    }
    this.#grown = true;
    this.#bytes = Buffer.from(memory.buffer);
    this.#words = new Uint32Array(memory.buffer);
  }

  // --- The module's imports --------------------------------------------------------------------------------

  #imports(code: WasmModule): WasmImports {
    const imports: WasmImports = {};
    for (const { module, name } of wasm.Module.imports(code)) {
      // Imports for clocks, files and environment variables. Only a corrupt interpreter calls them.
      (imports[module] ??= {})[name] = () => {
        throw new wasm.RuntimeError(`the Lua interpreter called the unsupported import ${name}`);
      };
    }
    const environment = { environ_sizes_get: () => 0, environ_get: () => 0 };
    Object.assign((imports['wasi_snapshot_preview1'] ??= {}), environment);
    Object.assign((imports['env'] ??= {}), {
      [REFUEL_IMPORT]: () => {
        this.#refuel(this.fuel);
        return 0;
      },
      emscripten_resize_heap: (bytes: number) => this.#resize(bytes >>> 0),
      emscripten_memcpy_js: (to: number, from: number, length: number) => {
        // One step per 16 bytes, which matches the cost of the module's own loops for short copies.
        this.charge(length >>> 4);
        this.#bytes.copyWithin(writable(to), from, from + length);
        return to;
      },
      _emscripten_throw_longjmp: () => {
        this.charge(LONG_JUMP_STEPS);
        throw LONG_JUMP;
      },
      invoke_vii: (slot: number, first: number, second: number) => this.#invoke(slot, first, second),
    });
    return imports;
  }

  /** Makes a call that `longjmp` may abort. Emscripten implements `setjmp` with this. */
  #invoke(slot: number, first: number, second: number): number {
    const stack = this.#internals.stackSave();
    if (++this.#depth > PROTECTED_CALLS_MAX) throw new ScriptStopped('depth');
    try {
      this.#functionAt(slot)(first, second);
    } catch (error) {
      if (error !== LONG_JUMP) throw error;
      this.#internals.stackRestore(stack);
      this.#internals.setThrew(1, 0);
    } finally {
      this.#depth--;
    }
    return 0;
  }

  #functionAt(slot: number): WasmFunction {
    let found = this.#functions.get(slot);
    if (found === undefined)
      this.#functions.set(slot, (found = this.#internals.__indirect_function_table.get(slot)));
    return found;
  }

  /**
   * Within the base memory, only the missing part of each allocation is charged, so such scripts run on a
   * nearly full node. Beyond it, all growth is due. The sizes must not depend on the budget, because a script
   * can observe them, and may be replayed without one.
   */
  #resize(bytes: number): number {
    const end = this.#heapStart + this.memoryMax;
    if (bytes > end) throw new ScriptStopped('memory');
    const size = this.#usesWholeBudget ? Math.min(end, Math.ceil(bytes * (1 + SPARE_SHARE))) : bytes;
    const growth =
      bytes > this.#heapStart + BASE_MEMORY_BYTES
        ? size - INITIAL_BYTES - this.#chargedBytes
        : Math.max(0, bytes - this.#bytes.length);
    if (this.host !== null) meter.charge(growth);
    else this.onGrowth?.(growth);
    this.#chargedBytes += growth;
    this.#grow(size);
    return 1;
  }

  /** Adds the host functions to the function table. */
  #addToTable(hosts: readonly HostFunction[]): ReadonlyMap<HostFunction, number> {
    const table = this.#internals.__indirect_function_table;
    const first = table.grow(hosts.length);
    const functions = exported(
      hosts.map(
        (host) =>
          (state = 0) =>
            host(this, state),
      ),
    );
    functions.forEach((each, at) => table.set(first + at, each));
    return new Map(hosts.map((host, at) => [host, first + at]));
  }
}

/** Returns an address that the interpreter has supplied, or traps as the interpreter's own store would. */
function writable(at: number): number {
  if (at < CONSTANTS_END) outOfBounds();
  return at;
}

function outOfBounds(): never {
  throw new wasm.RuntimeError('memory access out of bounds');
}
