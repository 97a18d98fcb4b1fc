/** Small WebAssembly modules that connect JavaScript to the interpreter's table and globals. */
import { wasm, type WasmFunction, type WasmGlobal, type WasmModule } from './webassembly.ts';

const HEADER = [0x00, 0x61, 0x73, 0x6d, 0x01, 0x00, 0x00, 0x00];
const SECTION = { type: 1, import: 2, function: 3, export: 7, code: 10 } as const;
const KIND = { function: 0, global: 3 } as const;
const OP = { end: 0x0b, localGet: 0x20, globalGet: 0x23, globalSet: 0x24 } as const;
const FUNCTION_TYPE = 0x60;
const I32 = 0x7f;
const MUTABLE = 1;

/**
 * Wraps functions of type (i32) → i32 in a module that re-exports them, because a WebAssembly table accepts
 * only functions that a module exports.
 */
export function exported(functions: readonly WasmFunction[]): WasmFunction[] {
  const names = functions.map((_, at) => String(at));
  const module = moduleOf(
    section(SECTION.type, [[FUNCTION_TYPE, 1, I32, 1, I32]]),
    section(
      SECTION.import,
      names.map((name) => [...text('hosts'), ...text(name), KIND.function, 0]),
    ),
    section(
      SECTION.export,
      names.map((name, at) => [...text(name), KIND.function, ...unsigned(at)]),
    ),
  );
  const { exports } = new wasm.Instance(module, { hosts: Object.fromEntries(functions.entries()) });
  return names.map((name) => exports[name] as WasmFunction);
}

export interface Accessors {
  get(): number;
  set(value: number): void;
}

/** Returns functions that read and write an i32 global. They are several times as fast as its `value`. */
export function accessorsOf(global: WasmGlobal): Accessors {
  const module = moduleOf(
    section(SECTION.type, [
      [FUNCTION_TYPE, 0, 1, I32],
      [FUNCTION_TYPE, 1, I32, 0],
    ]),
    section(SECTION.import, [[...text('env'), ...text('global'), KIND.global, I32, MUTABLE]]),
    section(SECTION.function, [[0], [1]]),
    section(SECTION.export, [
      [...text('get'), KIND.function, 0],
      [...text('set'), KIND.function, 1],
    ]),
    // Each body starts with its number of locals.
    section(SECTION.code, [
      sized([0, OP.globalGet, 0, OP.end]),
      sized([0, OP.localGet, 0, OP.globalSet, 0, OP.end]),
    ]),
  );
  return new wasm.Instance(module, { env: { global } }).exports as unknown as Accessors;
}

function moduleOf(...sections: readonly number[][]): WasmModule {
  return new wasm.Module(Uint8Array.from([...HEADER, ...sections.flat()]));
}

function section(id: number, items: readonly number[][]): number[] {
  return [id, ...sized([...unsigned(items.length), ...items.flat()])];
}

function text(name: string): number[] {
  return sized([...Buffer.from(name)]);
}

function sized(bytes: readonly number[]): number[] {
  return [...unsigned(bytes.length), ...bytes];
}

function unsigned(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...unsigned(value >>> 7)];
}
