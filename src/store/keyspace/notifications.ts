/** Reports key changes: immediately, or at the commit if the undo log is open. */
import { meter } from '../base/meter.ts';
import { keySlot } from '../slots/slot.ts';
import type { Entry } from './entry.ts';
import { isPacked } from './key-table.ts';
import type { Changed, EventClass, PreviousValue, RemovalReason, StoreListener } from './listener.ts';
import { callOf, type DeferredCall } from './packed-calls.ts';
import type { Notification, UndoLog } from './undo-log.ts';
import { Bytes } from '../types/bytes.ts';
import type { CollectionType } from '../types/collection.ts';
import { Lock } from '../types/lock.ts';
import { isString, PACKED_STRING_BYTES_MAX, type StringValue } from '../types/value.ts';
import type { SlotOwnership } from './ownership.ts';
import { stringCopyBytes } from './copy-charges.ts';

/** The receivers of change notifications. */
export interface NotificationTargets {
  /** Receives events about keys. Belongs to this node alone. */
  readonly listener: StoreListener | null;
  /** The blocking commands that are waiting within the log entry being applied, if there are any. */
  readonly waiting: { changed(key: string, database: number): void } | null;
  readonly ownership: SlotOwnership;
  readonly undo: UndoLog;
}

/** See `StoreListener.replacing`. `leavesDatabase`: the key's database, or null if its value stays there. */
export function reportPrevious(
  audience: NotificationTargets,
  key: string,
  entry: Entry,
  reason: RemovalReason | null,
  leavesDatabase: number | null,
): void {
  const { undo } = audience;
  const packed = isPacked(entry) ? entry : null;
  if (!(packed === null ? isString(entry.value) : packed.isText)) {
    if (packed === null && leavesDatabase !== null && (reason === null || reason === 'deleted'))
      reportIfLock(audience, entry, leavesDatabase);
    if (reason === null) return;
    if (undo.isOpen) undo.deferPackable(new DeferredPrevious(audience, key, null, reason), 0);
    else deliverPrevious(audience, key, null, reason);
    return;
  }
  if (packed !== null && !undo.isOpen) return deliverPrevious(audience, key, packed, reason);
  const value = entry.value as StringValue;
  const previous = value instanceof Bytes ? null : value;
  if (!undo.isOpen) return deliverPrevious(audience, key, previous, reason);
  // The value from before the request is shared with the key's undo step, which was charged for it.
  const bytes = entry.version > undo.writeNumber ? stringCopyBytes(value.length) : 0;
  undo.deferPackable(new DeferredPrevious(audience, key, previous, reason), bytes);
}

/** A released lock is empty when it is deleted, and a migration deletes only hidden ones. */
function reportIfLock(audience: NotificationTargets, { key, value }: Entry, database: number): void {
  if (value instanceof Lock && value.size > 0 && !audience.ownership.hides(key))
    reportBrokenLock(audience, key, database);
}

/** A function of its own, because the context of its closure is allocated at every call. */
function reportBrokenLock(audience: NotificationTargets, key: string, database: number): void {
  audience.undo.whenApplied(() => audience.listener?.lockBroken?.(key, database));
}

/** See `StoreListener.changed`. */
export function reportChange(
  audience: NotificationTargets,
  key: string,
  entry: Entry | null | undefined,
  database: number,
): void {
  const { undo, listener } = audience;
  if (!undo.isOpen) return deliverChange(audience, key, entry, database);
  const queued = listener?.bytesPerChange?.() ?? 0;
  const value = entry === null || entry === undefined ? entry : entry.value;
  if (value !== null && value !== undefined && !isString(value))
    return undo.deferPackable(
      new DeferredChange(audience, key, entry, onlyType(value.type), database),
      queued,
    );
  // An off-heap value takes memory twice until the commit: in its cell, and as a copy in this notification.
  const bytes = Math.min(value?.length ?? 0, PACKED_STRING_BYTES_MAX);
  meter.charge(bytes);
  undo.deferPackable(new DeferredChange(audience, key, entry, value, database), queued);
}

/** Reports a change that only migrations and exports need to know of. */
export function reportSilentChange(
  { ownership, undo }: NotificationTargets,
  key: string,
  database: number,
): void {
  if (!undo.isOpen) return deliverSilentChange(ownership, key, database);
  const change = new DeferredSilentChange(ownership, undo.shareKey(key), database);
  if (undo.hasOwnBudget) undo.deferPackable(change, 0);
  else if (ownership.tracksChanges) undo.whenApplied(change.deliver.bind(change));
}

const TYPES: { [Type in CollectionType]?: { readonly type: CollectionType } } = {};

/**
 * Returns a stand-in that has only the collection's type. A deferred notification must not keep the value
 * itself alive, because each write to a JSON document creates another copy.
 */
function onlyType(type: CollectionType): Changed['value'] {
  return (TYPES[type] ??= { type });
}

export function reportEvent(
  audience: NotificationTargets,
  type: EventClass,
  event: string,
  key: string,
  database: number,
): void {
  if (audience.undo.isOpen)
    audience.undo.deferPackable(new DeferredEvent(audience, type, event, key, database), 0);
  else if (!audience.ownership.hides(key)) audience.listener?.event(type, event, key, database);
  else audience.ownership.withhold(key, database, event);
}

function deliverChange(
  { ownership, waiting, listener }: NotificationTargets,
  key: string,
  entry: Changed | null | undefined,
  database: number,
): void {
  if (ownership.tracksChanges && ownership.keyChanged(key, database)) return;
  waiting?.changed(key, database);
  listener?.changed(key, entry, database);
}

function deliverPrevious(
  { ownership, listener }: NotificationTargets,
  key: string,
  previous: PreviousValue,
  reason: RemovalReason | null,
): void {
  if (!ownership.isMoving || ownership.owns(keySlot(key))) listener?.replacing?.(previous, reason);
}

class DeferredPrevious implements Notification {
  readonly #audience: NotificationTargets;
  readonly #key: string;
  readonly #previous: StringValue | null;
  readonly #reason: RemovalReason | null;

  constructor(
    audience: NotificationTargets,
    key: string,
    previous: StringValue | null,
    reason: RemovalReason | null,
  ) {
    this.#audience = audience;
    this.#key = audience.undo.shareKey(key);
    this.#previous = previous;
    this.#reason = reason;
  }

  deliver(): void {
    deliverPrevious(this.#audience, this.#key, this.#previous, this.#reason);
  }

  toCall(): DeferredCall {
    return callOf(deliverPrevious, this.#audience, this.#key, this.#previous, this.#reason);
  }
}

class DeferredChange implements Notification {
  readonly #audience: NotificationTargets;
  readonly #key: string;
  readonly value: Changed['value'] | null | undefined;
  readonly createVersion: number;
  readonly lease: number;
  readonly #database: number;

  constructor(
    audience: NotificationTargets,
    key: string,
    entry: Entry | null | undefined,
    value: DeferredChange['value'],
    database: number,
  ) {
    this.#audience = audience;
    this.#key = audience.undo.shareKey(key);
    this.value = value;
    this.createVersion = entry?.createVersion ?? 0;
    this.lease = entry?.lease ?? 0;
    this.#database = database;
  }

  deliver(): void {
    const { value } = this;
    const entry = value === null || value === undefined ? value : (this as Changed);
    deliverChange(this.#audience, this.#key, entry, this.#database);
  }

  toCall(): DeferredCall {
    const { value } = this;
    return value === null || value === undefined
      ? callOf(deliverChange, this.#audience, this.#key, value, this.#database)
      : callOf(
          deliverValue,
          this.#audience,
          this.#key,
          value,
          this.createVersion,
          this.lease,
          this.#database,
        );
  }
}

function deliverValue(
  audience: NotificationTargets,
  key: string,
  value: Changed['value'],
  createVersion: number,
  lease: number,
  database: number,
): void {
  deliverChange(audience, key, { value, createVersion, lease }, database);
}

class DeferredSilentChange implements Notification {
  readonly #ownership: SlotOwnership;
  readonly #key: string;
  readonly #database: number;

  constructor(ownership: SlotOwnership, key: string, database: number) {
    this.#ownership = ownership;
    this.#key = key;
    this.#database = database;
  }

  deliver(): void {
    deliverSilentChange(this.#ownership, this.#key, this.#database);
  }

  toCall(): DeferredCall {
    return callOf(deliverSilentChange, this.#ownership, this.#key, this.#database);
  }
}

function deliverSilentChange(ownership: SlotOwnership, key: string, database: number): void {
  if (ownership.tracksChanges) ownership.keyChanged(key, database);
}

class DeferredEvent implements Notification {
  readonly #audience: NotificationTargets;
  readonly #type: EventClass;
  readonly #event: string;
  readonly #key: string;
  readonly #database: number;

  constructor(audience: NotificationTargets, type: EventClass, event: string, key: string, database: number) {
    this.#audience = audience;
    this.#type = type;
    this.#event = event;
    this.#key = audience.undo.shareKey(key);
    this.#database = database;
  }

  deliver(): void {
    reportEvent(this.#audience, this.#type, this.#event, this.#key, this.#database);
  }

  toCall(): DeferredCall {
    return callOf(reportEvent, this.#audience, this.#type, this.#event, this.#key, this.#database);
  }
}
