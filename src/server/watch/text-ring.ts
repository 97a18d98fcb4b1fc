/**
 * The keys and values of the newest changes. Short ones are copied into a ring of bytes: as strings they
 * would live just long enough for the garbage collector to move each of them twice.
 */

/** A key and a value that are longer together stay strings. */
const SHORT_BYTES_MAX = 4096;
const NO_VALUE = -1;

/** Slots are filled in turn, and only the oldest or the newest one is emptied. */
export class TextRing {
  readonly #bytes: Buffer;
  #end = 0;
  /** For each slot: its offset, the length of its key, and that of its value. */
  readonly #places: Int32Array;
  readonly #long = new Map<number, { readonly key: string; readonly value: string | null }>();

  /** `bytes`: the most that all slots hold together. */
  constructor(slots: number, bytes: number) {
    // Room for the gap that is left when the ring begins anew, and for one change beyond the limit.
    this.#bytes = Buffer.allocUnsafeSlow(Math.ceil(bytes) + 2 * SHORT_BYTES_MAX);
    this.#places = new Int32Array(3 * slots);
  }

  put(slot: number, key: string, value: string | null): void {
    this.#places[3 * slot + 1] = key.length;
    this.#places[3 * slot + 2] = value === null ? NO_VALUE : value.length;
    const size = this.#sizeOf(slot);
    if (size > SHORT_BYTES_MAX) return void this.#long.set(slot, { key, value });
    if (this.#end + size > this.#bytes.length) this.#end = 0;
    this.#places[3 * slot] = this.#end;
    this.#bytes.latin1Write(key, this.#end);
    if (value !== null) this.#bytes.latin1Write(value, this.#end + key.length);
    this.#end += size;
  }

  /** Returns the bytes that the slot held. */
  empty(slot: number, which: 'oldest' | 'newest'): number {
    const size = this.#sizeOf(slot);
    if (size > SHORT_BYTES_MAX) this.#long.delete(slot);
    else if (which === 'newest') this.#end -= size;
    return size;
  }

  keyAt(slot: number): string {
    const from = this.#places[3 * slot] ?? 0;
    return (
      this.#long.get(slot)?.key ?? this.#bytes.latin1Slice(from, from + (this.#places[3 * slot + 1] ?? 0))
    );
  }

  valueAt(slot: number): string | null {
    const length = this.#places[3 * slot + 2] ?? NO_VALUE;
    if (length === NO_VALUE) return null;
    const from = (this.#places[3 * slot] ?? 0) + (this.#places[3 * slot + 1] ?? 0);
    return this.#long.get(slot)?.value ?? this.#bytes.latin1Slice(from, from + length);
  }

  #sizeOf(slot: number): number {
    return (this.#places[3 * slot + 1] ?? 0) + Math.max(0, this.#places[3 * slot + 2] ?? 0);
  }
}
