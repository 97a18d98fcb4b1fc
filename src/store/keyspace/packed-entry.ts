import { invariant } from '../base/invariant.ts';
import type { Collection, CollectionType, Expiring } from '../types/collection.ts';
import { collectionOf, PACKED_TYPES } from '../types/registry.ts';
import type { Value } from '../types/value.ts';
import type { Address } from '../base/cells.ts';
import { type Entry, HeapEntry } from './entry.ts';
import type { EntryTable } from './entry-table.ts';
import type { PackedTable } from './packed-table.ts';

/**
 * A handle to a packed (off-heap) key while a command uses it. Like a heap entry it always shows the key's
 * current state, so it follows the key when the key moves to another cell or to the heap.
 */
export class PackedEntry implements Entry {
  declare readonly table: PackedTable;
  declare readonly hash: number;
  declare private readonly heap: EntryTable;
  /** Read lazily from the cell. */
  declare private knownKey: string | undefined;
  declare private knownValue: string | Collection | undefined;
  /** The cell's address, and the table's change counter at the time when that address was valid. */
  declare private cell: Address;
  declare private changes: number;

  constructor(table: PackedTable, heap: EntryTable, address: Address, hash: number, key?: string) {
    // The fields are marked `declare` so that they are not first initialized to undefined. This saves time,
    // because the constructor runs for every command.
    this.table = table;
    this.hash = hash;
    this.heap = heap;
    this.knownKey = key;
    this.knownValue = undefined;
    this.cell = address;
    this.changes = table.changes;
  }

  /** 0 if the key is no longer packed. */
  get address(): Address {
    return this.changes === this.table.changes ? this.cell : this.findAgain();
  }

  /** The entry of a key that is no longer packed; an empty one if the key is gone. */
  get unpacked(): HeapEntry {
    return this.heap.get(this.key, this.hash) ?? new HeapEntry(this.key, '', 0);
  }

  get key(): string {
    return (this.knownKey ??= this.table.keyAt(this.address));
  }

  get value(): Value {
    return this.read(false);
  }

  /** `borrows`: see `PackedTable.collectionAt`. */
  read(borrows: boolean): Value {
    const { address, table } = this;
    if (address === 0) return this.unpacked.value;
    if (!table.hasCollection(address)) return (this.knownValue ??= table.valueAt(address));
    const at = this.openedAt;
    if (at !== -1) return table.opened[at]?.value as Value;
    return (this.knownValue ??= collectionOf(table.collectionAt(address, borrows)));
  }

  /** Whether the key is packed and its value is a string. */
  get isText(): boolean {
    const { address } = this;
    return address !== 0 && !this.table.hasCollection(address);
  }

  get type(): CollectionType {
    const { address, table } = this;
    if (address === 0) return this.unpacked.type;
    return table.hasCollection(address) ? (PACKED_TYPES[table.kindAt(address)] as CollectionType) : 'string';
  }

  get bytes(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.bytes : this.table.countedAt(address);
  }

  get savedBytes(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.savedBytes : this.table.savedAt(address);
  }

  get packedSince(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.packedSince : this.table.packedSinceAt(address);
  }

  get expiring(): Expiring | null {
    return this.address === 0 ? this.unpacked.expiring : null;
  }

  get expiresAt(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.expiresAt : this.table.expiryAt(address);
  }

  get version(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.version : this.table.versionAt(address);
  }

  set version(version: number) {
    const { address } = this;
    if (address === 0) this.unpacked.version = version;
    else this.table.setVersion(address, version);
  }

  get createVersion(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.createVersion : this.table.createVersionAt(address);
  }

  set createVersion(createVersion: number) {
    const { address } = this;
    if (address === 0) this.unpacked.createVersion = createVersion;
    else this.table.initialize(address, this.version, createVersion, this.usage);
  }

  get lease(): number {
    return this.address === 0 ? this.unpacked.lease : 0;
  }

  get usage(): number {
    const { address } = this;
    return address === 0 ? this.unpacked.usage : this.table.usageAt(address);
  }

  set usage(usage: number) {
    const { address } = this;
    if (address === 0) this.unpacked.usage = usage;
    else this.table.setUsage(address, usage);
  }

  /**
   * Call before the collection is changed. Until {@link close}, all handles to the key return the object that
   * this one returns, instead of reading the cell.
   */
  open(): this {
    this.table.opened.push({ key: this.key, value: this.value });
    return this;
  }

  /** Call before the cell is overwritten or freed. */
  close(): void {
    const { opened } = this.table;
    const at = this.openedAt;
    if (at === -1) return;
    if (at === opened.length - 1) opened.pop();
    else opened.splice(at, 1);
  }

  /** Records the key's new address, and its value if that is known. */
  placed(address: Address, value: Value | undefined): this {
    this.cell = address;
    this.knownValue = value;
    this.changes = this.table.changes;
    return this;
  }

  private get openedAt(): number {
    const { opened } = this.table;
    let at = opened.length - 1;
    while (at >= 0 && opened[at]?.key !== this.key) at--;
    return at;
  }

  private findAgain(): Address {
    invariant(this.knownKey !== undefined, 'the key table was modified during a scan');
    const address = this.table.find(this.knownKey, this.hash);
    return this.placed(address, this.isStillAt(address) ? this.knownValue : undefined).cell;
  }

  /** Whether the cell still holds the known collection, which the command may be about to change. */
  private isStillAt(address: Address): boolean {
    const { knownValue, table } = this;
    if (typeof knownValue !== 'object' || address === 0 || !table.hasCollection(address)) return false;
    const [known, stored] = [knownValue.pack?.(), table.collectionAt(address)];
    return (
      known?.kind === stored.kind &&
      known.isLarge === stored.isLarge &&
      known.elements.toString() === stored.elements
    );
  }
}
