/** Parses the argument of `--until`. */
import { CommandError } from '../../common/command-error.ts';

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(Z|[+-]\d\d:?\d\d)$/;

/**
 * Returns Unix time in ms. Rejects a time without a time zone: guessing the zone could restore the wrong
 * hour.
 */
export function readTimestamp(text: string): number {
  const [, day = '', time = '', zone = ''] = TIMESTAMP.exec(text.trim().toUpperCase()) ?? [];
  const ms = Date.parse(`${day}T${time}${zone}`);
  // `Date.parse` accepts 30 February as a day in March.
  if (!Number.isNaN(ms) && new Date(day).toISOString().startsWith(day)) return ms;
  throw new CommandError(
    `--until: ${JSON.stringify(text)} is not a time with a time zone; use for example 2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00`,
  );
}
