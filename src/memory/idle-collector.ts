/**
 * Returns memory to the operating system after a burst of load. V8 collects garbage only while the process
 * allocates, so an idle node would keep the memory of its last requests and of deleted keys.
 */
import { collect, collectSoon, heapUse } from './heap.ts';

const MIB: number = 2 ** 20;
const CHECK_EVERY_MS = 2000;
/** A process is idle while it uses less than this fraction of a core. */
const BUSY_SHARE = 1 / 10;
/**
 * Amounts of deleted data, of added data and of process growth that justify a collection. A collection also
 * discards compiled code, so the growth that any load causes is ignored.
 */
const DELETED_BYTES_MIN: number = 32 * MIB;
const ADDED_BYTES_MIN: number = 64 * MIB;
const GROWN_BYTES_MIN: number = 192 * MIB;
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

/** Runs until the returned timer is cleared. */
export function collectWhenIdle(data: Data): NodeJS.Timeout {
  let cpu = process.cpuUsage();
  let residentMin = process.memoryUsage.rss();
  let dataPeak = data.bytes;
  let dataMin = data.bytes;
  let residentExpected = Infinity;
  let attempts = 0;
  let checksToSkip = 0;
  return setInterval(() => {
    const { user, system } = process.cpuUsage(cpu);
    const resident = process.memoryUsage.rss();
    cpu = process.cpuUsage();
    residentMin = Math.min(residentMin, resident);
    dataPeak = Math.max(dataPeak, data.bytes);
    dataMin = Math.min(dataMin, data.bytes);
    if ((user + system) / 1000 > BUSY_SHARE * CHECK_EVERY_MS) return;
    const deleted = dataPeak - data.bytes;
    if (resident <= residentExpected || attempts === ATTEMPTS_MAX) residentExpected = Infinity;
    if (deleted >= DELETED_BYTES_MIN) {
      residentExpected = resident - deleted / 2;
      attempts = 0;
    } else if (resident - residentMin < GROWN_BYTES_MIN && data.bytes - dataMin < ADDED_BYTES_MIN) {
      checksToSkip -= 1;
      if (residentExpected === Infinity || checksToSkip > 0) return;
    }
    attempts += 1;
    checksToSkip = 2 ** attempts;
    if (data.bytes - data.packedBytes <= PAUSE_BYTES_MAX || heapUse().used <= PAUSE_HEAP_BYTES_MAX)
      collect('shrink');
    else collectSoon();
    residentMin = resident;
    dataPeak = dataMin = data.bytes;
  }, CHECK_EVERY_MS).unref();
}
