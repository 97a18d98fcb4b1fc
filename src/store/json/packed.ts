/**
 * A small JSON value as one byte string, which takes about as much memory as its text.
 *
 * ```
 * value   := head payload                     head: 4 bits of tag, and 12 bits of the payload's length
 * payload := characters                       of a string; none for null, false and true
 *          | i8 | i32 | digits | f64          of a number
 *          | size:u16 bytes:u16 item*         of a container; `bytes` as in `Container`
 * item    := [name] value                     a name is a string value
 * ```
 *
 * A command decodes only the values that its path visits, and a change copies the bytes around them. The
 * bytes never leave the process, but their length is what a document counts as from log format 9 on.
 */
import { writeLatin1 } from '../base/latin1.ts';
import { Builder, Container, type Json, memoryOf, memoryOfAll, NAME_BYTES } from './value.ts';

/** The limits of a packed value: its length, its size as objects, and the size of each container in it. */
const PACKED_BYTES_MAX = 2048;
const OBJECT_BYTES_MAX: number = 16 * 1024;
const MEMBERS_MAX = 64;
const ELEMENTS_MAX = 128;

const TAG = {
  null: 0,
  false: 1,
  true: 2,
  integer: 3,
  digits: 4,
  float: 5,
  string: 6,
  array: 7,
  object: 8,
} as const;
const FLOAT_BYTES = 8;
const LENGTH_BITS = 12;
const LENGTH_MASK: number = 2 ** LENGTH_BITS - 1;
/** Offsets within a value. */
const PAYLOAD = 2;
const SIZE = 2;
const BYTES = 4;
const ITEMS = 6;
/** From this length on, a substring keeps the whole original string in memory in V8. */
const SLICED_MIN = 13;

/** Holds one result at a time: reading a packed value overwrites it. */
const work = Buffer.allocUnsafeSlow(PACKED_BYTES_MAX);

/** Returns null if the value is too large. */
export function packJson(value: Json): string | null {
  if (memoryOf(value) > OBJECT_BYTES_MAX || lengthOf(value) > PACKED_BYTES_MAX) return null;
  return value instanceof PackedContainer ? value.packed : work.latin1Slice(0, writeValue(0, value));
}

/** Returns the value that starts at the offset `at`. Takes O(1) for a container. */
export function packedValueAt(text: string, at: number): Json {
  const tag = tagAt(text, at);
  if (tag >= TAG.array) return new PackedContainer(text, at);
  if (tag <= TAG.true) return tag === TAG.null ? null : tag === TAG.true;
  if (tag === TAG.string) return stringAt(text, at);
  const payload = text.slice(at + PAYLOAD, endOf(text, at));
  if (tag === TAG.digits) return BigInt(payload);
  writeBytes(0, payload);
  return tag === TAG.float ? work.readDoubleLE(0) : BigInt(work.readIntBE(0, payload.length));
}

class PackedContainer extends Container {
  readonly isNamed: boolean;
  readonly size: number;
  readonly bytes: number;
  readonly #text: string;
  readonly #start: number;
  /** The item that was found last, so that visiting all items in order takes linear time. */
  #position = 0;
  #offset: number;

  constructor(text: string, start: number) {
    super();
    this.isNamed = tagAt(text, start) === TAG.object;
    this.size = wordAt(text, start + SIZE);
    this.bytes = wordAt(text, start + BYTES);
    this.#text = text;
    this.#start = start;
    this.#offset = start + ITEMS;
  }

  get packed(): string {
    return this.#text.slice(this.#start, endOf(this.#text, this.#start));
  }

  at(position: number): Json {
    return position < this.size ? packedValueAt(this.#text, this.#valueOffset(position)) : null;
  }

  nameAt(position: number): string {
    return this.isNamed && position < this.size ? stringAt(this.#text, this.#itemOffset(position)) : '';
  }

  positionOf(name: string): number {
    const text = this.#text;
    for (let position = 0; this.isNamed && position < this.size; position++) {
      const at = this.#itemOffset(position);
      if (endOf(text, at) === at + PAYLOAD + name.length && text.startsWith(name, at + PAYLOAD))
        return position;
    }
    return -1;
  }

  forEach(visit: (value: Json, position: number) => void): void {
    for (let position = 0; position < this.size; position++) visit(this.at(position), position);
  }

  with(position: number, value: Json): Container {
    const at = this.#valueOffset(position);
    const grown = memoryOf(value) - this.#memoryAt(position);
    return (
      this.#replaced(at, endOf(this.#text, at), [value], 0, grown) ?? unpacked(this).with(position, value)
    );
  }

  without(position: number): Container {
    return this.spliced(position, 1, []);
  }

  withMember(name: string, value: Json): Container {
    const end = endOf(this.#text, this.#start);
    const grown = NAME_BYTES + name.length + memoryOf(value);
    return this.#replaced(end, end, [name, value], 1, grown) ?? unpacked(this).withMember(name, value);
  }

  spliced(from: number, count: number, added: readonly Json[]): Container {
    const start = this.#itemOffset(from);
    let grown = memoryOfAll(added);
    for (let position = from; position < from + count; position++)
      grown -= this.#memoryAt(position) + (this.isNamed ? NAME_BYTES + this.nameAt(position).length : 0);
    return (
      this.#replaced(start, this.#itemOffset(from + count), added, added.length - count, grown) ??
      unpacked(this).spliced(from, count, added)
    );
  }

  /**
   * Returns a copy with `values` in place of the bytes from `from` to before `to`, or null if it would be too
   * large. `items` and `grown`: the changes of `size` and of `bytes`.
   */
  #replaced(
    from: number,
    to: number,
    values: readonly Json[],
    items: number,
    grown: number,
  ): Container | null {
    const size = this.size + items;
    const bytes = this.bytes + grown;
    if (bytes > OBJECT_BYTES_MAX || size > (this.isNamed ? MEMBERS_MAX : ELEMENTS_MAX)) return null;
    const before = this.#text.slice(this.#start + ITEMS, from);
    const after = this.#text.slice(to, endOf(this.#text, this.#start));
    let length = ITEMS + before.length + after.length;
    for (const value of values) length += lengthOf(value);
    if (length > PACKED_BYTES_MAX) return null;
    let end = writeBytes(ITEMS, before);
    for (const value of values) end = writeValue(end, value);
    writeContainerHead(0, this.isNamed, size, bytes, writeBytes(end, after));
    return new PackedContainer(work.latin1Slice(0, length), 0);
  }

  #memoryAt(position: number): number {
    return memoryOf(this.at(position));
  }

  #valueOffset(position: number): number {
    const at = this.#itemOffset(position);
    return this.isNamed ? endOf(this.#text, at) : at;
  }

  /** `position` may be `size`, for the end of the last item. */
  #itemOffset(position: number): number {
    if (position < this.#position) {
      this.#position = 0;
      this.#offset = this.#start + ITEMS;
    }
    let at = this.#offset;
    for (let left = (position - this.#position) * (this.isNamed ? 2 : 1); left > 0; left--)
      at = endOf(this.#text, at);
    this.#position = position;
    return (this.#offset = at);
  }
}

/** Converts nested containers too, because each would keep the whole byte string in memory. */
function unpacked(container: Container): Container {
  const builder = new Builder(container.isNamed);
  container.forEach((value, position) =>
    builder.add(container.nameAt(position), value instanceof Container ? unpacked(value) : value),
  );
  return builder.finish();
}

/** Returns the length of the packed value, or Infinity if it has a container with too many items. */
function lengthOf(value: Json): number {
  if (typeof value === 'string') return PAYLOAD + value.length;
  if (typeof value === 'number') return PAYLOAD + FLOAT_BYTES;
  if (typeof value === 'bigint') return PAYLOAD + (integerBytes(Number(value)) || String(value).length);
  if (value instanceof PackedContainer) return value.packed.length;
  return value instanceof Container ? containerLength(value) : PAYLOAD;
}

function containerLength(container: Container): number {
  const { isNamed } = container;
  if (container.size > (isNamed ? MEMBERS_MAX : ELEMENTS_MAX)) return Infinity;
  let length = ITEMS;
  container.forEach((value, position) => {
    length += lengthOf(value) + (isNamed ? PAYLOAD + container.nameAt(position).length : 0);
  });
  return length;
}

/** Returns 0 if the integer is stored as digits. */
function integerBytes(integer: number): number {
  return integer === (integer << 24) >> 24 ? 1 : integer === (integer | 0) ? 4 : 0;
}

/** Writes a value to `work`. This and the next functions return the offset after what they wrote. */
function writeValue(at: number, value: Json): number {
  const payload = at + PAYLOAD;
  if (typeof value === 'string') return writeHead(at, TAG.string, writeBytes(payload, value));
  if (typeof value === 'number') return writeHead(at, TAG.float, work.writeDoubleLE(value, payload));
  if (typeof value === 'bigint') {
    const bytes = integerBytes(Number(value));
    if (bytes === 0) return writeHead(at, TAG.digits, writeBytes(payload, String(value)));
    return writeHead(at, TAG.integer, work.writeIntBE(Number(value), payload, bytes));
  }
  if (value instanceof PackedContainer) return writeBytes(at, value.packed);
  if (!(value instanceof Container))
    return writeHead(at, value === null ? TAG.null : value ? TAG.true : TAG.false, payload);
  const { isNamed, size } = value;
  let end = at + ITEMS;
  for (let position = 0; position < size; position++) {
    if (isNamed) end = writeValue(end, value.nameAt(position));
    end = writeValue(end, value.at(position));
  }
  return writeContainerHead(at, isNamed, size, value.bytes, end);
}

function writeBytes(at: number, bytes: string): number {
  writeLatin1(work, at, bytes);
  return at + bytes.length;
}

function writeContainerHead(at: number, isNamed: boolean, size: number, bytes: number, end: number): number {
  writeWord(at + SIZE, size);
  writeWord(at + BYTES, bytes);
  return writeHead(at, isNamed ? TAG.object : TAG.array, end);
}

function writeHead(at: number, tag: number, end: number): number {
  writeWord(at, (tag << LENGTH_BITS) | (end - at - PAYLOAD));
  return end;
}

function writeWord(at: number, word: number): void {
  work[at] = word >> 8;
  work[at + 1] = word;
}

function wordAt(text: string, at: number): number {
  return (text.charCodeAt(at) << 8) | text.charCodeAt(at + 1);
}

function tagAt(text: string, at: number): number {
  return wordAt(text, at) >> LENGTH_BITS;
}

function endOf(text: string, at: number): number {
  return at + PAYLOAD + (wordAt(text, at) & LENGTH_MASK);
}

function stringAt(text: string, at: number): string {
  const characters = text.slice(at + PAYLOAD, endOf(text, at));
  return characters.length < SLICED_MIN ? characters : work.latin1Slice(0, work.latin1Write(characters, 0));
}
