/**
 * Reuses the buffers of requests and replies. V8 responds to off-heap garbage with collections of the whole
 * heap, which cost several times as much as sending the bytes.
 */
import { allocating } from '../memory/garbage.ts';

/** Buffers of other sizes are left to the garbage collector. */
export const POOLED_BYTES_MIN: number = 4 * 1024;
const POOLED_BYTES_MAX: number = 8 * 1024 * 1024;
/** The limit on spare buffers until {@link BufferPool.trim} sets one. */
const SPARE_BYTES_DEFAULT: number = 4 * 1024 * 1024;

interface SizeClass {
  readonly spares: Buffer[];
  /** How many of the spares were not needed since the last trim. */
  unused: number;
}

/** Rounds up to one of four sizes per doubling, which wastes at most a fifth of a buffer. */
function classSizeOf(bytes: number): number {
  const step = 1 << (29 - Math.clz32(bytes));
  return Math.ceil(bytes / step) * step;
}

function isPooled(bytes: number): boolean {
  return bytes >= POOLED_BYTES_MIN && bytes <= POOLED_BYTES_MAX;
}

export class BufferPool {
  readonly #classes = new Map<number, SizeClass>();
  #spareBytes = 0;
  #spareBytesMax = SPARE_BYTES_DEFAULT;

  get spareBytes(): number {
    return this.#spareBytes;
  }

  /** Returns a buffer of at least `bytes`, with arbitrary contents. Releasing it is optional. */
  acquire(bytes: number): Buffer {
    const size = isPooled(bytes) ? classSizeOf(bytes) : bytes;
    const sizeClass = this.#classes.get(size);
    const spare = sizeClass?.spares.pop();
    if (sizeClass === undefined || spare === undefined) {
      allocating(size);
      return Buffer.allocUnsafeSlow(size);
    }
    sizeClass.unused = Math.min(sizeClass.unused, sizeClass.spares.length);
    this.#spareBytes -= size;
    return spare;
  }

  /** Takes back an acquired buffer. Nothing may refer to its bytes any more. */
  release(buffer: Buffer): void {
    const size = buffer.length;
    if (!isPooled(size) || this.#spareBytes + size > this.#spareBytesMax) return;
    const sizeClass = this.#classes.get(size);
    if (sizeClass === undefined) this.#classes.set(size, { spares: [buffer], unused: 0 });
    else sizeClass.spares.push(buffer);
    this.#spareBytes += size;
  }

  /** Sets the limit. Drops the spares that exceed it, and those that were not needed since the last call. */
  trim(spareBytesMax: number = this.#spareBytesMax): void {
    this.#spareBytesMax = spareBytesMax;
    for (const [size, sizeClass] of this.#classes) {
      const excess = Math.ceil((this.#spareBytes - spareBytesMax) / size);
      this.#spareBytes -= size * sizeClass.spares.splice(0, Math.max(sizeClass.unused, excess)).length;
      sizeClass.unused = sizeClass.spares.length;
    }
  }
}

/** Shared by all connections. */
export const bufferPool: BufferPool = new BufferPool();
