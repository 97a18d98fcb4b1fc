/**
 * The part of the replicated state that makes a cluster a shard of a larger one: see docs/shards.md.
 *
 * Keys of slots that the shard does not own are *hidden*: they have arrived ahead of their slots, or wait for
 * the sweep behind them. They lie in the same tables as the others, so that a handover touches no key. No
 * command sees them, and no listener hears of them.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Meta, MetaTable } from '../replicated/meta.ts';
import { Changes, CHANGES_BYTES_MAX, type Subject } from './changes.ts';
import { Incoming } from './items.ts';
import { ALL_SLOTS, contains, flagsOf, joined, type Ranges } from './ranges.ts';
import { keySlot } from './slot.ts';
import { slotsOf } from './slot-map.ts';
import { addTo, type Arrival, FIRST_CURSOR, FIRST_SHARD, type ShardState } from './state.ts';

/** The tables that all shards have alike. */
export const COMMON_TABLES: readonly MetaTable[] = ['settings', 'libraries', 'users'];
export const CROSS_SLOT_SETTING = 'cross-slot-requests';

const FLUSHED = 'keys were flushed during the copy';
const RECORD = { state: 0, changes: 1, item: 2 } as const;
const RECORD_BYTES = 64 * 1024;

export class Shard {
  /** Null in a cluster that never had a second shard. Call {@link update} after a change. */
  state: ShardState | null = null;
  /** Whether changes of keys concern a move. */
  isMoving = false;
  changes: Changes = new Changes();
  incoming: Incoming = new Incoming();
  #slots: Ranges = ALL_SLOTS;
  #owned: Uint8Array | null = null;
  /** The slots whose changes are noted. */
  #leaving: Uint8Array | null = null;
  #hasHidden = false;

  get name(): string {
    return this.state?.name ?? FIRST_SHARD;
  }

  /** The slots that this shard owns. */
  get slots(): Ranges {
    return this.#slots;
  }

  /** With the released slots, whose keys {@link hiddenIn} counts only when the move has ended. */
  get countedSlots(): Ranges {
    return joined([...this.#slots, ...(this.state?.departure?.move.slots ?? [])]);
  }

  /** Whether the cluster has other shards. */
  get hasOthers(): boolean {
    return this.state !== null && this.state.shards.length > 1;
  }

  /** Whether this shard keeps the common tables. */
  get isFirst(): boolean {
    return this.state === null || this.state.shards[0]?.name === this.state.name;
  }

  /** The move whose keys are hidden here. */
  get receiving(): Arrival | null {
    const arrival = this.state?.arrivals[0];
    return arrival?.phase === 'copying' || arrival?.phase === 'closing' ? arrival : null;
  }

  /** Whether all keys of a request must be in one slot. */
  isStrict(meta: Meta): boolean {
    return this.hasOthers || meta.get('settings', CROSS_SLOT_SETTING) === 'no';
  }

  owns(slot: number): boolean {
    return this.#owned === null || this.#owned[slot] === 1;
  }

  /** Whether a key that the tables hold is hidden. */
  hides(key: string): boolean {
    return this.#hasHidden && !this.owns(keySlot(key));
  }

  /** The number of hidden keys. Too high for a while if keys of a move expire. */
  hiddenIn(database: number): number {
    return (this.receiving?.keys[database] ?? 0) + (this.state?.sweep?.keys[database] ?? 0);
  }

  /** Derives what is asked with every request from the state. */
  update(): void {
    const { state } = this;
    if (state === null) return;
    const { departure } = state;
    this.#slots = slotsOf(state.map, state.name);
    this.#owned = flagsOf(this.#slots);
    const isNoted = departure !== null && departure.epoch === 0 && departure.spoiled === null;
    this.#leaving = isNoted ? flagsOf(departure.move.slots) : null;
    this.#hasHidden = state.sweep !== null || this.receiving !== null || (departure?.epoch ?? 0) !== 0;
    this.isMoving = this.#hasHidden || isNoted;
  }

  // --- What happens in the store ---------------------------------------------------------------------------

  /** Called for every change of a key while {@link isMoving}. Returns whether the key is hidden. */
  keyChanged(key: string, database: number, isRemoved: boolean): boolean {
    const slot = keySlot(key);
    if (this.owns(slot)) {
      if (this.#leaving?.[slot] === 1) this.note(database, key);
      return false;
    }
    if (!isRemoved) return true;
    const arrival = this.receiving;
    const counts =
      arrival !== null && contains(arrival.move.slots, slot) ? arrival : (this.state?.sweep ?? null);
    if (counts !== null) addTo(counts.keys, database, -1);
    return true;
  }

  /** Notes a change for the shard that copies slots of this one. */
  note(subject: Subject, name: string): void {
    if (this.#leaving === null) return;
    this.changes.note(subject, name);
    if (this.changes.bytes > CHANGES_BYTES_MAX) this.#spoil('the slots change faster than they are copied');
  }

  /** Called when all keys of a database are removed, the hidden ones too. */
  cleared(database: number): void {
    if (this.state === null) return;
    this.#spoil(FLUSHED);
    this.drop({ outcome: 'again', reason: FLUSHED });
    if (this.state.sweep !== null) addTo(this.state.sweep.keys, database, -Infinity);
  }

  metaChanged(table: MetaTable, key: string, isDeleted: boolean): void {
    const { state } = this;
    if (state === null) return;
    if (table === 'scripts') this.note('script', key);
    if (!COMMON_TABLES.includes(table) || !this.isFirst) return;
    state.commonVersion++;
    if (table === 'users' && isDeleted) state.usersDeletedAt = state.commonVersion;
  }

  /** Call after {@link metaChanged} when a user was created or deleted. */
  userListChanged(name: string, exists: boolean): void {
    const { state } = this;
    if (state === null || !this.isFirst) return;
    const others = (state.usersCreatedAt ?? []).filter(([each]) => each !== name);
    state.usersCreatedAt = exists ? [...others, [name, state.commonVersion]] : others;
  }

  /** Gives up the move whose keys are hidden here, if there is one. */
  drop(ending: NonNullable<Arrival['ending']>): void {
    const arrival = this.receiving;
    if (arrival === null) return;
    arrival.phase = 'dropped';
    arrival.ending = ending;
    this.incoming = new Incoming();
    this.sweepAgain(arrival.keys);
  }

  /** Begins to remove hidden keys that no move needs. `keys`: how many more there are, by database. */
  sweepAgain(keys: readonly number[]): void {
    if (this.state === null) return;
    const counts = this.state.sweep?.keys ?? [];
    keys.forEach((count, database) => addTo(counts, database, count));
    this.state.sweep = { cursor: FIRST_CURSOR, keys: counts };
    this.update();
  }

  #spoil(reason: string): void {
    const departure = this.state?.departure ?? null;
    if (departure === null) return;
    departure.spoiled ??= reason;
    this.changes = new Changes();
    this.update();
  }

  // --- Snapshots -------------------------------------------------------------------------------------------

  /** Returns the bodies of snapshot records. Later changes don't affect the result. */
  records(): string[] {
    if (this.state === null) return [];
    const writer = new ByteWriter(RECORD_BYTES);
    const bodies: string[] = [];
    const begin = (type: number): void => {
      if (writer.length > 0) bodies.push(writer.view().toString('latin1'));
      writer.truncate(0);
      writer.byte(type);
    };
    begin(RECORD.state);
    writer.string(JSON.stringify(this.state));
    writer.varint(this.changes.last);
    begin(RECORD.changes);
    for (const { number, subject, name } of this.changes.after(0)) {
      if (writer.length > RECORD_BYTES) begin(RECORD.changes);
      writer.varint(number);
      writer.string(JSON.stringify(subject));
      writer.string(name);
    }
    begin(RECORD.item);
    return [...bodies, ...this.incoming.items.map((item) => String.fromCharCode(RECORD.item) + item)];
  }

  /** Restores one of the `records`. */
  restore(reader: ByteReader): void {
    const type = reader.byte('a record of the shard');
    if (type === RECORD.state) {
      this.state = JSON.parse(reader.string('the state of the shard')) as ShardState;
      this.changes.last = reader.varint('the last change');
      this.update();
    } else if (type === RECORD.item)
      this.incoming.add(reader.characters(reader.remaining, 'a part of a value'));
    else
      while (reader.remaining > 0) {
        const number = reader.varint('a change');
        this.changes.note(JSON.parse(reader.string('a subject')) as Subject, reader.string('a name'), number);
      }
  }
}
