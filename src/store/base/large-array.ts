/**
 * An array in chunks. It has no maximum length, and growing it never copies more than one chunk, whereas a
 * plain array briefly needs 2.5 times its memory. Unlike a `Tree`, it finds an element in constant time.
 */
const CHUNK_BITS = 12;
const CHUNK_MASK: number = (1 << CHUNK_BITS) - 1;

export class LargeArray<Element> {
  readonly #chunks: Element[][] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  get(index: number): Element | undefined {
    return index < this.#length ? this.#chunkOf(index)[index & CHUNK_MASK] : undefined;
  }

  /** Replaces an existing element. */
  set(index: number, element: Element): void {
    this.#chunkOf(index)[index & CHUNK_MASK] = element;
  }

  push(element: Element): void {
    (this.#chunks[this.#length++ >>> CHUNK_BITS] ??= []).push(element);
  }

  pop(): Element | undefined {
    if (this.#length === 0) return undefined;
    const last = --this.#length;
    if (this.#chunks.length > (last >>> CHUNK_BITS) + 1) this.#chunks.pop();
    return this.#chunkOf(last).pop();
  }

  /** Filters the elements in place. */
  retain(isKept: (element: Element) => boolean): void {
    let kept = 0;
    for (const chunk of this.#chunks)
      for (const element of chunk) if (isKept(element)) this.set(kept++, element);
    while (this.#length > kept) this.pop();
  }

  #chunkOf(index: number): Element[] {
    return this.#chunks[index >>> CHUNK_BITS] as Element[];
  }
}
