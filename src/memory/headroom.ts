/**
 * A node gives V8 a higher limit than the heap that it plans with. V8 limits pages, not objects, and aborts
 * the process at its limit. Values of 50 to 130 kB leave up to a third of each page unused, and so do the
 * gaps between values whose sizes change. Unused parts of pages need not be resident, so `--memory` has room
 * for them.
 *
 * V8 also derives from its limit when to collect, so `pacing.ts` does that for the planned heap.
 */

const MIB: number = 2 ** 20;
const LIMIT_FACTOR = 2;
/** Tells the node's process the size of the planned heap in MiB. It is not a setting. */
const VARIABLE = 'INTERNAL_KVORUM_HEAP_MIB';

/** Returns the flag, which must follow all others, and the environment for a planned heap of this size. */
export function headroomFor(heapMib: number): {
  readonly flag: string;
  readonly env: Record<string, string>;
} {
  return { flag: `--max-old-space-size=${LIMIT_FACTOR * heapMib}`, env: { [VARIABLE]: `${heapMib}` } };
}

const plannedMib = Number(process.env[VARIABLE]);

/** The part of V8's limit above the planned heap. 0 in the library, whose application sets that limit. */
export const HEADROOM_BYTES: number =
  process.execArgv.at(-1) === headroomFor(plannedMib).flag ? (LIMIT_FACTOR - 1) * plannedMib * MIB : 0;
