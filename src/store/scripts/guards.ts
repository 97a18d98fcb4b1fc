/**
 * Corrections to the interpreter, as instructions that are inserted into its compiled code: checks that Lua
 * 5.1.5 lacks (see SECURITY.md), and the numbers of Redis's build for x86-64.
 *
 * A guard costs no steps and no memory. It has no effect unless its bit of the global `guarded` is set, so
 * one interpreter can also run older entries exactly as their releases did.
 */
import type { ScriptHost } from './host.ts';

const BIT = { checks: 1, numbers: 2 } as const;

/** Returns the value of `guarded` for a run. */
export function guardsOf({ isGuarded, hasRedisNumbers }: ScriptHost): number {
  return (isGuarded ? BIT.checks : 0) | (hasRedisNumbers ? BIT.numbers : 0);
}

export interface Guard {
  /** The instructions that precede the guard. They occur once in the module. */
  readonly after: readonly number[];
  /** Returns the guard's instructions. `guarded`: the instruction that pushes that global. */
  readonly code: (guarded: readonly number[]) => readonly number[];
}

const I32 = {
  add: 0x6a,
  sub: 0x6b,
  mul: 0x6c,
  and: 0x71,
  or: 0x72,
  eqz: 0x45,
  eq: 0x46,
  ne: 0x47,
  wrap: 0xa7,
} as const;
const F64 = { fromBits: 0xbf, abs: 0x99, lt: 0x63, toI32: 0xaa, toI64: 0xb0 } as const;
const BLOCK = [0x02, 0x40];
const LEAVE_OUTER = [0x0c, 1];
const IF = [0x04, 0x40];
const ELSE = 0x05;
const END = 0x0b;
const STORE = [0x36, 2, 0];
const I64_OR = 0x84;
const SELECT = 0x1b;
const ZERO = [0x41, 0];
const INT_MIN = [0x41, 0x80, 0x80, 0x80, 0x80, 0x78];
const LOWER_CASE = [0x41, 0x20, I32.or];
const LETTER_X = [0x41, 0xf8, 0];
const FLOAT_ZERO = [0x44, 0, 0, 0, 0, 0, 0, 0, 0];
const TWO_TO_THE_63 = [0x44, 0, 0, 0, 0, 0, 0, 0xe0, 0x43];
const masked = (guarded: readonly number[], bit: number): number[] => [...guarded, 0x41, bit, I32.and];
const get = (local: number): number[] => [0x20, local];
const tee = (local: number): number[] => [0x22, local];
const loadByte = (offset: number): number[] => [0x2d, 0, offset];

/** Locals of `luaB_unpack`. */
const UNPACK = { first: 1, distance: 2, last: 3 } as const;
/** The local of `luaD_precall` that points to the `Proto` of the called function. */
const PROTO = 11;
/** The local of `lua_tointeger` that holds the number. */
const NUMBER = 3;
/** The parameter of `frexp` that points to the exponent. */
const EXPONENT = 1;
/** Offsets in a `Proto`. */
const FIELD = { numparams: 73, isVararg: 74, maxstacksize: 75 } as const;

/**
 * CVE-2025-46817. `unpack` fails if `last - first` overflows, but not if only the number of results does,
 * which is one more. The guard makes it test the signs of both.
 */
const unpackRange: Guard = {
  after: [...BLOCK, ...get(UNPACK.last), ...get(UNPACK.first), I32.sub, ...tee(UNPACK.distance)],
  code: (guarded) => [...get(UNPACK.distance), ...masked(guarded, BIT.checks), I32.add, I32.or],
};

/**
 * CVE-2014-5461. A call of a function with variable arguments pushes nil for each missing parameter, below
 * the frame for which it has reserved space. The guard adds the parameters to that space.
 */
const varargStack: Guard = {
  after: [...tee(PROTO), ...loadByte(FIELD.maxstacksize)],
  code: (guarded) => {
    const applies = [
      ...get(PROTO),
      ...loadByte(FIELD.isVararg),
      ...ZERO,
      I32.ne,
      ...masked(guarded, BIT.checks),
      I32.and,
    ];
    return [...get(PROTO), ...loadByte(FIELD.numparams), ...applies, I32.mul, I32.add];
  },
};

/**
 * Lua's libraries read an `int` argument by converting the number to 64 bits, and keeping the lower 32. In
 * this 32-bit build, `lua_tointeger` returns -2^31 for every number out of range. The guard replaces that
 * result with the lower 32 bits. They are 0 for NaN and from 2^63 on, where x86-64 converts to -2^63.
 */
const wrappedInteger: Guard = {
  after: [...get(NUMBER), F64.toI32, ...LEAVE_OUTER, END, ...INT_MIN],
  code: (guarded) => {
    const fits = [...get(NUMBER), F64.abs, ...TWO_TO_THE_63, F64.lt];
    const wrapped = [...get(NUMBER), ...FLOAT_ZERO, ...fits, SELECT, F64.toI64, I32.wrap];
    return [...wrapped, ...masked(guarded, BIT.numbers), I32.eqz, SELECT];
  },
};

/**
 * For an infinity or NaN, `frexp` stores no exponent, so `math.frexp` would return whatever is on the C
 * stack. The guard stores 0, as Redis's C library does.
 */
const infiniteExponent: Guard = {
  after: [I64_OR, F64.fromBits, ELSE],
  code: (guarded) => [...masked(guarded, BIT.numbers), ...IF, ...get(EXPONENT), ...ZERO, ...STORE, END],
};

/**
 * If `strtod` stops at an `x`, Lua tries `strtoul`, which in this build takes a bare `0x` for 0. The guard
 * skips that attempt, because `strtod` reads all valid hexadecimal numbers.
 */
const barePrefix: Guard = {
  after: [...LOWER_CASE, ...LETTER_X, I32.eq],
  code: (guarded) => [...masked(guarded, BIT.numbers), I32.eqz, I32.and],
};

export const GUARDS: readonly Guard[] = [
  unpackRange,
  varargStack,
  wrappedInteger,
  infiniteExponent,
  barePrefix,
];
