/**
 * A node gives V8 a higher limit than the heap that it plans with. V8 limits pages, not objects, and aborts
 * the process at its limit. Values of 50 to 130 kB leave up to a third of each page unused, and so do the
 * gaps between values whose sizes change. Unused parts of pages need not be resident, so `--memory` has room
 * for them.
 *
 * V8 also derives from its limit when to collect, so `pacing.ts` does that for the planned heap.
 */
import { nodeFlag } from './node-flags.ts';

const MIB: number = 2 ** 20;
const LIMIT_FACTOR = 2;
export const OLD_SPACE_FLAG = '--max-old-space-size';

/**
 * Returns the flags for a planned heap of this size. V8 uses the second one, and the node reads the first.
 */
export function headroomFlags(heapMib: number): string[] {
  return [`${OLD_SPACE_FLAG}=${heapMib}`, `${OLD_SPACE_FLAG}=${LIMIT_FACTOR * heapMib}`];
}

const plannedMib = Number(nodeFlag(OLD_SPACE_FLAG)) / LIMIT_FACTOR;

/** The part of V8's limit above the planned heap. 0 in the library, whose application sets that limit. */
export const HEADROOM_BYTES: number = process.execArgv.join(' ').includes(headroomFlags(plannedMib).join(' '))
  ? (LIMIT_FACTOR - 1) * plannedMib * MIB
  : 0;
