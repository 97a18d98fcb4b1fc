/**
 * Types for the part of `WebAssembly` that is used here. Neither the ES2024 types nor Node's types declare
 * it.
 */

export interface WasmMemory {
  readonly buffer: ArrayBuffer;
  grow(pages: number): number;
}

export interface WasmGlobal {
  value: number;
}

/** A function from numbers to a number. Tables accept only functions that a module exports. */
export type WasmFunction = (...args: number[]) => number;

export interface WasmTable {
  get(index: number): WasmFunction;
  set(index: number, value: WasmFunction): void;
  grow(slots: number): number;
}

export interface WasmModule {
  readonly [Symbol.toStringTag]: string;
}

export type WasmImports = Record<string, Record<string, WasmFunction>>;

interface Wasm {
  readonly Module: {
    new (bytes: Uint8Array): WasmModule;
    imports(module: WasmModule): readonly { readonly module: string; readonly name: string }[];
  };
  readonly Instance: new (
    module: WasmModule,
    imports: Record<string, Record<string, WasmFunction | WasmGlobal>>,
  ) => { readonly exports: Readonly<Record<string, unknown>> };
  /** Thrown by a trap. */
  readonly RuntimeError: new (
    message: string,
  ) => Error;
}

export const wasm: Wasm = (globalThis as unknown as { readonly WebAssembly: Wasm }).WebAssembly;

/** Size of a page of memory. */
export const PAGE_BYTES: number = 64 * 1024;
