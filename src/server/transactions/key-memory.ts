/**
 * Limits the heap that a manager uses for the keys of its open requests. A key's piece, version and reply are
 * objects that take many times as much memory as the key itself.
 */
import { keysOf } from '../../store/command.ts';
import { heapBytes } from '../../memory/heap.ts';
import { callsOf, type Request } from '../engine/request.ts';
import { busy, ERRORS, errorText } from '../errors.ts';

/** Estimated memory for each key, and for each condition or call without keys. */
export const KEY_BYTES = 512;
export const KEY_MEMORY_BYTES_MAX: number = Math.floor(heapBytes() / 6);

export function keyBytesOf(request: Request): number {
  let keys = request.kind === 'transaction' ? request.watches.length : 0;
  for (const { command, args } of callsOf(request))
    keys += command.controlsTransaction === true ? 1 : Math.max(1, keysOf(command, args).length);
  return keys * KEY_BYTES;
}

export class KeyMemory {
  #bytes = 0;

  /** Returns an error if the bytes do not fit. Otherwise the caller must release them. */
  reserve(bytes: number): string | null {
    if (bytes > KEY_MEMORY_BYTES_MAX)
      return errorText(ERRORS.requestTooLarge, { bytes: KEY_MEMORY_BYTES_MAX });
    if (this.#bytes + bytes > KEY_MEMORY_BYTES_MAX) return busy(this.#bytes);
    this.#bytes += bytes;
    return null;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }
}
