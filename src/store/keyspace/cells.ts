/**
 * Memory for packed keys: cells of a few sizes in pages that the garbage collector does not look into.
 *
 * The cells of one size have no gaps, because the last one moves into the place of one that is freed. So
 * memory never fragments and needs no cleaning, and a page goes as soon as the data shrink.
 */

/** The number of a page in the high 16 bits, and of a cell in the low ones. 0 is no address. */
export type Address = number;

const CELL_BITS = 16;
const CELL_MASK: number = 2 ** CELL_BITS - 1;
const PAGES_MAX: number = 2 ** 16;
/** Pages grow with the data of their size. `memory/process-memory.ts` relies on the largest. */
const PAGE_BYTES_MAX: number = 2 * 2 ** 20;
const PAGE_CELLS_MIN = 4;
const CELL_BYTES_MIN: number = PAGE_BYTES_MAX / 2 ** CELL_BITS;

export class Page {
  readonly first: Address;
  readonly cellBytes: number;
  readonly capacity: number;
  readonly bytes: Buffer;
  /** The same memory, for numbers. */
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

/** The pages of one size of cells. All but the last are full. */
interface SizeClass {
  readonly pages: Page[];
  /** An emptied page, so that a key that comes and goes does not make a page each time. */
  spare: Page | undefined;
  cells: number;
}

/** The size of the cell for so many bytes: a multiple of 8, which wastes a 16th at most from 128 on. */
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
  /** By an 8th of the size. */
  readonly #classes: (SizeClass | undefined)[] = [];

  /** Whether the addresses are used up, at 128 GiB. */
  get isFull(): boolean {
    return this.#pages.length === PAGES_MAX && this.#freeNumbers.length === 0;
  }

  pageOf(address: Address): Page {
    return this.#pages[address >>> CELL_BITS] as Page;
  }

  /** Returns a cell with arbitrary contents. */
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

  /** Returns the former address of the cell that has moved to `address`; 0 if none has. */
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

  #drop({ first, bytes }: Page): void {
    this.#pages[first >>> CELL_BITS] = undefined;
    this.#freeNumbers.push(first >>> CELL_BITS);
    this.pageBytes -= bytes.length;
  }
}
