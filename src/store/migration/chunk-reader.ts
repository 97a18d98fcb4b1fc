/**
 * Reads the chunks of a migration from the source's state. Runs between two log entries and changes nothing.
 *
 * A scan of all keys copies the data that existed when the slots were offered, and the recorded changes cover
 * the rest. Values are read in their current state: a later change gets a higher number and is copied again.
 * So any node that has applied the last change of a position can serve the chunk for that position, and a
 * response may be lost or duplicated.
 */
import { invariant } from '../base/invariant.ts';
import { ByteWriter } from '../base/bytes.ts';
import { FORMAT_OF } from '../entry-format.ts';
import type { Databases } from '../keyspace/databases.ts';
import type { Entry } from '../keyspace/entry.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import { forkOf } from '../types/value.ts';
import type { Change } from '../shard/changes.ts';
import { encodeChunk, type Cutover } from './chunk.ts';
import { type Head, ITEM, itemsOf, PART_BYTES, writeKey } from '../shard/items.ts';
import { leasesAbove } from './lease-copies.ts';
import { flagsOf } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import type { Cursor, OutgoingMigration, Position } from '../slots/state.ts';
import type { WithheldEvent } from '../shard/withheld-events.ts';
import type { ReplicatedState, StateView } from '../replicated-state.ts';

/**
 * A chunk ends at this size, or after `SCANNED_KEYS_MAX` keys have been scanned. A chunk takes a few ms to
 * read, and as long to apply.
 */
export const CHUNK_BYTES: number = 256 * 1024;
const SCANNED_KEYS_MAX = 4096;
/**
 * Limit of keys that the scan copies per chunk, because small keys cost far more than their size suggests.
 */
const COPIED_KEYS_MAX = 1024;
/** Overhead that each key adds to the size of a chunk. */
const KEY_COST_BYTES = 100;

export interface Source extends ReplicatedState {
  readonly time: number;
  readonly format: number;
  /** The target has received the leases up to this id. */
  readonly leasesReceived: number;
}

/** The amount of data that remains to be copied after a given change. */
export interface Backlog {
  readonly bytes: number;
  readonly largest: { readonly key: string; readonly bytes: number };
}

/** Stops counting once the backlog exceeds `bytesMax`. */
export function backlogOf({ databases, shard }: StateView, change: number, bytesMax: number): Backlog {
  let [bytes, largest] = [0, { key: '', bytes: 0 }];
  for (const { subject, name } of shard.changes.after(change)) {
    const size = (typeof subject === 'number' ? databases.at(subject).peek(name)?.bytes : 0) ?? 0;
    if (size > largest.bytes) largest = { key: name, bytes: size };
    if ((bytes += size + KEY_COST_BYTES) > bytesMax) break;
  }
  return { bytes, largest };
}

function headOf(databases: Databases, database: number, entry: Entry): Head {
  const { key, createVersion, expiresAt, lease, usage } = entry;
  const version = databases.at(database).versionOf(entry);
  const [idleSeconds, frequency] = [databases.usage.idleSeconds(usage), databases.usage.frequency(usage)];
  return { database, key, version, createVersion, expiresAt, lease, idleSeconds, frequency };
}

type Progress = Pick<Position, 'cursor' | 'change'>;

interface Rest {
  readonly items: Iterator<string>;
  readonly behind: Progress;
  readonly events: readonly WithheldEvent[];
}

export class ChunkReader {
  readonly #nonce: string;
  readonly #chunkBytes: number;
  readonly #writer = new ByteWriter(1024);
  readonly #item = new ByteWriter(1024);
  #cost = 0;
  #reads = 0;
  #events: WithheldEvent[] = [];
  /**
   * The rest of a value that did not fit into the last chunk, and the progress once that value is complete.
   */
  #rest: Rest | null = null;
  #restId = '';

  /** `nonce` must be unique among all readers. */
  constructor(nonce: string, chunkBytes: number = CHUNK_BYTES) {
    this.#nonce = nonce;
    this.#chunkBytes = chunkBytes;
  }

  /** Releases the partly read value. */
  close(): void {
    this.#rest = null;
  }

  read(source: Source, { move, attempt, epoch }: OutgoingMigration, position: Position): string {
    const { databases } = source;
    const { changes } = source.shard;
    this.#writer.truncate(0);
    this.#cost = 0;
    this.#events = [];
    // If the value was started by another reader, or a response was lost, the value is sent again from its
    // start.
    if (position.inside !== this.#restId) this.#rest = null;
    let progress: Progress = this.#continueValue() ?? position;
    const { cursor } = progress;
    // If the pending changes would fill a chunk, three out of four chunks carry changes even before the scan
    // has finished.
    const areMany = (changes.last - progress.change) * KEY_COST_BYTES >= this.#chunkBytes;
    const prefersChanges = areMany && position.chunks % 4 !== 0;
    if (cursor !== null && !prefersChanges)
      progress = this.#scanKeys(source, flagsOf(move.slots), cursor, progress);
    // While the source still serves the slots (epoch 0), a chunk ends where a value that spans several chunks
    // ends. That way the code that drives the migration gets to see a position between two values.
    const endsValue = epoch === 0 && position.inside !== null;
    if ((progress.cursor === null && !endsValue) || prefersChanges)
      progress = this.#copyChanges(source, progress);
    this.#restId = `${this.#nonce} ${++this.#reads}`;
    const isLast = epoch !== 0 && progress.cursor === null && progress.change === changes.last;
    const next: Position = {
      chunks: position.chunks + 1,
      cursor: progress.cursor,
      change: progress.change,
      inside: this.#rest === null ? null : this.#restId,
    };
    const handover = isLast ? cutoverOf(source, epoch) : null;
    const header = { attempt, next, writeNumber: databases.writeNumber, handover };
    const events = this.#events;
    return encodeChunk(events.length === 0 ? header : { ...header, events }, this.#writer.view());
  }

  get #isFull(): boolean {
    return this.#rest !== null || this.#writer.length + this.#cost >= this.#chunkBytes;
  }

  #scanKeys(source: Source, moving: Uint8Array, from: Cursor, before: Progress): Progress {
    let progress = before;
    let [looks, keys] = [0, 0];
    for (const { database, table, size } of source.databases.all) {
      if (database < from.database || size === 0) continue;
      for (let bucket = database === from.database ? from.bucket : 0; bucket < BUCKET_COUNT; bucket++) {
        if (table.sizeOf(bucket) === 0) continue;
        if (this.#isFull || looks >= SCANNED_KEYS_MAX || keys >= COPIED_KEYS_MAX) return progress;
        looks += table.sizeOf(bucket);
        const after = database === from.database && bucket === from.bucket ? from.after : null;
        table.packed?.prefetchBucket(bucket);
        const entries = table
          .entriesOf(bucket)
          .filter(({ key }) => moving[keySlot(key)] === 1 && (after === null || key > after))
          .sort((one, other) => (one.key < other.key ? -1 : 1));
        keys += entries.length;
        for (const entry of entries) {
          const behind = { cursor: { database, bucket, after: entry.key }, change: before.change };
          if (this.#isFull || !this.#addKey(source, database, entry, behind)) return progress;
          progress = behind;
        }
        progress = { cursor: { database, bucket: bucket + 1, after: null }, change: before.change };
      }
    }
    return this.#rest === null ? { cursor: null, change: before.change } : progress;
  }

  #copyChanges(source: Source, before: Progress): Progress {
    let progress = before;
    for (const change of source.shard.changes.after(before.change)) {
      const behind = { cursor: before.cursor, change: change.number };
      if (this.#isFull || !this.#addChange(source, change, behind)) break;
      progress = behind;
    }
    return progress;
  }

  /** Returns false if the value did not fit into the chunk completely. */
  #addChange(source: Source, { subject, name }: Change, behind: Progress): boolean {
    const { databases, shard, once, meta } = source;
    const item = this.#item;
    item.truncate(0);
    if (typeof subject === 'number') {
      const entry = databases.at(subject).peek(name);
      if (entry !== undefined) return this.#addKey(source, subject, entry, behind);
      this.#events.push(...shard.withheld.of(subject, name));
      item.byte(ITEM.removed);
      item.varint(subject);
      item.string(name);
    } else if (subject === 'script') {
      const evictable = source.evalScripts.get(name);
      const text = evictable?.body ?? meta.get('scripts', name);
      if (text === undefined) return true;
      item.byte(ITEM.script);
      item.string(name);
      item.string(text);
      if (evictable !== undefined) item.varint(evictable.stamp);
    } else {
      invariant(subject !== 'database', 'a migration tracks no whole databases');
      const record =
        subject === 'session'
          ? once.recordOfSession(Number(name))
          : subject === 'name'
            ? once.recordOfKey(name)
            : source.linkedWrites.recordOf(name);
      if (record === undefined) return true;
      item.byte(ITEM[subject]);
      item.characters(record);
    }
    this.#addItem();
    return true;
  }

  #addKey({ databases, shard }: Source, database: number, entry: Entry, behind: Progress): boolean {
    const [head, { value }] = [headOf(databases, database, entry), entry];
    const events = shard.withheld.of(database, head.key);
    if (typeof value !== 'string' || value.length > PART_BYTES) {
      this.#cost += KEY_COST_BYTES;
      this.#rest = { items: itemsOf(head, forkOf(value)), behind, events };
      return this.#continueValue() !== null;
    }
    this.#item.truncate(0);
    this.#item.byte(ITEM.string);
    writeKey(this.#item, head, value);
    this.#addItem();
    return true;
  }

  #addItem(): void {
    this.#cost += KEY_COST_BYTES;
    this.#writer.varint(this.#item.length);
    this.#writer.bytes(this.#item.view());
  }

  /**
   * Adds more parts of the current value. Returns the progress after that value if it is complete, otherwise
   * null.
   */
  #continueValue(): Progress | null {
    if (this.#rest === null) return null;
    const { items, behind, events } = this.#rest;
    for (let item = items.next(); item.done !== true; item = items.next()) {
      this.#writer.string(item.value);
      if (this.#writer.length >= this.#chunkBytes) return null;
    }
    this.#writer.string(String.fromCharCode(ITEM.end));
    this.#events.push(...events);
    this.#rest = null;
    return behind;
  }
}

function cutoverOf(source: Source, epoch: number): Cutover {
  const { databases, shard, once, time, leasesReceived } = source;
  const leases = leasesAbove(source, leasesReceived, Infinity);
  const timestamp = shard.transactions.time;
  const senderHorizon = source.linkedWrites.horizon;
  return {
    ...(leases.length > 0 && { leases }),
    ...(timestamp > time && { timestamp }),
    ...(source.format >= FORMAT_OF.idempotencyHorizon && { horizon: once.horizon }),
    ...(senderHorizon > 0 && { senderHorizon }),
    epoch,
    time,
    databases: databases.all.flatMap(({ database, removals }) => (removals.some(Boolean) ? [database] : [])),
    sessions: shard.state?.hasForgotten === true ? once.sessionIds() : null,
    sessionHorizon: shard.state?.sessionHorizon,
  };
}
