/**
 * Instruments a WebAssembly module so that it counts its steps and its arithmetic is deterministic across
 * machines.
 *
 * **Steps.** A global, exported as `fuel`, is decremented on every loop iteration and every function call.
 * Once it is negative, the next loop iteration calls the host, which adds fuel or throws. So the module stops
 * after the same number of steps on every node, whether it is in the interpreter's main loop or comparing two
 * long strings within a single Lua instruction. No timer is needed, and nothing inside the module can catch
 * the exception. The measured overhead is about 10 %.
 *
 * The cost of an iteration grows with the length of the loop body, from 1 to {@link ITERATION_COST_MAX}. So a
 * step takes about a nanosecond in every loop, whether it iterates over bytes or over Lua instructions.
 *
 * **NaN.** WebAssembly does not define the bits of a NaN that an operation yields: x86 returns `-nan`, ARM
 * returns `nan`, and Lua prints them differently. After every operation that may yield a NaN, inserted code
 * replaces the NaN with the x86 one.
 *
 * **Constants.** A store below a given address traps, so the constants there need not be restored between
 * runs, even if a script exploits a bug of the interpreter. The store's address is lowered by that limit, and
 * its static offset is raised to match. A lower address wraps around, and fails the engine's own bounds
 * check.
 *
 * **Guards.** The checks of `guards.ts` are inserted too, and do not count as instructions of a loop.
 *
 * Only the kind of code that C compilers generate is supported. Anything else causes an error, and never
 * results in an unmetered module.
 */
import { ByteWriter } from '../base/bytes.ts';
import type { Guard } from './guards.ts';

/**
 * The import that is called when the fuel is used up, of type () → i32. It belongs to a clock that scripts
 * cannot reach. A new import would shift the indexes of all functions.
 */
export const REFUEL_IMPORT = '_emscripten_get_now_is_monotonic';

/** The exported i32 globals that follow the module's own. */
const ADDED_GLOBALS = ['fuel', 'guarded'];

const ITERATION_COST_MAX = 8;
/** Number of instructions in a loop's body that cost one step. */
const INSTRUCTIONS_PER_COST = 8;
const CALL_COST = 1;

const SECTION = { custom: 0, type: 1, import: 2, function: 3, global: 6, export: 7, code: 10 } as const;
const OP = {
  block: 0x02,
  loop: 0x03,
  if: 0x04,
  end: 0x0b,
  call: 0x10,
  drop: 0x1a,
  select: 0x1b,
  localGet: 0x20,
  localSet: 0x21,
  globalGet: 0x23,
  globalSet: 0x24,
  firstStore: 0x36,
  lastStore: 0x3e,
  i32Const: 0x41,
  f64Const: 0x44,
  i32LtS: 0x48,
  f64Ne: 0x62,
  i32Add: 0x6a,
  i32Sub: 0x6b,
} as const;
const TYPE = { i32: 0x7f, i64: 0x7e, f32: 0x7d, f64: 0x7c, empty: 0x40 } as const;
/** The type of the value that each store instruction takes, from `OP.firstStore` on. */
const STORED = [TYPE.i32, TYPE.i64, TYPE.f32, TYPE.f64, TYPE.i32, TYPE.i32, TYPE.i64, TYPE.i64, TYPE.i64];
const EXPORT_GLOBAL = 3;
const IMPORT_FUNCTION = 0;
/** The NaN that x86 produces: quiet, with the sign bit set and an empty payload. */
const NAN_BYTES = [0, 0, 0, 0, 0, 0, 0xf8, 0xff];

/** Whether a 64-bit operation may yield a NaN that was not among its arguments. */
function mayMakeNan(opcode: number): boolean {
  // ceil, floor, trunc, nearest, sqrt, add, sub, mul, div, min, max; conversion of a 32-bit float.
  return (opcode >= 0x9b && opcode <= 0xa5) || opcode === 0xbb;
}

class Reader {
  readonly bytes: Uint8Array;
  at: number;

  constructor(bytes: Uint8Array, at: number) {
    this.bytes = bytes;
    this.at = at;
  }

  byte(): number {
    const value = this.bytes[this.at++];
    if (value === undefined) throw new Error('corrupt WebAssembly module: unexpected end of data');
    return value;
  }

  unsigned(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
  }

  skipNumber(): void {
    while (this.byte() >= 0x80);
  }

  skipString(): void {
    const length = this.unsigned();
    this.at += length;
  }
}

/** Information about the module that is needed to parse its code. */
interface Facts {
  /** Number of parameters for each type of function. */
  readonly parameters: number[];
  /** Type of each function that the module defines. */
  readonly functions: number[];
  globals: number;
  /** The names of the imported functions. */
  readonly imports: string[];
  readonly constantsEnd: number;
  /** The guards by their position in the module. */
  readonly guards: ReadonlyMap<number, Guard>;
}

/**
 * Returns the module with step counting, canonical NaNs, guards, and read-only memory below `constantsEnd`.
 */
export function metered(
  module: Uint8Array,
  constantsEnd: number,
  guards: ReadonlyMap<number, Guard>,
): Uint8Array<ArrayBuffer> {
  const facts: Facts = { parameters: [], functions: [], globals: 0, imports: [], constantsEnd, guards };
  const writer = new ByteWriter(module.length * 2);
  writer.bytes(module.subarray(0, 8));
  const reader = new Reader(module, 8);
  while (reader.at < module.length) {
    const id = reader.byte();
    const length = reader.unsigned();
    const end = reader.at + length;
    const section = new ByteWriter(length * 2 + 64);
    if (id !== SECTION.custom) {
      writeSection(id, reader, end, facts, section);
      writer.byte(id);
      writer.varint(section.length);
      writer.bytes(section.view());
    }
    reader.at = end;
  }
  return Uint8Array.from(writer.view());
}

function writeSection(id: number, reader: Reader, end: number, facts: Facts, section: ByteWriter): void {
  const start = reader.at;
  const count = id === SECTION.custom ? 0 : reader.unsigned();
  const content = reader.at;
  switch (id) {
    case SECTION.type:
      for (let left = count; left > 0; left--) facts.parameters.push(readType(reader));
      break;
    case SECTION.import:
      for (let left = count; left > 0; left--) facts.imports.push(readImport(reader));
      break;
    case SECTION.function:
      for (let left = count; left > 0; left--) facts.functions.push(reader.unsigned());
      break;
    case SECTION.global:
      facts.globals = count;
      section.varint(count + ADDED_GLOBALS.length);
      section.bytes(reader.bytes.subarray(content, end));
      for (const byte of ADDED_GLOBALS.flatMap(() => [TYPE.i32, 1, OP.i32Const, 0, OP.end]))
        section.byte(byte);
      return;
    case SECTION.export:
      section.varint(count + ADDED_GLOBALS.length);
      section.bytes(reader.bytes.subarray(content, end));
      for (const [at, name] of ADDED_GLOBALS.entries()) {
        section.string(name);
        section.byte(EXPORT_GLOBAL);
        section.varint(facts.globals + at);
      }
      return;
    case SECTION.code:
      section.varint(count);
      for (let at = 0; at < count; at++)
        writeFunction(reader, facts.parameters[facts.functions[at] ?? -1] ?? 0, facts, section);
      return;
    default:
  }
  section.bytes(reader.bytes.subarray(start, end));
}

/** Reads a type and returns its number of parameters. */
function readType(reader: Reader): number {
  if (reader.byte() !== 0x60) throw new Error('unsupported WebAssembly type: expected a function type');
  const parameters = reader.unsigned();
  reader.at += parameters;
  reader.skipString();
  return parameters;
}

/** Reads an import and returns its name. */
function readImport(reader: Reader): string {
  reader.skipString();
  const length = reader.unsigned();
  const name = String.fromCharCode(...reader.bytes.subarray(reader.at, (reader.at += length)));
  const kind = reader.byte();
  // An imported global would shift the indexes of the module's own globals.
  if (kind !== IMPORT_FUNCTION)
    throw new Error(`unsupported WebAssembly import of kind ${kind}: expected a function`);
  reader.skipNumber();
  return name;
}

interface LoopStart {
  readonly kind: 'loop';
  readonly at: number;
  /** Cost per iteration. */
  cost: number;
}

/**
 * A position in a function's code where code is inserted: at the start of a loop, after an operation that may
 * yield a NaN, before a store, or at a guard. `type`: that of the temporary value which the inserted code
 * needs.
 */
type Insertion =
  | LoopStart
  | { readonly kind: 'guard'; readonly at: number; readonly guard: Guard }
  | { readonly kind: 'nan' | 'store'; readonly at: number; readonly type: number };

function writeFunction(reader: Reader, parameters: number, facts: Facts, section: ByteWriter): void {
  const { globals: fuel, constantsEnd } = facts;
  const end = reader.unsigned() + reader.at;
  const groups = reader.unsigned();
  const groupsAt = reader.at;
  let locals = parameters;
  for (let left = groups; left > 0; left--) {
    locals += reader.unsigned();
    reader.byte();
  }
  const codeAt = reader.at;
  const insertions = insertionsOf(reader, end, facts);
  const body = new ByteWriter(2 * (end - groupsAt) + 64);
  // Adds one local for each type of temporary value.
  const types = [...new Set(insertions.flatMap((each) => ('type' in each ? [each.type] : [])))];
  body.varint(groups + types.length);
  body.bytes(reader.bytes.subarray(groupsAt, codeAt));
  for (const type of types) {
    body.byte(1);
    body.byte(type);
  }
  writeCharge(body, fuel, CALL_COST);
  reader.at = codeAt;
  for (const insertion of insertions) {
    body.bytes(reader.bytes.subarray(reader.at, insertion.at));
    reader.at = insertion.at;
    if (insertion.kind === 'loop') writeIterationCheck(body, facts, insertion.cost);
    else if (insertion.kind === 'guard') writeGuard(body, facts, insertion.guard);
    else if (insertion.kind === 'nan') writeNan(body, locals + types.indexOf(insertion.type));
    else writeStore(reader, body, locals + types.indexOf(insertion.type), constantsEnd);
  }
  body.bytes(reader.bytes.subarray(reader.at, end));
  section.varint(body.length);
  section.bytes(body.view());
  reader.at = end;
}

/** Finds all insertions in a function's code. */
function insertionsOf(reader: Reader, end: number, { guards }: Facts): Insertion[] {
  const insertions: Insertion[] = [];
  /** For each open block, its innermost enclosing loop with that loop's instruction count. */
  const open: (LoopBody | null)[] = [null];
  while (reader.at < end) {
    const start = reader.at;
    const guard = guards.get(start);
    if (guard !== undefined) insertions.push({ kind: 'guard', at: start, guard });
    const opcode = reader.byte();
    const loop = open.at(-1) ?? null;
    if (loop !== null) loop.instructions++;
    skipImmediates(reader, opcode);
    if (opcode === OP.loop) {
      const insertion: LoopStart = { kind: 'loop', at: reader.at, cost: 1 };
      insertions.push(insertion);
      open.push({ insertion, instructions: 0 });
    } else if (opcode === OP.block || opcode === OP.if) open.push(loop);
    else if (opcode === OP.end) {
      open.pop();
      // An inner loop charges for its own instructions, and the outer loop only for the others.
      if (loop !== null && open.at(-1) !== loop)
        loop.insertion.cost = Math.min(
          ITERATION_COST_MAX,
          1 + Math.floor(loop.instructions / INSTRUCTIONS_PER_COST),
        );
    } else if (mayMakeNan(opcode)) insertions.push({ kind: 'nan', at: reader.at, type: TYPE.f64 });
    else if (opcode >= OP.firstStore && opcode <= OP.lastStore)
      insertions.push({ kind: 'store', at: start, type: STORED[opcode - OP.firstStore] ?? TYPE.i32 });
  }
  return insertions;
}

interface LoopBody {
  readonly insertion: LoopStart;
  instructions: number;
}

function skipImmediates(reader: Reader, opcode: number): void {
  if (opcode >= 0x45 && opcode <= 0xc4) return;
  if (opcode >= 0x28 && opcode <= 0x3e) {
    reader.skipNumber();
    reader.skipNumber();
    return;
  }
  switch (opcode) {
    case 0x00: // unreachable
    case 0x01: // nop
    case 0x05: // else
    case OP.end:
    case 0x0f: // return
    case OP.drop:
    case OP.select:
      return;
    case OP.block:
    case OP.loop:
    case OP.if:
    case 0x0c: // br
    case 0x0d: // br_if
    case OP.call:
    case OP.localGet:
    case OP.localSet:
    case 0x22: // local.tee
    case OP.globalGet:
    case OP.globalSet:
    case 0x3f: // memory.size
    case 0x40: // memory.grow
    case OP.i32Const:
    case 0x42: // i64.const
      reader.skipNumber();
      return;
    case 0x11: // call_indirect
      reader.skipNumber();
      reader.skipNumber();
      return;
    case 0x0e: // br_table
      for (let left = reader.unsigned(); left >= 0; left--) reader.skipNumber();
      return;
    case 0x43: // f32.const
      reader.at += 4;
      return;
    case OP.f64Const:
      reader.at += 8;
      return;
    default:
      // These include the bulk memory instructions, whose cost is not constant.
      throw new Error(`unsupported WebAssembly instruction ${opcode}`);
  }
}

/** fuel -= cost */
function writeCharge(writer: ByteWriter, fuel: number, cost: number): void {
  writer.byte(OP.globalGet);
  writer.varint(fuel);
  writer.byte(OP.i32Const);
  writer.byte(cost);
  writer.byte(OP.i32Sub);
  writer.byte(OP.globalSet);
  writer.varint(fuel);
}

/** fuel -= cost; if (fuel < 0) refuel() */
function writeIterationCheck(writer: ByteWriter, { globals: fuel, imports }: Facts, cost: number): void {
  const refuel = imports.indexOf(REFUEL_IMPORT);
  if (refuel === -1) throw new Error(`unsupported WebAssembly module: it does not import ${REFUEL_IMPORT}`);
  writeCharge(writer, fuel, cost);
  writer.byte(OP.globalGet);
  writer.varint(fuel);
  for (const byte of [OP.i32Const, 0, OP.i32LtS, OP.if, TYPE.empty, OP.call]) writer.byte(byte);
  writer.varint(refuel);
  writer.byte(OP.drop);
  writer.byte(OP.end);
}

function writeGuard(writer: ByteWriter, { globals }: Facts, { code }: Guard): void {
  for (const byte of code([OP.globalGet, globals + ADDED_GLOBALS.indexOf('guarded')])) writer.byte(byte);
}

/** Copies the store instruction at the reader, changed so that it traps below `constantsEnd`. */
function writeStore(reader: Reader, writer: ByteWriter, local: number, constantsEnd: number): void {
  const [opcode, alignment, offset] = [reader.byte(), reader.unsigned(), reader.unsigned()];
  if (offset < constantsEnd) {
    writer.byte(OP.localSet);
    writer.varint(local);
    writer.byte(OP.i32Const);
    writeNegative(writer, offset - constantsEnd);
    writer.byte(OP.i32Add);
    writer.byte(OP.localGet);
    writer.varint(local);
  }
  writer.byte(opcode);
  writer.varint(alignment);
  writer.varint(Math.max(offset, constantsEnd));
}

/** Writes a number below 0 as a signed LEB128. */
function writeNegative(writer: ByteWriter, value: number): void {
  let rest = value;
  for (; rest < -0x40; rest >>= 7) writer.byte((rest & 0x7f) | 0x80);
  writer.byte(rest & 0x7f);
}

/** result = isNaN(result) ? canonical NaN : result */
function writeNan(writer: ByteWriter, local: number): void {
  const get = (): void => {
    writer.byte(OP.localGet);
    writer.varint(local);
  };
  writer.byte(OP.localSet);
  writer.varint(local);
  writer.byte(OP.f64Const);
  for (const byte of NAN_BYTES) writer.byte(byte);
  get();
  get();
  get();
  writer.byte(OP.f64Ne);
  writer.byte(OP.select);
}
