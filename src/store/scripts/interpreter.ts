/** Instantiates the interpreter. V8 compiles each of its functions when it is first called. */
import { luaBinary } from './lua-binary.ts';
import { wasm, type WasmImports, type WasmMemory, type WasmModule } from './webassembly.ts';

let compiled: WasmModule | null = null;
let initialBytes = 0;

/** Returns the interpreter's memory between scripts, for statistics; 0 before the first script. */
export function idleInterpreterBytes(): number {
  return initialBytes;
}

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
    compiled ??= new wasm.Module(luaBinary());
    const { exports } = new wasm.Instance(compiled, importsOf(compiled));
    initialBytes = (exports as { memory: WasmMemory }).memory.buffer.byteLength;
    return exports;
  } catch (error) {
    throw new InterpreterUnavailable(error);
  }
}
