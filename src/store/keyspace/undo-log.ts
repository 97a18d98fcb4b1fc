/**
 * Makes it possible to roll back a request. While the log is open, each change first adds a step that
 * restores the old state, and nothing is reported: keyspace events, published messages and change tracking
 * for migrations wait for the commit.
 *
 * A step for a key holds a copy-on-write fork of the old value, which takes O(1) and shares its memory with
 * the new value. So the data types need no inverse operations.
 */
import { meter } from '../base/meter.ts';
import type { RemovalHistory } from './removal-history.ts';

/** Memory of a step or a notification, including its slot in the array. */
const ITEM_BYTES = 112;

export interface UndoStep {
  undo(): void;
}

export interface Notification {
  deliver(): void;
}

/** What a rollback restores without steps. */
interface Counters {
  writeNumber: number;
  bytes: number;
  copiedBytes: number;
  readonly removalHistory: RemovalHistory;
}

export class UndoLog {
  isOpen = false;
  /** A number that identifies the current request. */
  serial = 0;
  /** Number of the last write before the request. A key with a higher version already has an undo step. */
  writeNumber = 0;
  readonly #counters: Counters;
  #bytes = 0;
  #copiedBytes = 0;
  #commitsAtChange = false;
  #steps: UndoStep[] = [];
  /** Pairs of a write number and a notification that this write caused. */
  #notifications: (number | Notification)[] = [];

  constructor(counters: Counters) {
    this.#counters = counters;
  }

  /**
   * `commitsAtChange`: whether the request is committed as soon as it changes a key, and so needs no fork.
   */
  open(commitsAtChange = false): void {
    this.isOpen = true;
    this.#commitsAtChange = commitsAtChange;
    this.serial++;
    this.writeNumber = this.#counters.writeNumber;
    this.#bytes = this.#counters.bytes;
    this.#copiedBytes = this.#counters.copiedBytes;
    this.#counters.removalHistory.save();
  }

  /**
   * Call before a key is changed, unless it is only removed because it has expired. Returns whether the
   * change needs a step. If not, turns off the meter, because the request can no longer be aborted.
   */
  beforeChange(): boolean {
    if (this.isOpen && this.#commitsAtChange) this.commit();
    if (!this.isOpen) meter.turnOff();
    return this.isOpen;
  }

  /** Call before the change. `bytes`: memory that the step keeps alive besides itself. */
  add(step: UndoStep, bytes: number): void {
    this.#steps.push(step);
    meter.charge(ITEM_BYTES + bytes);
  }

  /**
   * Queues the notification for delivery at the commit. `bytes`: memory that it keeps alive besides itself.
   */
  defer(notification: Notification, bytes: number): void {
    meter.charge(ITEM_BYTES + bytes);
    this.#notifications.push(this.#counters.writeNumber, notification);
  }

  /**
   * Calls `deliver` at the commit, or immediately if the log is not open. Not charged to the meter, so it is
   * safe to call on only some nodes.
   */
  whenApplied(deliver: () => void): void {
    if (this.isOpen) this.#notifications.push(this.#counters.writeNumber, { deliver });
    else deliver();
  }

  /** Delivers the notifications in order. Listeners see the number of the write that caused each. */
  commit(): void {
    const counters = this.#counters;
    const { writeNumber } = counters;
    const notifications = this.#notifications;
    this.#close();
    for (let at = 0; at < notifications.length; at += 2) {
      counters.writeNumber = notifications[at] as number;
      (notifications[at + 1] as Notification).deliver();
    }
    counters.writeNumber = writeNumber;
  }

  rollBack(): void {
    const steps = this.#steps;
    this.#close();
    for (let step = steps.pop(); step !== undefined; step = steps.pop()) step.undo();
    this.#counters.writeNumber = this.writeNumber;
    this.#counters.bytes = this.#bytes;
    this.#counters.copiedBytes = this.#copiedBytes;
    this.#counters.removalHistory.rollBack();
  }

  #close(): void {
    this.isOpen = false;
    if (this.#steps.length > 0) this.#steps = [];
    if (this.#notifications.length > 0) this.#notifications = [];
  }
}
