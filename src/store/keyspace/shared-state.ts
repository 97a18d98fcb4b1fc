import type { NotificationTargets } from './notifications.ts';
import type { RemovalHistory } from './removal-history.ts';
import type { ScriptHistory } from './script-history.ts';
import type { UsageClock } from './usage.ts';

/** What the keyspaces of a store share. */
export interface SharedState extends NotificationTargets {
  /**
   * Number of writes since the beginning of the log, and the version of keys that the current write changes.
   * An entry's index would not do: a WATCH between two writes of one entry must notice that the second one
   * changed the key.
   */
  writeNumber: number;
  /** The sum of `bytes` over all keyspaces. */
  bytes: number;
  /** The newest format in the log, which decides what collections count as: see `data-size.ts`. */
  readonly format: number;
  /** See `Databases.hasLocalBudgets`. */
  readonly hasLocalBudgets: boolean;
  /** Whether the entry's format is below 6: see `Collection.keepLayout`. */
  readonly keepsLayouts: boolean;
  /** Whether the entry's format is at least 8, so that new keys get a creation version. */
  readonly recordsCreation: boolean;
  /** See `Databases.copiedBytes`. */
  copiedBytes: number;
  /** The time for access statistics and events, which are not replicated. Set before every command. */
  readonly usage: UsageClock;
  readonly removalHistory: RemovalHistory;
  readonly scriptHistory: ScriptHistory;
  /** Whether entries are `TimedEntry`. */
  readonly timed: boolean;
  /**
   * Whether `notify-keyspace-events` enables `overwritten` or `type_changed`. Checked first, because nearly
   * every SET would cause one.
   */
  readonly reportsOverwrites: boolean;
  /** Whether small values are packed into off-heap buffers: see `key-table.ts`. */
  readonly packs: boolean;
}
