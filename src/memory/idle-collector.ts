/**
 * Returns memory to the operating system after a burst of load. V8 collects garbage only while the process
 * allocates, so an idle node would keep the memory of its last requests and of deleted keys.
 *
 * A node compacts packed values, streams, bitmaps, HyperLogLogs and Bloom filters, so the memory of deleted
 * ones is free for values of any type. The library does not compact them. The changes for watchers are
 * released later: eleven idle minutes after a listing over HTTP. So is the index of keys, if memory is short.
 */
import { collect, collectSoon, heapUse } from './heap.ts';
import { residentBytes } from './process-memory.ts';

const MIB: number = 2 ** 20;
const CHECK_EVERY_MS = 2000;
/** A process is idle while it uses less than this fraction of a core. */
const BUSY_SHARE = 1 / 10;
/**
 * Amounts of deleted data, of added data and of process growth that justify a collection at once.
 */
const DELETED_BYTES_MIN: number = 32 * MIB;
const ADDED_BYTES_MIN: number = 64 * MIB;
const GROWN_BYTES_MIN: number = 192 * MIB;
/**
 * A load leaves 10 to 20 MiB of working memory behind. A collection takes about 0.1 s, and discards
 * optimized code that takes seconds to compile again. Neither light traffic nor a short pause should pay for
 * that. So the load must have taken `busyMs` of CPU time or added
 * `addedBytes` of data, the process must have grown by `grownBytes`, and it must have used less than `share`
 * of a core for `checks` checks in a row.
 */
const AFTER_LOAD = {
  addedBytes: 16 * 2 ** 20,
  grownBytes: 8 * 2 ** 20,
  busyMs: 1000,
  share: 1 / 20,
  checks: 30,
} as const;
/**
 * A collection blocks only if little data is on the heap, or if the whole heap is small. Otherwise it is
 * incremental, which frees less memory.
 */
const PAUSE_BYTES_MAX: number = 8 * MIB;
const PAUSE_HEAP_BYTES_MAX: number = 40 * MIB;
/**
 * A snapshot may still hold deleted data. Until half of its size is freed, the collection is repeated with
 * exponential backoff, up to this many attempts.
 */
const ATTEMPTS_MAX = 6;

/** The size of the data as the store counts it, and the part of it that is off-heap. */
interface Data {
  readonly bytes: number;
  readonly packedBytes: number;
}

let isRequested = false;

/** Call after releasing much memory that does not count as data. */
export function collectWhenNextIdle(): void {
  isRequested = true;
}

/** Runs until the returned timer is cleared. */
export function collectWhenIdle(data: Data): NodeJS.Timeout {
  let cpu = process.cpuUsage();
  let residentMin = residentBytes();
  let dataPeak = data.bytes;
  let dataMin = data.bytes;
  let residentExpected = Infinity;
  let attempts = 0;
  let checksToSkip = 0;
  let busyMs = 0;
  let quietChecks = 0;
  return setInterval(() => {
    const { user, system } = process.cpuUsage(cpu);
    const resident = residentBytes();
    cpu = process.cpuUsage();
    residentMin = Math.min(residentMin, resident);
    dataPeak = Math.max(dataPeak, data.bytes);
    dataMin = Math.min(dataMin, data.bytes);
    const cpuMs = (user + system) / 1000;
    quietChecks = cpuMs > AFTER_LOAD.share * CHECK_EVERY_MS ? 0 : quietChecks + 1;
    if (quietChecks === 0) busyMs += cpuMs;
    if (cpuMs > BUSY_SHARE * CHECK_EVERY_MS) return;
    const hasLoadEnded =
      quietChecks >= AFTER_LOAD.checks &&
      (busyMs >= AFTER_LOAD.busyMs || data.bytes - dataMin >= AFTER_LOAD.addedBytes);
    const grownMin = hasLoadEnded ? AFTER_LOAD.grownBytes : GROWN_BYTES_MIN;
    const deleted = dataPeak - data.bytes;
    if (resident <= residentExpected || attempts === ATTEMPTS_MAX) residentExpected = Infinity;
    if (deleted >= DELETED_BYTES_MIN) {
      residentExpected = resident - deleted / 2;
      attempts = 0;
    } else if (!isRequested && resident - residentMin < grownMin && data.bytes - dataMin < ADDED_BYTES_MIN) {
      checksToSkip -= 1;
      if (residentExpected === Infinity || checksToSkip > 0) return;
    }
    isRequested = false;
    attempts += 1;
    checksToSkip = 2 ** attempts;
    if (data.bytes - data.packedBytes <= PAUSE_BYTES_MAX || heapUse().used <= PAUSE_HEAP_BYTES_MAX)
      collect('shrink');
    else collectSoon();
    residentMin = resident;
    busyMs = 0;
    dataPeak = dataMin = data.bytes;
  }, CHECK_EVERY_MS).unref();
}
