/**
 * The content of an archived log file: consecutive committed entries.
 *
 * ```
 * entry := length:u32  batch        no batch for entries that only concern Raft
 * ```
 */
import { type Entry, EntryType } from '../raft/types.ts';
import { timeOfBatch } from '../store/encoding/batch.ts';
import { Chunks } from '../store/encoding/chunks.ts';
import { decrypted } from './encryption.ts';
import { decodeFile, type Header, type ByteStream, FileCheck } from './file.ts';

const LENGTH_BYTES = 4;
const NO_BATCH = new Uint8Array(0);

/** Returns one chunk, because each costs its reader a promise. */
export function encodeEntries(entries: readonly Entry[]): [Buffer] {
  const batches = entries.map(({ type, payload }) => (type === EntryType.batch ? payload : NO_BATCH));
  const bytes = Buffer.allocUnsafeSlow(batches.reduce((sum, { length }) => sum + LENGTH_BYTES + length, 0));
  let at = 0;
  for (const batch of batches) {
    bytes.set(batch, bytes.writeUInt32LE(batch.length, at));
    at += LENGTH_BYTES + batch.length;
  }
  return [bytes];
}

/** Returns the time of the last batch as Unix time in ms; 0 if there is none. */
export function timeOfEntries(entries: readonly Entry[]): number {
  const last = entries.findLast(({ type }) => type === EntryType.batch);
  return last === undefined ? 0 : timeOfBatch(last.payload);
}

/**
 * Reads a whole file. `batches`: one for each entry from `header.first` on; `null` for one without writes.
 */
export async function readEntries(
  name: string,
  file: ByteStream,
): Promise<{ header: Header; batches: (Buffer | null)[] }> {
  const input = new Chunks();
  const batches: (Buffer | null)[] = [];
  const check = new FileCheck(name, 'log');
  for await (const block of decodeFile(check, decrypted(name, file))) {
    input.push(block);
    while (input.length >= LENGTH_BYTES) {
      const length = input.peek(LENGTH_BYTES).readUInt32LE();
      if (input.length < LENGTH_BYTES + length) break;
      const batch = input.take(LENGTH_BYTES + length).subarray(LENGTH_BYTES);
      batches.push(length === 0 ? null : batch);
    }
  }
  return { header: check.finish(), batches };
}
