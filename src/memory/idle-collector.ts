/**
 * Gives memory back to the operating system when a burst is over. V8 collects garbage only while the process
 * allocates, so a node at rest would keep what its last requests and its deleted keys took.
 */
import { collect, collectSoon } from './heap.ts';

const MIB: number = 2 ** 20;
const LOOK_EVERY_MS = 2000;
/** A process is at rest while it uses less than this share of a core. */
const BUSY_SHARE = 1 / 10;
/**
 * Deleted data, and growth of the process, that are worth a collection. It costs compiled code too, so the
 * memory that any load takes is left alone.
 */
const DELETED_BYTES_MIN: number = 32 * MIB;
const GROWN_BYTES_MIN: number = 192 * MIB;
/** With more data on the heap a collection is made in steps, which gives less back but is no stall. */
const PAUSE_BYTES_MAX: number = 8 * MIB;

/** The size of the data by their own count, and the part of it outside of the heap. */
interface Data {
  readonly bytes: number;
  readonly packedBytes: number;
}

/** Runs until the returned timer is cleared. */
export function collectWhenIdle(data: Data): NodeJS.Timeout {
  let cpu = process.cpuUsage();
  let residentLeast = process.memoryUsage.rss();
  let dataMost = data.bytes;
  return setInterval(() => {
    const { user, system } = process.cpuUsage(cpu);
    const resident = process.memoryUsage.rss();
    cpu = process.cpuUsage();
    residentLeast = Math.min(residentLeast, resident);
    dataMost = Math.max(dataMost, data.bytes);
    if ((user + system) / 1000 > BUSY_SHARE * LOOK_EVERY_MS) return;
    if (resident - residentLeast < GROWN_BYTES_MIN && dataMost - data.bytes < DELETED_BYTES_MIN) return;
    if (data.bytes - data.packedBytes <= PAUSE_BYTES_MAX) collect('shrink');
    else collectSoon();
    residentLeast = resident;
    dataMost = data.bytes;
  }, LOOK_EVERY_MS).unref();
}
