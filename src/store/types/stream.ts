/**
 * Streams: entries in the order of their ids, in nodes of up to a hundred (see `stream-node.ts`), and
 * consumer groups (`stream-group.ts`).
 *
 * ```
 *  nodes    │ 1-0 … 99-0 │ 100-0 … 199-0 │ 200-0 … │◀── XADD        lastId: the highest id ever given
 *             ▲ XTRIM            ▲ XDEL                              maxDeletedId: the highest deleted id
 *  groups     "a": lastId, pending ─ consumers, each with its own pending
 * ```
 *
 * A stream with all nodes and groups can be forked in O(1): each node or group carries the ownership mark of
 * the stream that may change it.
 */
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { compareNames } from '../base/compare.ts';
import { type Collection, COLLECTION_OVERHEAD_BYTES } from './collection.ts';
import { addWrapping, type Integer } from '../base/integer.ts';
import { leafCopyBytes, Tree } from '../base/tree.ts';
import { radixNodes, radixNodesAdded } from './radix-tree.ts';
import { StreamDecoder, encodeStream } from './stream-codec.ts';
import { charactersOf, type StreamEntries, type StreamEntry } from './stream-entries.ts';
import { StreamGroup } from './stream-group.ts';
import { type StreamId, ZERO_ID } from './stream-id.ts';
import { type NodeState, type Owner, StreamNode } from './stream-node.ts';
import type { StreamProducers } from './stream-producers.ts';
import { StreamRange } from './stream-range.ts';
import { meter } from '../base/meter.ts';
import { APPEND_STEPS } from '../base/steps.ts';

/** The entries to remove from the beginning of a stream. */
export type Trim = {
  /** Whether to remove only whole nodes. */
  readonly approximate: boolean;
  /** The most entries to remove, 0 for no limit. */
  readonly limit: number;
} & (
  | { readonly by: 'length'; readonly lengthMax: number }
  /** Removes entries with lower ids. */
  | { readonly by: 'id'; readonly idMin: StreamId }
);

/** Memory of a new entry with its share of a node, and of the references to a field and its value. */
const ENTRY_BYTES = 256;
const FIELD_BYTES = 16;
/** How much more heap than an empty collection a stream takes, measured with 1 to 150 entries. */
const EXTRA_BYTES = 290;
/** Memory of a fork of `StreamProducers`. */
const PRODUCERS_FORK_BYTES = 384;
/** The part of the counted size of groups and producers that the leaves of their trees can take. */
const LEAVES_SHARE = 1 / 4;
/** From this many nodes on, the space that a new one reserves is a small part of the stream. */
const RESERVING_NODES_MIN = 4;
/** Steps to find an entry, which includes a linear search in its node. */
const SEARCH_STEPS = 600;

export class Stream implements Collection {
  readonly type = 'stream';
  readonly encoding = 'stream';
  readonly expiring = null;
  /** An empty stream keeps its key, because it still has its groups and its last id. */
  readonly vanishes = false;
  /** The highest id that an entry ever had, or the id set by XSETID. */
  lastId: StreamId = ZERO_ID;
  /** The highest id that XDEL deleted. */
  maxDeletedId: StreamId = ZERO_ID;
  /** Number of entries that were ever added, in 64 bits. */
  entriesAdded: Integer = 0;
  /** Null until the stream has had an idempotent producer or XCFGSET. */
  producers: StreamProducers | null = null;
  #owner: Owner = { groupBytes: 0 };
  #nodes = new Tree<StreamNode>();
  #groups = new Tree<StreamGroup>(compareNames);
  #size = 0;
  /** The sums of `objectBytes` and of `packedBytes` over all nodes. */
  #objectBytes = 0;
  #packedBytes = 0;
  /** Null until a client asks for it, so that only such streams pay for keeping it up to date. */
  #radixNodes: number | null = null;
  /** The blocks to shrink: see {@link takeCompaction}. */
  #sparse: StreamEntries[] | null = null;
  /** The decoder while a snapshot is read. */
  #decoder: StreamDecoder | null = null;

  /** Number of entries. */
  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return (
      COLLECTION_OVERHEAD_BYTES + this.#objectBytes + this.#owner.groupBytes + (this.producers?.bytes ?? 0)
    );
  }

  get savedBytes(): number {
    return Math.max(0, this.#objectBytes - this.#packedBytes);
  }

  /** A few entries count as objects, although their node takes more. */
  get uncountedBytes(): number {
    return EXTRA_BYTES + Math.max(0, this.#packedBytes - this.#objectBytes);
  }

  get forkBytes(): number {
    return this.producers === null ? 0 : PRODUCERS_FORK_BYTES;
  }

  get copyableBytes(): number {
    const others = this.#owner.groupBytes + (this.producers?.bytes ?? 0);
    return leafCopyBytes(this.#nodes.size) + Math.ceil(LEAVES_SHARE * others);
  }

  takeCompaction(): (() => void) | null {
    const sparse = this.#sparse;
    this.#sparse = null;
    return sparse === null ? null : compactionOf(sparse);
  }

  /** Copying a shared block frees nothing until the commit. */
  #shrink(entries: StreamEntries): void {
    if (!entries.isShared) entries.shrink();
    else if (!entries.awaitsShrink) {
      entries.awaitsShrink = true;
      if (this.#sparse === null) this.#sparse = [entries];
      else this.#sparse.push(entries);
    }
  }

  fork(): Stream {
    const fork = new Stream();
    const { groupBytes } = this.#owner;
    fork.lastId = this.lastId;
    fork.maxDeletedId = this.maxDeletedId;
    fork.entriesAdded = this.entriesAdded;
    fork.producers = this.producers?.fork() ?? null;
    fork.#owner = { groupBytes };
    fork.#nodes = this.#nodes.fork();
    fork.#groups = this.#groups.fork();
    fork.#size = this.#size;
    fork.#objectBytes = this.#objectBytes;
    fork.#packedBytes = this.#packedBytes;
    fork.#radixNodes = this.#radixNodes;
    this.#owner = { groupBytes };
    return fork;
  }

  // --- Entries ---------------------------------------------------------------------------------------------

  /** The nodes, for comparing with those of Redis. Read-only. */
  get nodes(): Pick<Tree<StreamNode>, 'size' | 'at' | 'visit'> {
    return this.#nodes;
  }

  /** The size of Redis's index of the nodes: see `radix-tree.ts`. */
  get radixNodes(): number {
    if (this.#radixNodes !== null) return this.#radixNodes;
    const firsts = this.#nodes.slice().map(({ first }) => first);
    const count = radixNodes(firsts);
    // Nodes without entries can be out of order after XSETID, and then cannot be searched.
    if (firsts.every((first, at) => first > (firsts[at - 1] ?? ''))) this.#radixNodes = count;
    return count;
  }

  /** Id of the first entry. `0-0` if the stream is empty. */
  get firstId(): StreamId {
    return this.#size === 0 ? ZERO_ID : this.#edge(0, 1).idAt(0);
  }

  /** Id of the last entry, which may be below `lastId`. `0-0` if the stream is empty. */
  get topId(): StreamId {
    if (this.#size === 0) return ZERO_ID;
    const entries = this.#edge(this.#nodes.size - 1, -1);
    return entries.idAt(entries.size - 1);
  }

  /** The entries of the nearest node that has any. All entries of a node may have been deleted. */
  #edge(from: number, step: 1 | -1): StreamEntries {
    for (let at = from; ; at += step) {
      const { entries } = this.#nodes.at(at) as StreamNode;
      if (entries.size > 0) return entries;
    }
  }

  has(id: StreamId): boolean {
    meter.work(SEARCH_STEPS);
    return (this.#nodes.at(this.#nodeOf(id))?.indexOf(id) ?? -1) !== -1;
  }

  get(id: StreamId): StreamEntry | undefined {
    meter.work(2 * SEARCH_STEPS);
    const entries = this.#nodes.at(this.#nodeOf(id))?.entries;
    const index = entries?.countBefore(id) ?? 0;
    if (entries === undefined || index === entries.size) return undefined;
    const [entry] = entries.slice(index, index + 1);
    return entry?.id === id ? entry : undefined;
  }

  /** Adds an entry. Its id must be higher than `lastId`. */
  add(id: StreamId, fields: readonly string[], values: readonly string[]): void {
    meter.charge(ENTRY_BYTES + FIELD_BYTES * fields.length);
    meter.work(SEARCH_STEPS + APPEND_STEPS * fields.length);
    const node = this.#nodeToFill(id, fields, charactersOf(fields) + charactersOf(values));
    this.#count(node, -1);
    node.push(id, fields, values);
    this.#count(node, 1);
    this.entriesAdded = addWrapping(this.entriesAdded, 1);
    this.lastId = id;
  }

  /** Deletes an entry. Returns false if there was none. */
  delete(id: StreamId): boolean {
    if (!this.trimOne(id)) return false;
    if (id > this.maxDeletedId) this.maxDeletedId = id;
    return true;
  }

  /** As `delete`, but leaves `maxDeletedId` as it is. */
  trimOne(id: StreamId): boolean {
    meter.work(2 * SEARCH_STEPS);
    const at = this.#nodeOf(id);
    const found = this.#nodes.at(at);
    const place = found?.indexOf(id) ?? -1;
    if (found === undefined || place === -1) return false;
    if (found.entries.size === 1) this.#removeNode(at, found);
    else this.#removeEntries(this.#ownNode(at, found), place, 1);
    return true;
  }

  /** Whether `trim` would remove anything. */
  trims(trim: Trim): boolean {
    const node = this.#nodes.at(0);
    return node !== undefined && this.#trimsOf(node, trim, 0) > 0;
  }

  /** Removes entries from the beginning and returns their number. */
  trim(trim: Trim): number {
    let removed = 0;
    for (let node = this.#nodes.at(0); node !== undefined; node = this.#nodes.at(0)) {
      const count = this.#trimsOf(node, trim, removed);
      if (count === 0) break;
      meter.work(count === Infinity ? SEARCH_STEPS : APPEND_STEPS * count);
      removed += Math.min(count, node.entries.size);
      if (count === Infinity) this.#removeNode(0, node);
      else {
        this.#removeEntries(this.#ownNode(0, node), 0, count);
        break;
      }
    }
    return removed;
  }

  /** Selects the first `count` entries from id `from` to id `to`, inclusive. A count of 0 means all. */
  range(from: StreamId, to: StreamId, count = 0): StreamRange {
    meter.work(2 * SEARCH_STEPS);
    const range = new StreamRange(count, false);
    this.#nodes.visit(this.#nodeOf(from), this.#nodes.size, (node) => {
      const end = node.countUpTo(to);
      return range.add(node.entries, node.countBefore(from), end) && end === node.entries.size;
    });
    return range;
  }

  /** As `range`, the last entry first. */
  rangeBackwards(from: StreamId, to: StreamId, count = 0): StreamRange {
    meter.work(2 * SEARCH_STEPS);
    const range = new StreamRange(count, true);
    this.#nodes.visitBackwards(0, this.#nodeOf(to) + 1, (node) => {
      const start = node.countBefore(from);
      return range.add(node.entries, start, node.countUpTo(to)) && start === 0;
    });
    return range;
  }

  /** Position of the only node that can have an entry with this id. */
  #nodeOf(id: StreamId): number {
    return Math.max(0, this.#nodes.countBefore(({ first }) => first > id) - 1);
  }

  /** Returns the last node, or a new one after it. */
  #nodeToFill(id: StreamId, fields: readonly string[], characters: number): StreamNode {
    const at = this.#nodes.size - 1;
    const last = this.#nodes.at(at);
    if (last !== undefined) {
      if (!last.isFullFor(characters) && id > last.first) return this.#ownNode(at, last);
      // XSETID may have lowered the last id below the first id of a node that has lost its entries.
      if (id <= last.first) this.#removeNode(at, last);
    }
    const node = StreamNode.begin(this.#owner, id, fields);
    if (last !== undefined) this.#shrink(last.entries);
    if (last !== undefined && this.#nodes.size >= RESERVING_NODES_MIN) {
      meter.chargeFork(last.entries.grownBytes);
      node.entries.reserveLike(last.entries);
    }
    this.#chargeCopy();
    this.#pushNode(node);
    return node;
  }

  #pushNode(node: StreamNode): void {
    if (this.#radixNodes !== null) {
      const isInOrder = node.first > (this.#nodes.at(this.#nodes.size - 1)?.first ?? '');
      this.#radixNodes = isInOrder ? this.#radixNodes + radixNodesAdded(this.#nodes, node.first) : null;
    }
    this.#nodes.push(node);
    this.#count(node, 1);
  }

  #ownNode(at: number, node: StreamNode): StreamNode {
    const owned = node.ownedBy(this.#owner);
    if (owned === node) return node;
    this.#chargeCopy();
    this.#nodes.replaceAt(at, owned);
    return owned;
  }

  #chargeCopy(): void {
    meter.chargeCopy(leafCopyBytes(this.#nodes.size, 1));
  }

  #removeNode(at: number, node: StreamNode): void {
    this.#chargeCopy();
    this.#nodes.deleteAt(at);
    node.entries.retire();
    if (this.#radixNodes !== null) this.#radixNodes -= radixNodesAdded(this.#nodes, node.first);
    // The space that the last node has reserved is not counted, so a short stream must not keep it.
    if (this.#nodes.size === 1) this.#shrink((this.#nodes.at(0) as StreamNode).entries);
    this.#count(node, -1);
  }

  #removeEntries(node: StreamNode, from: number, count: number): void {
    this.#count(node, -1);
    node.entries.remove(from, count);
    if (node.entries.isSparse) this.#shrink(node.entries);
    node.deleted += count;
    this.#count(node, 1);
  }

  /** Adds a node to the totals, or subtracts it. */
  #count(node: StreamNode, sign: 1 | -1): void {
    this.#size += sign * node.entries.size;
    this.#objectBytes += sign * node.objectBytes;
    this.#packedBytes += sign * node.packedBytes;
  }

  /**
   * Returns how many entries `trim` removes from the first node, given that it has already removed `removed`
   * entries. Infinity means the whole node.
   */
  #trimsOf(node: StreamNode, trim: Trim, removed: number): number {
    const entries = node.entries.size;
    if (trim.by === 'length' && this.#size <= trim.lengthMax) return 0;
    if (trim.limit !== 0 && removed + entries > trim.limit) return 0;
    if (trim.by === 'length') {
      if (this.#size - entries >= trim.lengthMax) return Infinity;
      return trim.approximate ? 0 : this.#size - trim.lengthMax;
    }
    if (node.last < trim.idMin) return Infinity;
    return trim.approximate ? 0 : node.countBefore(trim.idMin);
  }

  // --- Groups ----------------------------------------------------------------------------------------------

  /** Groups in the order of their names. */
  get groups(): Pick<Tree<StreamGroup>, 'size' | 'at' | 'visit'> {
    return this.#groups;
  }

  /** The group with this name, read-only. */
  group(name: string): StreamGroup | undefined {
    return this.#groups.get({ name } as StreamGroup);
  }

  /** Returns a writable version of a group of this stream. */
  ownGroup(group: StreamGroup): StreamGroup {
    const owned = group.ownedBy(this.#owner);
    if (owned === group) return group;
    meter.chargeCopy(leafCopyBytes(this.#groups.size, 1));
    this.#groups.put(owned);
    return owned;
  }

  /** Creates a group. No other group may have its name. */
  createGroup(name: string, lastId: StreamId, entriesRead: Integer): StreamGroup {
    const group = StreamGroup.create(this.#owner, name, lastId, entriesRead);
    meter.chargeCopy(leafCopyBytes(this.#groups.size, 1));
    this.#groups.put(group);
    return group;
  }

  removeGroup(group: StreamGroup): void {
    meter.chargeCopy(leafCopyBytes(this.#groups.size, 1));
    this.#groups.delete(group);
    this.#owner.groupBytes -= group.bytes;
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  encode(cursor: number, writer: ByteWriter, bytesMax: number): number | null {
    return encodeStream(this, cursor, writer, bytesMax);
  }

  decode(reader: ByteReader): void {
    this.#decoder ??= new StreamDecoder(this);
    this.#decoder.decode(reader);
  }

  /** Adds a node from a snapshot after the others. */
  restoreNode(state: NodeState): void {
    this.#pushNode(StreamNode.restore(this.#owner, state));
  }
}

function compactionOf(sparse: readonly StreamEntries[]): () => void {
  return () => {
    for (const entries of sparse) {
      meter.report(entries.packedBytes);
      entries.shrink();
    }
  };
}
