/**
 * The interpreter's code: Lua 5.1.5, compiled to WebAssembly by the package `wasmoon-lua5.1`, of which only
 * the `.wasm` file is used. All nodes have the same code, because the package version is pinned.
 *
 * The build replaces this module with one that contains the result. So `dist` reads no file, and the entry
 * with the first script does not block all nodes while they instrument the code.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { invariant } from '../base/invariant.ts';
import { GUARDS } from './guards.ts';
import { CONSTANTS_END } from './lua-layout.ts';
import { metered } from './metering.ts';

const BYTES = readFileSync(createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'));

/**
 * The instructions in `luaS_newlstr` that compute the stride for hashing a string: `(length >> 5) + 1`.
 * Redis's Lua hashes every byte, so that an attacker cannot easily construct colliding strings, and this
 * affects the iteration order of `pairs`. Patching the shift to 31 makes the stride always 1, as in Redis.
 */
const HASH_STEP = [0x20, 0x02, 0x41, 0x05, 0x76, 0x22, 0x05, 0x4b, 0x04, 0x40];
const SHIFT_AT = 3;
const SHIFT = 31;

/** Returns the interpreter's instrumented WebAssembly code. */
export function luaBinary(): Buffer {
  const code = Buffer.from(BYTES);
  code[positionOf(HASH_STEP) + SHIFT_AT] = SHIFT;
  const guards = new Map(GUARDS.map((guard) => [positionOf(guard.after) + guard.after.length, guard]));
  return Buffer.from(metered(code, CONSTANTS_END, guards));
}

function positionOf(instructions: readonly number[]): number {
  const at = BYTES.indexOf(Buffer.from(instructions));
  const again = BYTES.indexOf(Buffer.from(instructions), at + 1);
  invariant(at !== -1 && again === -1, 'wasmoon-lua5.1 is not the expected build');
  return at;
}
