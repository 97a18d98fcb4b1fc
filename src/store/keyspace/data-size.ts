/**
 * What keys count as. A collection counts at its packed size from the log format on in which every member
 * packs it. Before, it must count as it does on members of older releases, which store it as objects.
 */
import { FORMAT_OF } from '../entry-format.ts';

/** Returns what one key counts as. For the parameters, see {@link DataSize.add}. */
export function countedBytes(format: number, bytes: number, saved: number, packedSince: number): number {
  return format >= packedSince ? bytes - saved : bytes;
}

/** The size of a set of keys in every log format, so that an upgrade need not visit them. */
export class DataSize {
  /** The sum of `uncountedBytesOf`. */
  uncounted = 0;
  #bytes = 0;
  #savedBySmall = 0;
  #savedByDocuments = 0;
  #savedByLarger = 0;

  /**
   * Adds the `bytesOf` and `savedBytesOf` of a key, which are negative to remove it, by its `packedSinceOf`.
   */
  add(bytes: number, saved = 0, packedSince = 0): void {
    this.#bytes += bytes;
    if (saved === 0) return;
    if (packedSince === FORMAT_OF.packedSizes) this.#savedBySmall += saved;
    else if (packedSince === FORMAT_OF.packedDocuments) this.#savedByDocuments += saved;
    else this.#savedByLarger += saved;
  }

  inFormat(format: number): number {
    return (
      this.#bytes -
      (format >= FORMAT_OF.packedSizes ? this.#savedBySmall : 0) -
      (format >= FORMAT_OF.packedDocuments ? this.#savedByDocuments : 0) -
      (format >= FORMAT_OF.packingByTotalSize ? this.#savedByLarger : 0)
    );
  }

  copyFrom(other: DataSize): this {
    this.uncounted = other.uncounted;
    this.#bytes = other.#bytes;
    this.#savedBySmall = other.#savedBySmall;
    this.#savedByDocuments = other.#savedByDocuments;
    this.#savedByLarger = other.#savedByLarger;
    return this;
  }
}
