/**
 * Checks that Lua 5.1.5 lacks, as instructions that are inserted into its compiled code. See SECURITY.md.
 *
 * A guard costs no steps and no memory. It reads the global `guarded`, and has no effect while that is 0, so
 * one interpreter can also run older entries exactly as their releases did.
 */

export interface Guard {
  /** The instructions that precede the guard. They occur once in the module. */
  readonly after: readonly number[];
  /** Returns the guard's instructions. `guarded`: the instruction that pushes 1 or 0. */
  readonly code: (guarded: readonly number[]) => readonly number[];
}

const I32 = { add: 0x6a, sub: 0x6b, mul: 0x6c, and: 0x71, or: 0x72, ne: 0x47 } as const;
const BLOCK = [0x02, 0x40];
const ZERO = [0x41, 0];
const get = (local: number): number[] => [0x20, local];
const tee = (local: number): number[] => [0x22, local];
const loadByte = (offset: number): number[] => [0x2d, 0, offset];

/** Locals of `luaB_unpack`. */
const UNPACK = { first: 1, distance: 2, last: 3 } as const;
/** The local of `luaD_precall` that points to the `Proto` of the called function. */
const PROTO = 11;
/** Offsets in a `Proto`. */
const FIELD = { numparams: 73, isVararg: 74, maxstacksize: 75 } as const;

/**
 * CVE-2025-46817. `unpack` fails if `last - first` overflows, but not if only the number of results does,
 * which is one more. The guard makes it test the signs of both.
 */
const unpackRange: Guard = {
  after: [...BLOCK, ...get(UNPACK.last), ...get(UNPACK.first), I32.sub, ...tee(UNPACK.distance)],
  code: (guarded) => [...get(UNPACK.distance), ...guarded, I32.add, I32.or],
};

/**
 * CVE-2014-5461. A call of a function with variable arguments pushes nil for each missing parameter, below
 * the frame for which it has reserved space. The guard adds the parameters to that space.
 */
const varargStack: Guard = {
  after: [...tee(PROTO), ...loadByte(FIELD.maxstacksize)],
  code: (guarded) => {
    const applies = [...get(PROTO), ...loadByte(FIELD.isVararg), ...ZERO, I32.ne, ...guarded, I32.and];
    return [...get(PROTO), ...loadByte(FIELD.numparams), ...applies, I32.mul, I32.add];
  },
};

export const GUARDS: readonly Guard[] = [unpackRange, varargStack];
