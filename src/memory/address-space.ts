import { readFileSync } from 'node:fs';

/** Whether `ulimit -v` or `ulimit -d` is set. These limits also count memory that is reserved but unused. */
export function isAddressSpaceLimited(): boolean {
  try {
    return /^Max (?:address space|data size) +\d/m.test(readFileSync('/proc/self/limits', 'latin1'));
  } catch {
    // Only Linux has this file.
    return false;
  }
}
