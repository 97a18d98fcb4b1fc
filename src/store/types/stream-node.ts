/**
 * The nodes of a stream, each with up to a hundred entries. Nodes save memory, because entries share the
 * field names of their node. XTRIM with `~` removes only whole nodes, so a node must end where it does in
 * Redis: after {@link NODE_ENTRIES_MAX} entries, including deleted ones, or after {@link NODE_BYTES_MAX}.
 */
import { meter } from '../base/meter.ts';
import {
  DISPUTED_BYTES_MIN,
  hasDisputedLength,
  integerBytes,
  LISTPACK_BYTES,
  stringBytes,
} from './listpack.ts';
import { StreamEntries, type StreamEntry } from './stream-entries.ts';
import { distances, type StreamId } from './stream-id.ts';

/** Redis's `stream-node-max-entries` and `stream-node-max-bytes`. */
export const NODE_ENTRIES_MAX = 100;
const NODE_BYTES_MAX = 4096;

/** Approximate memory of a node's objects and ids, and of the bookkeeping for its buffer. */
const NODE_OVERHEAD_BYTES = 560;
/** Memory of a copy of a node that shares its block, including its holes and the task to shrink it. */
const COPY_BYTES = 512;

/**
 * An ownership mark for copy-on-write. A stream changes only the nodes and groups that have its own mark, and
 * copies others first. Groups also account for their memory here.
 */
export interface Owner {
  groupBytes: number;
}

/** The contents of a node, as snapshots and dumps have them. */
export interface NodeState extends Pick<StreamNode, 'first' | 'last' | 'deleted' | 'listpackBytes'> {
  readonly fields: readonly string[];
  readonly entries: readonly StreamEntry[];
}

let hasMetDisputed = false;

/**
 * Whether any stream of this process has ever had a string of a disputed length. This only saves a search:
 * it differs between nodes, so no command may depend on it.
 */
export function hasMetDisputedString(): boolean {
  return hasMetDisputed;
}

function noteStrings(strings: readonly string[]): void {
  hasMetDisputed ||= strings.some(hasDisputedLength);
}

export class StreamNode {
  readonly owner: Owner;
  /** Entries that were not deleted, in order. */
  readonly entries: StreamEntries;
  /** Ids of the first and the last entry that the node ever had. */
  readonly first: StreamId;
  last: StreamId;
  /** Number of deleted entries. */
  deleted: number;
  /** Size of the node in Redis, including deleted entries. */
  listpackBytes: number;
  /** Whether this is a copy to which nothing was appended yet. */
  #sharesBlock = false;

  private constructor(
    owner: Owner,
    entries: StreamEntries,
    last: StreamId,
    deleted: number,
    listpackBytes: number,
  ) {
    this.owner = owner;
    this.entries = entries;
    this.first = entries.first;
    this.last = last;
    this.deleted = deleted;
    this.listpackBytes = listpackBytes;
  }

  /** Makes a node for a first entry with this id. */
  static begin(owner: Owner, id: StreamId, fields: readonly string[]): StreamNode {
    let listpackBytes = LISTPACK_BYTES + 3 * integerBytes(0) + integerBytes(fields.length);
    for (const field of fields) listpackBytes += stringBytes(field);
    return new StreamNode(owner, new StreamEntries(id, fields.slice()), id, 0, listpackBytes);
  }

  static restore(owner: Owner, state: NodeState): StreamNode {
    const entries = new StreamEntries(state.first, state.fields);
    for (const { id, fields, values } of state.entries) entries.push(id, fields, values);
    entries.shrink();
    if (state.listpackBytes > DISPUTED_BYTES_MIN)
      noteStrings([state.fields, ...state.entries.flatMap(({ fields, values }) => [fields, values])].flat());
    return new StreamNode(owner, entries, state.last, state.deleted, state.listpackBytes);
  }

  /** Returns this node if it carries the copy-on-write mark `owner`, otherwise a copy that does. */
  ownedBy(owner: Owner): StreamNode {
    if (this.owner === owner) return this;
    meter.chargeFork(COPY_BYTES);
    const copy = new StreamNode(owner, this.entries.fork(), this.last, this.deleted, this.listpackBytes);
    copy.#sharesBlock = true;
    return copy;
  }

  /** Whether an entry with this many characters must go into another node. */
  isFullFor(characters: number): boolean {
    if (this.listpackBytes + characters >= NODE_BYTES_MAX) return true;
    return this.entries.size + this.deleted >= NODE_ENTRIES_MAX;
  }

  /** Adds an entry after the others. */
  push(id: StreamId, fields: readonly string[], values: readonly string[]): void {
    if (this.#sharesBlock) meter.chargeFork(this.entries.grownBytes);
    this.#sharesBlock = false;
    const shared = sameStrings(fields, this.entries.fields);
    const [milliseconds, sequence] = distances(id, this.first);
    let bytes = integerBytes(0) + integerBytes(milliseconds) + integerBytes(sequence);
    if (shared) bytes += integerBytes(fields.length + 3);
    else {
      bytes += integerBytes(fields.length) + integerBytes(2 * fields.length + 4);
      for (const field of fields) bytes += stringBytes(field);
    }
    for (const value of values) bytes += stringBytes(value);
    this.listpackBytes += bytes;
    if (this.listpackBytes > DISPUTED_BYTES_MIN) noteStrings([...fields, ...values]);
    this.entries.push(id, shared ? this.entries.fields : fields, values);
    this.last = id;
  }

  /** Approximate memory of the node if its entries were objects. */
  get objectBytes(): number {
    return this.entries.fieldBytes + this.entries.objectBytes;
  }

  /** Approximate memory of the node as it is stored. */
  get packedBytes(): number {
    return NODE_OVERHEAD_BYTES + this.entries.fieldBytes + this.entries.packedBytes;
  }

  /** Index of the entry with this id, or -1. */
  indexOf(id: StreamId): number {
    const index = this.entries.countBefore(id);
    return index < this.entries.size && this.entries.idAt(index) === id ? index : -1;
  }

  /** Number of entries with lower ids. */
  countBefore(id: StreamId): number {
    return id <= this.first ? 0 : this.entries.countBefore(id);
  }

  /** Number of entries with this id or a lower one. */
  countUpTo(id: StreamId): number {
    return id >= this.last ? this.entries.size : this.entries.countBefore(id, true);
  }
}

function sameStrings(one: readonly string[], other: readonly string[]): boolean {
  if (one.length !== other.length) return false;
  for (let at = 0; at < one.length; at++) if (one[at] !== other[at]) return false;
  return true;
}
