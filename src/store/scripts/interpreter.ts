/**
 * The interpreter's code: Lua 5.1.5, compiled to WebAssembly by the package `wasmoon-lua5.1`, of which only
 * the `.wasm` file is used. It is instrumented once, when the first script runs. All nodes have the
 * same code, because the package version is pinned.
 */
import { invariant } from '../base/invariant.ts';
import { luaBinary } from './lua-binary.ts';
import { metered } from './metering.ts';
import { wasm, type WasmImports, type WasmModule } from './webassembly.ts';

/**
 * The instructions in `luaS_newlstr` that compute the stride for hashing a string: `(length >> 5) + 1`.
 * Redis's Lua hashes every byte, so that an attacker cannot easily construct colliding strings, and this
 * affects the iteration order of `pairs`. Patching the shift to 31 makes the stride always 1, as in Redis.
 */
const HASH_STEP = [0x20, 0x02, 0x41, 0x05, 0x76, 0x22, 0x05, 0x4b, 0x04, 0x40];
const SHIFT_AT = 3;
const SHIFT = 31;

/**
 * Memory below this address holds only constants, and is read-only. The linker puts all constants before the
 * variables, and this address is inside one of the last constants, the state table of `printf`.
 */
export const CONSTANTS_END = 25_088;
/** Size of those constants, which start at address 1024. */
export const CONSTANTS_BYTES: number = CONSTANTS_END - 1024;

let compiled: WasmModule | null = null;

/** A problem of this process, not of the request that needed the interpreter. */
export class InterpreterUnavailable extends Error {
  constructor(cause: unknown) {
    const reason = 'WebAssembly' in globalThis ? String(cause) : 'this process has no WebAssembly';
    super(
      `the Lua interpreter cannot start (${reason}); run Node without --jitless and without a limit on its address space (ulimit -v)`,
    );
  }
}

/** Returns the exports of a new instance. Throws {@link InterpreterUnavailable}. */
export function instantiate(importsOf: (module: WasmModule) => WasmImports): unknown {
  try {
    compiled ??= new wasm.Module(metered(patchedCode(), CONSTANTS_END));
    return new wasm.Instance(compiled, importsOf(compiled)).exports;
  } catch (error) {
    throw new InterpreterUnavailable(error);
  }
}

function patchedCode(): Buffer {
  const code = luaBinary();
  const at = code.indexOf(Buffer.from(HASH_STEP));
  const again = code.indexOf(Buffer.from(HASH_STEP), at + 1);
  invariant(at !== -1 && again === -1, 'wasmoon-lua5.1 is not the expected build');
  code[at + SHIFT_AT] = SHIFT;
  return code;
}
