/** Classes of all collections. A new data type needs a class in `types/` and a line here. */
import {
  type Collection,
  type CollectionClass,
  type CollectionType,
  PACKED_KIND,
  type PackedValue,
} from './collection.ts';
import { Hash } from './hash.ts';
import { Bytes } from './bytes.ts';
import { BloomFilter } from './bloom.ts';
import { List } from './list.ts';
import { Lock } from './lock.ts';
import { SortedSet } from './sorted-set.ts';
import { CompressedString } from './compressed-string.ts';
import { MemberSet } from './set.ts';
import { Stream } from './stream.ts';
import { JsonDocument } from './json.ts';

/** Name of compressed strings in snapshots, where `string` is the name of mutable strings. */
const PACKED = 'packed';

const CLASSES: Readonly<Partial<Record<CollectionType | typeof PACKED, CollectionClass<Collection>>>> = {
  string: Bytes,
  [PACKED]: CompressedString,
  'MBbloom--': BloomFilter,
  'ReJSON-RL': JsonDocument,
  list: List,
  hash: Hash,
  zset: SortedSet,
  set: MemberSet,
  stream: Stream,
  lock: Lock,
};

/** The name of the collection's class in snapshots. */
export function nameOf(collection: Collection): string {
  return collection instanceof CompressedString ? PACKED : collection.type;
}

/** The type of each of {@link PACKED_KIND}. */
export const PACKED_TYPES: readonly CollectionType[] = ['list', 'hash', 'set', 'set', 'zset', 'ReJSON-RL'];

/** Returns a collection that works on the packed form, without decoding it. */
export function collectionOf(packed: PackedValue): Collection {
  switch (packed.kind) {
    case PACKED_KIND.list:
      return new List(packed);
    case PACKED_KIND.hash:
      return new Hash(packed);
    case PACKED_KIND.zset:
      return new SortedSet(packed);
    case PACKED_KIND.document:
      return JsonDocument.ofPacked(packed);
    default:
      return new MemberSet(packed);
  }
}

/** Makes an empty collection of the class with this {@link nameOf}. Undefined if there is none. */
export function newCollection(name: string): Collection | undefined {
  const Class = Object.hasOwn(CLASSES, name) ? CLASSES[name as keyof typeof CLASSES] : undefined;
  return Class === undefined ? undefined : new Class();
}
