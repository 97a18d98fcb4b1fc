/** Finds the dumps that would crash some servers: see the disputed lengths in `store/rdb/packed.ts`. */
import { FormatError } from '../../store/base/bytes.ts';
import { KIND } from '../../store/rdb/kinds.ts';
import { decompress } from '../../store/rdb/lzf.ts';
import { mayHaveDisputedString } from '../../store/rdb/packed.ts';
import {
  COMPRESSED,
  DumpReader,
  readCount,
  readInt64,
  readString,
  readUnsigned,
} from '../../store/rdb/primitives.ts';
import { DISPUTED_BYTES_MIN } from '../../store/types/listpack.ts';
import { STREAMS } from './extents.ts';

/** The most by which decompression multiplies a size. */
const EXPANSION_MAX = 88;

/** The kinds with one listpack. Hash templates and sets whose members expire are always encoded anew. */
const SINGLE: readonly number[] = [
  KIND.hashListpack,
  KIND.sortedSetListpack,
  KIND.setListpack,
  KIND.hashAbsoluteListpack,
  KIND.hashDeadlinesListpack,
];

/** Is much faster than decoding the dump, and is rarely true without reason. */
export function mayBeDisputed(dump: string): boolean {
  const kind = dump.charCodeAt(0);
  const hasNodes = kind === KIND.listListpacks || STREAMS.includes(kind);
  if (dump.length * EXPANSION_MAX < DISPUTED_BYTES_MIN || !(hasNodes || SINGLE.includes(kind))) return false;
  const reader = new DumpReader(Buffer.from(dump, 'latin1').subarray(1));
  try {
    if (kind === KIND.hashDeadlinesListpack) readInt64(reader, 'the earliest expiry time');
    for (let left = hasNodes ? readCount(reader, 'the number of nodes', 1) : 1; left > 0; left--) {
      if (kind === KIND.listListpacks) readUnsigned(reader, 'the kind of a node');
      else if (hasNodes) readString(reader, 'the ID of a node');
      if (mayBeDisputedListpack(reader)) return true;
    }
    return false;
  } catch (error) {
    if (error instanceof FormatError) return false;
    throw error;
  }
}

function mayBeDisputedListpack(reader: DumpReader): boolean {
  if (reader.peek() !== COMPRESSED) return mayHaveDisputedString(readString(reader, 'a listpack'));
  reader.byte('an encoding');
  const size = readCount(reader, 'a compressed length', 1);
  const length = Number(readUnsigned(reader, 'a length'));
  const compressed = reader.view(size, 'a listpack');
  if (length < DISPUTED_BYTES_MIN) return false;
  const listpack = decompress(compressed, length);
  return listpack !== null && mayHaveDisputedString(listpack);
}
