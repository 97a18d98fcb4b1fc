/**
 * Computes the updates that bring the replicated `SubscriberTable` up to date. Only the leader uses it. Its
 * first update is complete, and later ones have only the names that have changed.
 */
import {
  NO_SUBSCRIBERS,
  type Space,
  SPACES,
  type SubscriberCount,
  type SubscriberTable,
  type SubscriberUpdate,
  tableBytesOf,
} from '../../store/replicated/subscriber-table.ts';
import type { SubscriptionView } from './subscriptions.ts';

/** The table may take this share of the data limit, which the reserve covers, and at most this much. */
const LIMIT_SHARE = 1 / 16;
const TABLE_BYTES_MAX: number = 32 * 1024 * 1024;
/** Changes are collected until they take as much memory as the table, but at least up to this size. */
const CHANGES_BYTES_MIN: number = 256 * 1024;
/** If the names do not fit, they are listed again once they or the limit have changed by this share. */
const RETRY_SHARE = 1 / 16;

export class TableUpdates {
  /** Called when the names stop fitting into `bytesMax`. */
  onOverflow: ((bytesMax: number) => void) | null = null;
  readonly #subscribers: Pick<SubscriptionView, 'names' | 'count'>;
  /** The names that have changed since the last update; null if the next one must be complete. */
  #changed: Record<Space, Set<string>> | null = null;
  #changedBytes = 0;
  /** The size of the table at the last update. */
  #tableBytes = 0;
  /** The limit into which the names did not fit at the last attempt; null if they did. */
  #exceededBytes: number | null = null;
  #changesUntilRetry = 0;

  constructor(subscribers: Pick<SubscriptionView, 'names' | 'count'>) {
    this.#subscribers = subscribers;
  }

  /** Whether the table is up to date once the updates so far are applied. */
  get isCurrent(): boolean {
    return this.#changed !== null && this.#changedBytes === 0;
  }

  onChanged(space: Space, name: string): void {
    if (this.#changesUntilRetry > 0) this.#changesUntilRetry--;
    const changed = this.#changed?.[space];
    if (changed === undefined || changed.has(name)) return;
    changed.add(name);
    this.#changedBytes += tableBytesOf(space, name);
    if (this.#changedBytes > Math.max(CHANGES_BYTES_MIN, this.#tableBytes)) this.#changed = null;
  }

  /** Call if an update may not reach the log, or another leader may write some. */
  forget(): void {
    this.#changed = null;
    this.#changesUntilRetry = 0;
  }

  /**
   * Returns the next update, if there is one. If the names do not fit, it frees the table, and `isCurrent`
   * stays false. `dataLimit`: the bytes that all data may take.
   */
  take(table: Pick<SubscriberTable, 'bytes' | 'count'>, dataLimit: number): SubscriberUpdate | null {
    const bytesMax = Math.min(TABLE_BYTES_MAX, LIMIT_SHARE * dataLimit);
    const changed = this.#changed;
    if (changed === null) return this.#complete(bytesMax);
    const counts = SPACES.flatMap((space) =>
      Array.from(changed[space], (name) => this.#countOf(space, name)),
    );
    let { bytes } = table;
    for (const [space, name, count] of counts)
      bytes += (Math.sign(count) - Math.sign(table.count(space, name))) * tableBytesOf(space, name);
    if (bytes > bytesMax) return this.#complete(bytesMax);
    this.#startTracking(bytes);
    return { isComplete: false, counts };
  }

  #complete(bytesMax: number): SubscriberUpdate | null {
    const exceeded = this.#exceededBytes;
    if (this.#changesUntilRetry > 0 && bytesMax <= (1 + RETRY_SHARE) * (exceeded ?? 0)) return null;
    const counts: SubscriberCount[] = [];
    let bytes = 0;
    for (const space of SPACES)
      for (const name of this.#subscribers.names(space)) {
        counts.push(this.#countOf(space, name));
        if ((bytes += tableBytesOf(space, name)) <= bytesMax) continue;
        this.#changed = null;
        this.#changesUntilRetry = Math.ceil(RETRY_SHARE * counts.length);
        this.#exceededBytes = bytesMax;
        if (exceeded === null) this.onOverflow?.(bytesMax);
        return NO_SUBSCRIBERS;
      }
    this.#exceededBytes = null;
    this.#changesUntilRetry = 0;
    this.#startTracking(bytes);
    return { isComplete: true, counts };
  }

  #countOf(space: Space, name: string): SubscriberCount {
    return [space, name, this.#subscribers.count(space, name)];
  }

  #startTracking(tableBytes: number): void {
    this.#changed = { channels: new Set(), patterns: new Set(), shards: new Set() };
    this.#changedBytes = 0;
    this.#tableBytes = tableBytes;
  }
}
