/**
 * A process that writes numbered keys into a store, sixteen at a time, and prints the numbers whose promises
 * have resolved.
 */
import { type Compression, open } from 'kvorum';

const [directory = '', first = '0', compression = 'none'] = process.argv.slice(2);
const store = await open({
  directory,
  persistence: 'hybrid',
  snapshotBytes: 20_000,
  snapshotCompression: compression as Compression,
  valueCompression: compression as Compression,
  valueCompressionMinSize: 1,
});
let next = Number(first);
await Promise.all(
  Array.from({ length: 16 }, async () => {
    for (;;) {
      const number = next++;
      await store.set(`k${number}`, `v${number}`.repeat(50));
      // Synchronous, so that every printed number arrives even if this process is killed.
      process.stdout.write(`${number}\n`);
    }
  }),
);
