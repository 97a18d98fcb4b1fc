import { type ByteReader, copyBytes } from '../base/bytes.ts';

/**
 * A key with a string value, as it lies in the bytes of a snapshot. It is copied into its cell from there,
 * without a string or any other allocation: one object serves all records of a buffer.
 */
export class StoredString {
  readonly bytes: Buffer;
  version = 0;
  createVersion = 0;
  expiresAt = 0;
  lease = 0;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  get key(): string {
    return this.bytes.latin1Slice(this.keyAt, this.keyAt + this.keyLength);
  }

  get value(): string {
    return this.bytes.latin1Slice(this.valueAt, this.valueAt + this.valueLength);
  }

  /**
   * Reads the body of a string record, or of a collection record, whose value is the name of its type: see
   * `snapshot.ts`. The reader must be over the same bytes. `hasLeases`: whether the snapshot has format 8.
   */
  read(reader: ByteReader, hasLeases: boolean): void {
    this.version = reader.varint('a version');
    this.expiresAt = reader.varint('an expiry time');
    if (hasLeases) {
      const age = reader.varint('the age of a key');
      if (age > this.version) reader.fail(`corrupt snapshot: invalid age ${age} of a key`);
      this.createVersion = age === 0 ? 0 : this.version + 1 - age;
      this.lease = reader.varint('a lease');
    }
    this.keyLength = reader.skipString('a key');
    this.keyAt = this.bytes.length - reader.remaining - this.keyLength;
    this.valueLength = reader.skipString('a value');
    this.valueAt = this.bytes.length - reader.remaining - this.valueLength;
  }

  /** Copies the key and then the value. */
  copyTo(target: Buffer, at: number): void {
    copyBytes(this.bytes, this.keyAt, this.keyLength, target, at);
    copyBytes(this.bytes, this.valueAt, this.valueLength, target, at + this.keyLength);
  }
}
