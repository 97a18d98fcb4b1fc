/**
 * A slab allocator for packed keys and blocks, which are stored outside the V8 heap. Each takes one cell.
 * Cells come in a few size classes, in pages that the garbage collector does not scan.
 *
 * The cells of a size class have no gaps, because the last cell is moved into the place of a freed one. So
 * memory never fragments and needs no compaction, and pages are released as soon as the data shrinks.
 */

/** The page number in the high 16 bits, and the cell number in the low 16 bits. 0 is the null address. */
export type Address = number;

const CELL_BITS = 16;
const CELL_MASK: number = 2 ** CELL_BITS - 1;
const PAGES_MAX: number = 2 ** 16;
/** New pages get larger as their size class grows. `memory/process-memory.ts` relies on this maximum. */
const PAGE_BYTES_MAX: number = 2 * 2 ** 20;
const PAGE_CELLS_MIN = 4;
const CELL_BYTES_MIN: number = PAGE_BYTES_MAX / 2 ** CELL_BITS;

export class Page {
  readonly first: Address;
  readonly cellBytes: number;
  readonly capacity: number;
  readonly bytes: Buffer;
  /** A view of the page's memory for reading and writing numbers. */
  readonly numbers: DataView;
  used = 0;

  constructor(number: number, cellBytes: number, capacity: number) {
    this.first = number << CELL_BITS;
    this.cellBytes = cellBytes;
    this.capacity = capacity;
    this.bytes = Buffer.allocUnsafeSlow(cellBytes * capacity);
    this.numbers = new DataView(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length);
  }

  offsetOf(address: Address): number {
    return (address & CELL_MASK) * this.cellBytes;
  }
}

/** The pages that hold cells of one size. All but the last are full. */
interface SizeClass {
  readonly pages: Page[];
  /**
   * An empty page kept in reserve, so that repeatedly adding and deleting a key does not allocate a page each
   * time.
   */
  spare: Page | undefined;
  cells: number;
}

/**
 * Returns the cell size for this many bytes: a multiple of 8, which wastes at most 1/16 for 128 bytes or
 * more.
 */
export function cellBytesFor(bytes: number): number {
  const step = Math.max(8, 1 << (27 - Math.clz32(bytes | CELL_BYTES_MIN)));
  return Math.max(CELL_BYTES_MIN, (bytes + step - 1) & -step);
}

export class Cells {
  /** Bytes of all pages, and of the cells in use. */
  pageBytes = 0;
  usedBytes = 0;
  readonly #pages: (Page | undefined)[] = [undefined];
  readonly #freeNumbers: number[] = [];
  /** Indexed by cell size / 8. */
  readonly #classes: (SizeClass | undefined)[] = [];
  readonly #onDropped: ((page: Page) => void) | undefined;

  constructor(onDropped?: (page: Page) => void) {
    this.#onDropped = onDropped;
  }

  /** Whether the addresses are used up, at 128 GiB. */
  get isFull(): boolean {
    return this.#pages.length === PAGES_MAX && this.#freeNumbers.length === 0;
  }

  pageOf(address: Address): Page {
    return this.#pages[address >>> CELL_BITS] as Page;
  }

  /** Returns an uninitialized cell. */
  allocate(bytes: number): Address {
    const cellBytes = cellBytesFor(bytes);
    const sized = (this.#classes[cellBytes >> 3] ??= { pages: [], spare: undefined, cells: 0 });
    let page = sized.pages.at(-1);
    if (page === undefined || page.used === page.capacity) {
      page = sized.spare ?? this.#newPage(cellBytes, sized.cells);
      sized.spare = undefined;
      sized.pages.push(page);
    }
    sized.cells++;
    this.usedBytes += cellBytes;
    return page.first | page.used++;
  }

  /** Frees a cell. Returns the former address of the cell that was moved into its place, or 0 if none was. */
  free(address: Address): Address {
    const page = this.pageOf(address);
    const { cellBytes } = page;
    const sized = this.#classes[cellBytes >> 3] as SizeClass;
    const lastPage = sized.pages.at(-1) as Page;
    const last = lastPage.first | --lastPage.used;
    const from = lastPage.offsetOf(last);
    if (last !== address) lastPage.bytes.copy(page.bytes, page.offsetOf(address), from, from + cellBytes);
    sized.cells--;
    this.usedBytes -= cellBytes;
    if (sized.spare !== undefined && 2 * lastPage.used <= lastPage.capacity) {
      this.#drop(sized.spare);
      sized.spare = undefined;
    }
    if (lastPage.used === 0) sized.spare = sized.pages.pop();
    return last === address ? 0 : last;
  }

  #newPage(cellBytes: number, cells: number): Page {
    const capacity = Math.min(Math.max(PAGE_CELLS_MIN, cells >>> 1), Math.ceil(PAGE_BYTES_MAX / cellBytes));
    const number = this.#freeNumbers.pop() ?? this.#pages.length;
    const page = new Page(number, cellBytes, capacity);
    this.#pages[number] = page;
    this.pageBytes += page.bytes.length;
    return page;
  }

  #drop(page: Page): void {
    const { first, bytes } = page;
    this.#pages[first >>> CELL_BITS] = undefined;
    this.#freeNumbers.push(first >>> CELL_BITS);
    this.pageBytes -= bytes.length;
    this.#onDropped?.(page);
  }
}
