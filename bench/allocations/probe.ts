/** Loaded into a node with `--import`: at SIGUSR2, prints the bytes allocated since the last signal. */
import { GCProfiler, getHeapStatistics } from 'node:v8';

/** Bytes of the heap and of buffers, garbage included. */
function heldBytes(): number {
  const statistics = getHeapStatistics();
  return statistics.used_heap_size + statistics.external_memory;
}

const collections = new GCProfiler();
collections.start();
let held = heldBytes();

process.on('SIGUSR2', () => {
  let allocated = heldBytes() - held;
  for (const { beforeGC, afterGC } of collections.stop().statistics) {
    const [before, after] = [beforeGC.heapStatistics, afterGC.heapStatistics];
    allocated += before.usedHeapSize + before.externalMemory - after.usedHeapSize - after.externalMemory;
  }
  process.stdout.write(`allocated ${allocated}\n`);
  collections.start();
  held = heldBytes();
});
