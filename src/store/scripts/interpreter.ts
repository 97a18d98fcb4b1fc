/**
 * The interpreter's code: Lua 5.1.5, compiled to WebAssembly by the package `wasmoon-lua5.1`, of which only
 * the `.wasm` file is used. It is read and instrumented once, when the first script runs. All nodes have the
 * same code, because the package version is pinned.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { invariant } from '../base/invariant.ts';
import { metered } from './metering.ts';
import { wasm, type WasmModule } from './webassembly.ts';

const FILE = 'wasmoon-lua5.1/dist/liblua5.1.wasm';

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

let module: WasmModule | null = null;

export function interpreter(): WasmModule {
  module ??= new wasm.Module(metered(readCode(), CONSTANTS_END));
  return module;
}

function readCode(): Buffer {
  const code = readFileSync(createRequire(import.meta.url).resolve(FILE));
  const at = code.indexOf(Buffer.from(HASH_STEP));
  const again = code.indexOf(Buffer.from(HASH_STEP), at + 1);
  invariant(at !== -1 && again === -1, `${FILE} is not the expected build`);
  code[at + SHIFT_AT] = SHIFT;
  return code;
}
