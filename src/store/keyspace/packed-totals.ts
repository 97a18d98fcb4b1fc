import { FORMAT_OF } from '../entry-format.ts';
import { uncountedAsObjects } from '../types/collection.ts';
import { DataSize } from './data-size.ts';

/**
 * The sizes of the keys in cells. Until an upgrade is finalized, other members may store some of them as
 * objects, and the leader must accept no more than fits there.
 */
export class PackedTotals {
  readonly size: DataSize = new DataSize();
  /** The sums of `bytesOf` over the keys that members pack from format 9 on, and from format 10 on. */
  #documentBytes = 0;
  #largerBytes = 0;
  #extraBytes = 0;

  /** `sign`: -1 to remove the key. `elements`: their number. For the rest, see {@link DataSize.add}. */
  addCollection(
    sign: 1 | -1,
    bytes: number,
    saved: number,
    packedSince: number,
    kind: number,
    elements: number,
  ): void {
    this.size.add(sign * bytes, (sign * saved) | 0, packedSince);
    if (packedSince === FORMAT_OF.packedDocuments) this.#documentBytes += sign * bytes;
    if (packedSince !== FORMAT_OF.packingByTotalSize) return;
    this.#largerBytes += sign * bytes;
    this.#extraBytes += sign * uncountedAsObjects(kind, elements);
  }

  /** Returns the part of the size that every member of a cluster at this version packs. */
  packedByAll(format: number): number {
    if (format < FORMAT_OF.packedSizes) return 0;
    return (
      this.size.inFormat(format) -
      (format < FORMAT_OF.packedDocuments ? this.#documentBytes : 0) -
      (format < FORMAT_OF.packingByTotalSize ? this.#largerBytes : 0)
    );
  }

  /** Returns how much more than its size the rest may take on a member. */
  extraAsObjects(format: number): number {
    return format < FORMAT_OF.packingByTotalSize ? this.#extraBytes : 0;
  }
}
