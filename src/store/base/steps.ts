/**
 * The prices of common operations for `Meter.work`, in steps of one to two nanoseconds. They decide what a
 * log entry does, so change them only with a new entry format. `test/support/steps/main.ts` compares them
 * with CPU time.
 *
 * A command pays for the elements and bytes that it visits. For example, ZUNIONSTORE of two sets with 100,000
 * members each takes about 650 million steps. The empty parts of a bitmap that was built with SETBIT,
 * BITFIELD or BITOP cost almost nothing. A request pays only once for counting a large HyperLogLog, unless it
 * changes it.
 */
import { meter } from './meter.ts';

/** Running a command, apart from what it visits. */
const COMMAND_STEPS = 500;
/** Any argument may be a key. Charging for lookups here keeps the meter out of GET and SET. */
const ARGUMENT_STEPS = 250;
const ARGUMENT_BYTE_STEPS = 3;
/** Passing over an element in a loop. */
export const VISIT_STEPS = 40;
/** Adding an element to a list, an array or a tree at a known position. */
export const APPEND_STEPS = 150;
/** Finding a key in the keyspace. */
const KEY_STEPS = 250;
/** Up to this size, a collection may be searched linearly. */
const LINEAR_SIZE_MAX = 128;
const COMPARISON_STEPS = 50;
/** Bytes that native code copies or compares in one step. */
export const COPIED_PER_STEP = 4;
/** A shorter sort ends within a heartbeat, and reporting its progress would double its time. */
const LONG_SORT_MIN = 100_000;

export function commandSteps(args: readonly string[]): number {
  let bytes = 0;
  for (let at = 1; at < args.length; at++) bytes += (args[at] as string).length;
  return COMMAND_STEPS + ARGUMENT_STEPS * args.length + ARGUMENT_BYTE_STEPS * bytes;
}

export function keySteps(key: string): number {
  return KEY_STEPS + 2 * key.length;
}

/** Finding an element among `size` others. A search in a large tree is slowed down by cache misses. */
export function searchSteps(size: number, name = ''): number {
  const bits = 32 - Math.clz32(size);
  return 40 + 2 * name.length + (size <= LINEAR_SIZE_MAX ? 2 * size : 2 * bits * bits);
}

/**
 * Sorting `count` elements, with `bytes` in the strings that are compared. The real number of comparisons
 * must not be charged, because it depends on the version of V8.
 */
export function sortSteps(count: number, bytes = 0): number {
  return (32 - Math.clz32(count)) * (COMPARISON_STEPS * count + bytes / (2 * COPIED_PER_STEP));
}

/** Sorts in place and reports the progress. The caller charges {@link sortSteps}. */
export function sortWithProgress<E>(elements: E[], compare: (a: E, b: E) => number): E[] {
  if (elements.length < LONG_SORT_MIN) return elements.sort(compare);
  return elements.sort((a, b) => {
    meter.progress(COMPARISON_STEPS);
    return compare(a, b);
  });
}
