/** The build replaces this module with one that contains the bytes, so that `dist` reads no file for them. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

const BYTES = readFileSync(createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'));

/** Returns a copy of the interpreter's WebAssembly code. */
export function luaBinary(): Buffer {
  return Buffer.from(BYTES);
}
