/** Stops a node whose data on disk does not fit in its heap. */
import type { FitCheck } from '../../memory/fit-check.ts';
import { memoryFor } from '../../memory/process-memory.ts';

const MIB: number = 2 ** 20;

export class TooMuchDataError extends Error {
  override readonly name = 'TooMuchDataError';
}

/** Throws a {@link TooMuchDataError} if the heap is full. See {@link FitCheck.neededHeap}. */
export function assertDataFits(
  fitCheck: FitCheck,
  data: string,
  share: number,
  read: { readonly bytes: number; readonly packedBytes: number },
): void {
  const heap = fitCheck.neededHeap(share, read.bytes, read.packedBytes);
  if (heap === null) return;
  const percent = Math.floor(share * 100);
  throw new TooMuchDataError(
    `${data} on this node's disk does not fit in its memory, which is full after ${percent} % of it. ` +
      `Start the node with --memory ${memoryFor(heap) / MIB}mb or more. If the data has shrunk, run SAVE on it before you lower that again`,
  );
}
