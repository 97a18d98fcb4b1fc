/**
 * Keyspace events of keys that are being migrated. Such a key can expire or be evicted while no shard serves
 * it, so the event is withheld. The shard that ends up with the slot reports the event, so it is neither lost
 * nor reported twice. Part of the replicated state.
 *
 * Beyond 64 MiB of events, or 32 MiB for evictions, further ones are dropped, and the nodes log a warning.
 */
import type { EventClass } from '../keyspace/listener.ts';
import { Changes, CHANGES_BYTES_MAX } from './changes.ts';
import { contains, type Ranges } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import { addTo, type KeyCounts } from '../slots/state.ts';

type EventName = 'hexpired' | 'del' | 'expired' | 'evicted';

/** All events that can happen to a key without a command, in the order in which they can happen. */
const CLASSES: Readonly<Record<EventName, EventClass>> = {
  hexpired: 'h',
  del: 'g',
  expired: 'x',
  evicted: 'e',
};
const NAMES = Object.keys(CLASSES) as EventName[];

export type WithheldEvent = readonly [database: number, key: string, name: EventName];

interface Notifier {
  at(database: number): { notify(type: EventClass, event: string, key: string): void };
}

/** Reports withheld events. Call this once the shard owns their slots. */
export function deliver(databases: Notifier, events: readonly WithheldEvent[]): void {
  for (const [database, key, name] of events) databases.at(database).notify(CLASSES[name], name, key);
}

export class WithheldEvents {
  /**
   * Each event is stored as a change: the subject is the database, the name is `<event> <key>`, and the
   * number is always 1.
   */
  readonly list: Changes = new Changes();
  /** The number of dropped events that the node has yet to log. Not part of the replicated state. */
  dropped = 0;

  /**
   * Drops the event if the list is full. Evictions may use only half of the capacity, to leave space for
   * expiries.
   */
  add(database: number, key: string, name: string): void {
    const bytesMax = name === 'evicted' ? CHANGES_BYTES_MAX / 2 : CHANGES_BYTES_MAX;
    if (!Object.hasOwn(CLASSES, name)) return;
    if (this.list.bytes < bytesMax) this.list.record(database, `${name} ${key}`, 1);
    else this.dropped++;
  }

  of(database: number, key: string): WithheldEvent[] {
    if (this.list.bytes === 0) return [];
    return NAMES.filter((name) => this.list.has(database, `${name} ${key}`)).map((name) => [
      database,
      key,
      name,
    ]);
  }

  forget(database: number, key: string): void {
    if (this.list.bytes > 0) for (const name of NAMES) this.list.delete(database, `${name} ${key}`);
  }

  /** Removes and returns the events of these slots, the oldest first. */
  take(slots: Ranges): WithheldEvent[] {
    const events: WithheldEvent[] = [];
    for (const { subject, name } of this.list.after(0)) {
      const end = name.indexOf(' ');
      const key = name.slice(end + 1);
      if (contains(slots, keySlot(key))) events.push([Number(subject), key, name.slice(0, end) as EventName]);
    }
    for (const [database, key, name] of events) this.list.delete(database, `${name} ${key}`);
    return events;
  }
}

/** Adds the number of keys that the events have removed to the counts, or subtracts it if `sign` is -1. */
export function countRemoved(counts: KeyCounts, events: readonly WithheldEvent[], sign: 1 | -1): void {
  for (const [database, , name] of events) {
    if (name !== 'hexpired') addTo(counts.keys, database, sign);
    if (name === 'expired' && counts.expiring !== undefined) addTo(counts.expiring, database, sign);
  }
}
