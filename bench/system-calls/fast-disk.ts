/**
 * Loaded into a node with `--import`: it behaves as if every direct write took no time, however slow the disk
 * and strace are. A write that takes longer than 1 ms costs about two more system calls.
 */
import { WAIT_MS_MAX } from '../../src/wal/write-thread.ts';
import { hookDirectWrites } from '../../test/support/faults/disk-faults.ts';

hookDirectWrites('performance.now = () => 0; return write();');
const { wait } = Atomics;
Atomics.wait = (array, at, value, ms) =>
  // Naps wait on the value 0, and must keep their timeout.
  wait(array as Int32Array, at, value as number, value !== 0 && ms === WAIT_MS_MAX ? undefined : ms);
