/** Measures V8's heap and triggers garbage collections. */
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { resourceLimits } from 'node:worker_threads';
import { oldGenerationBytes } from './heap-size.ts';
import { nodeFlag, processFlag } from './node-flags.ts';
import { memorySeenByNode } from './process-memory.ts';
import { HEADROOM_BYTES } from './headroom.ts';
import { type Sweepable, Sweeper } from './sweeper.ts';

const MIB: number = 2 ** 20;
/** Allocating this much off-heap starts a collection. The memory is never touched. */
const PRESSURE_BYTES: number = 80 * MIB;
/**
 * Without this flag, V8 aborts a process after four full collections in quick succession that leave 80 % of
 * the heap alive, forced ones included. A request on a full node may legitimately take that much.
 */
const USE_WHOLE_HEAP = '--no-detect-ineffective-gcs-near-heap-limit';
/** Each failed attempt means that another thread has just obtained its own `gc`. */
const EXPOSE_ATTEMPTS_MAX = 100;
const YOUNG_SPACES: ReadonlySet<string> = new Set(['new_space', 'new_large_object_space']);

/** Worst-case page bytes per object byte: only two strings of 88 kB fit into a page of 256 KiB. */
export const PAGES_PER_BYTE = 1.5;

/** Result of the full collections of this process or worker. */
export interface Collected {
  /** Full collections since the first call of {@link watchCollections}. */
  readonly count: number;
  /** Size of the live objects after the last one, in bytes. */
  readonly aliveBytes: number;
}

type GarbageCollector = (options?: object) => void;

let collected: Collected = { count: 0, aliveBytes: 0 };
let observer: PerformanceObserver | null = null;
let sweeper: Sweeper | undefined;
let exposedGc: GarbageCollector | undefined;

/** Bytes of the old generation, where data live. V8 allows {@link HEADROOM_BYTES} more. */
export function heapBytes(): number {
  const { maxYoungGenerationSizeMb: workerYoungMib, maxOldGenerationSizeMb = 0 } = resourceLimits;
  const limit = getHeapStatistics().heap_size_limit;
  const facts = { limit, memory: memorySeenByNode(), workerYoungMib, flag: nodeFlag };
  const bytes = oldGenerationBytes(facts) - HEADROOM_BYTES;
  // Flags of the process override the limits of a worker, even if the worker does not see them.
  const mayMissFlags =
    workerYoungMib !== undefined &&
    limit !== (workerYoungMib + maxOldGenerationSizeMb) * MIB &&
    nodeFlag('--max-semi-space-size') === undefined;
  return mayMissFlags ? Math.min(bytes, oldGenerationBytes({ ...facts, flag: processFlag })) : bytes;
}

/**
 * Returns the usage of the old generation: bytes of objects, garbage included, and bytes of the pages that
 * hold them. `young`: bytes of younger objects, which may still be promoted.
 */
export function heapUse(): { readonly used: number; readonly pages: number; readonly young: number } {
  let [used, pages, young] = [0, 0, 0];
  for (const { space_name, space_used_size, space_size } of getHeapSpaceStatistics()) {
    if (YOUNG_SPACES.has(space_name)) {
      young += space_used_size;
      continue;
    }
    used += space_used_size;
    pages += space_size;
  }
  return { used, pages, young };
}

/** Bytes of the pages that both generations use. */
export function heapPages(): number {
  return getHeapStatistics().total_heap_size;
}

/** Off-heap bytes that objects hold, including garbage: buffers, and strings of 1 MB or more. */
export function outsideBytes(): number {
  return getHeapStatistics().external_memory;
}

export function lastCollected(): Collected {
  return collected;
}

export function watchCollections(): void {
  if (observer !== null) return;
  collected = { count: 0, aliveBytes: heapUse().used };
  observer = new PerformanceObserver((list) => {
    if (!list.getEntries().some(isFullCollection)) return;
    collected = { count: collected.count + 1, aliveBytes: heapUse().used };
    sweeper?.sweepSoon();
  });
  observer.observe({ entryTypes: ['gc'] });
}

/** Sweeps `memory` after each blocking collection, and after those that {@link watchCollections} sees. */
export function sweepAfterCollections(memory: Sweepable): void {
  sweeper = new Sweeper(memory);
}

/** Makes V8 start an incremental collection. */
export function collectSoon(): void {
  try {
    void new ArrayBuffer(PRESSURE_BYTES);
  } catch {
    // The allocation failed. V8 still collects when it has to.
  }
}

/** Makes V8 abort the process only when the heap is exhausted. Applies to all threads. */
export function useWholeHeap(): void {
  if (nodeFlag(USE_WHOLE_HEAP) === undefined) setFlagsFromString(USE_WHOLE_HEAP);
}

/** Runs a blocking full collection. `shrink` also compacts the heap and releases free pages. */
export function collect(pages: 'keep' | 'shrink' = 'keep'): void {
  const gc = garbageCollector();
  useWholeHeap();
  sweeper?.clearKeptObjects();
  if (pages === 'keep') gc();
  else gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
  collected = { count: collected.count + 1, aliveBytes: heapUse().used };
  sweeper?.sweepNow();
}

/** Collects the young generation, which takes about a millisecond. */
export function collectYoung(): void {
  garbageCollector()({ type: 'minor' });
}

function garbageCollector(): GarbageCollector {
  exposedGc ??= gcOfNewContext();
  if (exposedGc !== undefined) return exposedGc;
  // The flag applies to all threads, so another one may turn it off before the context is created.
  for (let left = EXPOSE_ATTEMPTS_MAX; left > 0 && exposedGc === undefined; left--) {
    setFlagsFromString('--expose-gc');
    exposedGc = gcOfNewContext();
  }
  setFlagsFromString('--no-expose-gc');
  if (exposedGc === undefined) throw new Error('V8 does not expose gc(); start Node without --expose-gc-as');
  return exposedGc;
}

/** V8 reads `--expose-gc` when it creates a context, so the application's own context gets no `gc`. */
function gcOfNewContext(): GarbageCollector | undefined {
  return runInNewContext('globalThis.gc') as GarbageCollector | undefined;
}

/** Whether an observed entry is a full collection. Node's types omit the `detail` of such entries. */
function isFullCollection(entry: object): boolean {
  const { detail } = entry as { readonly detail?: { readonly kind: number } };
  return detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}
