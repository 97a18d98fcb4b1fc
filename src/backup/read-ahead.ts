/** Reads consecutive files while an earlier one is in use, so that their round trips overlap. */
import type { ByteStream } from './file.ts';

/** The files after the next one pause while all together hold more than this. */
export const READ_AHEAD_BYTES_MAX: number = 32 * 1024 * 1024;

/**
 * Yields each file with its complete content, in order. An error is thrown when it is the turn of its file.
 * `parallel`: how many files are read or held at once.
 */
export async function* readAhead<File>(
  files: readonly File[],
  open: (file: File) => Promise<ByteStream>,
  parallel: number,
  bytesMax: number = READ_AHEAD_BYTES_MAX,
): AsyncGenerator<[File, Uint8Array[]], void, void> {
  const reads: Promise<Uint8Array[]>[] = [];
  let [next, heldBytes] = [0, 0];
  let advanced = Promise.withResolvers<void>();
  const advanceTo = (position: number): void => {
    next = position;
    advanced.resolve();
    advanced = Promise.withResolvers();
  };
  const mustPause = (position: number): boolean => position > next && heldBytes > bytesMax;
  const read = async (file: File, position: number): Promise<Uint8Array[]> => {
    const pieces: Uint8Array[] = [];
    for await (const piece of await open(file)) {
      pieces.push(piece);
      heldBytes += piece.length;
      while (mustPause(position)) await advanced.promise;
      if (position < next) break;
    }
    return pieces;
  };
  try {
    for (const [at, file] of files.entries()) {
      for (let position = at + reads.length; position < Math.min(files.length, at + parallel); position++) {
        if (mustPause(position)) break;
        const reading = read(files[position] as File, position);
        reading.catch(() => {});
        reads.push(reading);
      }
      const pieces = (await reads.shift()) ?? [];
      yield [file, pieces];
      for (const piece of pieces) heldBytes -= piece.length;
      advanceTo(at + 1);
    }
  } finally {
    advanceTo(Infinity);
    await Promise.allSettled(reads);
  }
}
