/**
 * Keeps long-lived blocks (see `types/block.ts`) in cells, which have no gaps. A cell refers to its block
 * weakly, and a sweep frees the cells whose blocks have been collected. So a cell is never freed while a
 * key, a snapshot or the undo log can reach it. When that happens depends on the garbage collector, so no
 * result may depend on it.
 */
import { type Address, Cells, type Page } from '../base/cells.ts';
import type { Block } from '../types/block.ts';

/** A step of a sweep frees at most this many cells, and starts no page after it has visited as many. */
const STEP_CELLS = 4096;

export class BlockPages {
  readonly #cells = new Cells((page) => this.#release(page));
  /** The block of each used cell. */
  readonly #blocks = new Map<Page, WeakRef<Block>[]>();
  readonly #unswept = new Set<Page>();

  /** Bytes of all pages. */
  get bytes(): number {
    return this.#cells.pageBytes;
  }

  adopt(block: Block): boolean {
    if (this.#cells.isFull) return false;
    const address = this.#cells.allocate(block.length);
    const page = this.#cells.pageOf(address);
    page.bytes.set(block.bytes, page.offsetOf(address));
    place(block, page, address);
    this.#blocksOf(page).push(new WeakRef(block));
    return true;
  }

  /** Call after a full garbage collection. */
  startSweep(): void {
    // A sweep runs backwards, so that no dead cell is copied into a gap.
    for (const page of [...this.#blocks.keys()].reverse()) this.#unswept.add(page);
  }

  /** Returns whether another step is needed. */
  sweepStep(): boolean {
    let left = STEP_CELLS;
    for (const page of this.#unswept) {
      if (left <= 0) return true;
      const blocks = this.#blocksOf(page);
      for (let at = blocks.length - 1; at >= 0; at--) {
        while (at < blocks.length && blocks[at]?.deref() === undefined) {
          if (left-- <= 0) return true;
          this.#free(page, at);
        }
      }
      left -= blocks.length;
      this.#unswept.delete(page);
    }
    return false;
  }

  /** The last cell of the same size takes the place of the freed one. */
  #free(page: Page, at: number): void {
    const address = page.first | at;
    const from = this.#cells.free(address);
    const last = this.#blocksOf(from === 0 ? page : this.#cells.pageOf(from)).pop() as WeakRef<Block>;
    if (from === 0) return;
    this.#blocksOf(page)[at] = last;
    const block = last.deref();
    if (block !== undefined) place(block, page, address);
  }

  #blocksOf(page: Page): WeakRef<Block>[] {
    let blocks = this.#blocks.get(page);
    if (blocks === undefined) this.#blocks.set(page, (blocks = []));
    return blocks;
  }

  #release(page: Page): void {
    this.#blocks.delete(page);
    this.#unswept.delete(page);
    // Frees the memory now, instead of after a second collection. Reusing the page would save page faults,
    // but V8 collects only after new allocations, so the garbage would grow with each sweep.
    (page.bytes.buffer as ArrayBuffer).transfer(0);
  }
}

function place(block: Block, page: Page, address: Address): void {
  block.bytes = page.bytes;
  block.offset = page.offsetOf(address);
}
