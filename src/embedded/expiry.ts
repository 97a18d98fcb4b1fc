/**
 * Removes expired entries. Reads treat them as missing even before their removal. The log entry of the
 * current event loop turn must be open.
 */
import { toBuffer, toText } from '../store/base/bytes.ts';
import { noReply } from '../store/reply.ts';
import { callOf } from '../store/table.ts';
import { isString, textOf, type Value } from '../store/types/value.ts';
import type { Parts } from './parts.ts';

/** Maximum number of expired entries to remove per call. */
const EXPIRY_BATCH_SIZE = 1000;

/** Removes entries that have expired, up to a limit. */
export function expireDue(parts: Parts): void {
  const { machine, now } = parts;
  // Most stores have no entries that expire, and this function runs with every command.
  if (!machine.hasDue(Number.MAX_VALUE)) return;
  const at = now();
  if (machine.hasDue(at)) expire(parts, machine.dueKeys(at, EXPIRY_BATCH_SIZE), at);
}

/**
 * Removes the keys that have expired at `at`. From the other keys, removes the expired parts of their values,
 * such as hash fields.
 */
export function expire(parts: Parts, keys: readonly string[], at: number): void {
  const { machine, journal, notifier, counts } = parts;
  const gone = [...new Set(keys)].filter((key) => machine.find(key, at) === undefined);
  for (const key of gone) queueRemovalCallbacks(parts, key, machine.stored(key)?.value, 'expired');
  counts.expired += gone.length;
  if (machine.time >= at) {
    machine.expire(keys);
    journal?.batch.addExpire(keys);
  } else if (gone.length > 0) {
    // The current log entry was opened before the keys expired. At its timestamp they are still valid, so
    // they are evicted instead. Expired parts of values are left for the next log entry.
    machine.evict(gone);
    journal?.batch.addEvict(gone);
    // Eviction skips leased keys.
    const leased = gone.filter((key) => machine.isPinned(key));
    if (leased.length > 0) {
      const { command, args } = callOf(['DEL', ...leased]);
      machine.allowance = null;
      machine.execute(command, args, noReply);
      journal?.batch.addCommand(args);
    }
  }
  notifier.recordChanges('expired');
}

/** Queues the calls of `onEvict`, `onExpire` and `onRemove`. */
export function queueRemovalCallbacks(
  { settings, notifier }: Parts,
  key: string,
  value: Value | undefined,
  reason: 'evicted' | 'expired',
): void {
  const { onRemove } = settings;
  const onText = reason === 'evicted' ? settings.onEvict : settings.onExpire;
  if (onText === null && onRemove === null) return;
  const stored = value !== undefined && isString(value) ? textOf(value) : null;
  if (onText !== null) notifier.add(() => onText(toText(key), stored === null ? null : toText(stored)));
  if (onRemove !== null)
    notifier.add(() => onRemove(toBuffer(key), stored === null ? null : toBuffer(stored), reason));
}
