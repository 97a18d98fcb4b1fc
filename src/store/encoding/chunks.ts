/** A byte queue that is filled with chunks of any size, and read in chunks of other sizes. */
export class Chunks {
  #chunks: Buffer[] = [];
  #length = 0;
  #offset = 0;
  /** Number of bytes pushed since the last `detach`. */
  #borrowed = 0;

  /** Number of bytes in the queue. */
  get length(): number {
    return this.#length;
  }

  /** Number of bytes taken so far. */
  get offset(): number {
    return this.#offset;
  }

  /** Number of bytes that can be read without copying. */
  get contiguous(): number {
    return this.#chunks[0]?.length ?? 0;
  }

  /** The caller must not change the bytes before it has called `detach`. */
  push(bytes: Buffer): void {
    if (bytes.length === 0) return;
    this.#chunks.push(bytes);
    this.#length += bytes.length;
    this.#borrowed += bytes.length;
  }

  /** Copies what is left of the pushed chunks, so that their owner can reuse them. */
  detach(): void {
    for (let at = this.#chunks.length - 1; at >= 0 && this.#borrowed > 0; at--) {
      const copy = Buffer.from(this.#chunks[at] as Buffer);
      this.#chunks[at] = copy;
      this.#borrowed -= copy.length;
    }
    this.#borrowed = 0;
  }

  /** Returns the first `count` bytes without taking them. The queue must have that many. */
  peek(count: number): Buffer {
    const first = this.#chunks[0];
    if (first !== undefined && first.length >= count) return first.subarray(0, count);
    // Keep the concatenated buffer, so that peeking again is free and the bytes are not copied repeatedly.
    const joined = Buffer.concat(this.#chunks, count);
    let [whole, left] = [0, count];
    for (const chunk of this.#chunks) {
      if (chunk.length > left) break;
      left -= chunk.length;
      whole++;
    }
    if (left > 0) this.#chunks[whole] = (this.#chunks[whole] as Buffer).subarray(left);
    if (count > 0) this.#chunks.splice(0, whole, joined);
    return joined;
  }

  /** Takes the first `count` bytes. The queue must have that many. */
  take(count: number): Buffer {
    const taken = this.peek(count);
    const first = this.#chunks[0];
    if (first !== undefined && first.length > count) this.#chunks[0] = first.subarray(count);
    else this.#chunks.shift();
    this.#length -= count;
    this.#offset += count;
    return taken;
  }
}
