/**
 * A few kilobytes outside the heap: the entries of a stream node, or a chunk of a mutable string. Forks share
 * blocks, so only the garbage collector knows when one is free.
 *
 * A block starts in a buffer of its own, which is cheap to collect if it dies young. But glibc cannot release
 * the memory between small buffers that survive. So a node moves each block into compacted pages (see
 * `keyspace/block-pages.ts`) once it is no longer among the newest. The library leaves blocks where they are.
 * Replies, charges and counted sizes never depend on where a block is.
 */
import { cellBytesFor } from '../base/cells.ts';

export const YOUNG_BLOCKS_MAX = 512;
/** Only a stream that was restored from a Redis with larger nodes has longer blocks. */
const MOVED_BYTES_MAX: number = 64 * 1024;

interface Pages {
  /** Moves a block into the pages. Returns false if they are full. */
  adopt(block: Block): boolean;
}

let pages: Pages | null = null;
/** A ring of the blocks that have yet to move. */
const young: (Block | null)[] = Array.from({ length: YOUNG_BLOCKS_MAX }, () => null);
let nextSlot = 0;
/** The number of slots before `nextSlot` that may hold a block. */
let usedSlots = 0;
/** By size: a buffer that a block has left, for the next block. */
const spares = new Map<number, Buffer | null>();

export class Block {
  /** The block's location. **Creating any block, or calling the meter, may change it.** */
  bytes: Buffer;
  offset = 0;
  readonly length: number;
  readonly #slot: number = nextSlot;

  /** The content is uninitialized. */
  constructor(length: number) {
    this.length = length;
    if (pages === null || length > MOVED_BYTES_MAX) {
      // Not from Node's pool, because a slice would keep the whole pool in memory.
      this.bytes = Buffer.allocUnsafeSlow(length);
      return;
    }
    promote(nextSlot);
    const size = cellBytesFor(length);
    this.bytes = spares.get(size) ?? Buffer.allocUnsafeSlow(size);
    spares.set(size, null);
    young[nextSlot] = this;
    nextSlot = (nextSlot + 1) % YOUNG_BLOCKS_MAX;
    if (usedSlots < YOUNG_BLOCKS_MAX) usedSlots++;
  }

  /** Returns the block's bytes, which are valid for as long as its location is. */
  view(): Buffer {
    const { bytes, offset, length } = this;
    return bytes.length === length ? bytes : bytes.subarray(offset, offset + length);
  }

  /** Hints that the block will soon be garbage, and is not worth moving. Forks can still use it. */
  retire(): void {
    if (young[this.#slot] === this) young[this.#slot] = null;
  }
}

function promote(slot: number): void {
  const block = young[slot] ?? null;
  if (block === null) return;
  young[slot] = null;
  const { bytes } = block;
  if (pages?.adopt(block) === true) spares.set(bytes.length, bytes);
}

/** Call when a fork becomes a key of its own, which will keep the blocks that the original retires. */
export function promoteYoungBlocks(): void {
  for (; usedSlots > 0; usedSlots--) promote((nextSlot + YOUNG_BLOCKS_MAX - usedSlots) % YOUNG_BLOCKS_MAX);
}

/** Sets the pages for all stores of this process. */
export function moveBlocksTo(target: Pages | null): void {
  pages = target;
  young.fill(null);
}
