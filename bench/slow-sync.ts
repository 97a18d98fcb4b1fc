/**
 * Loaded into a node with `--import`: every sync of its disk takes `KVORUM_BENCH_SYNC_MS` milliseconds more.
 */
import { slowDownDisk } from '../test/support/faults/disk-faults.ts';

await slowDownDisk(Number(process.env['KVORUM_BENCH_SYNC_MS']));
