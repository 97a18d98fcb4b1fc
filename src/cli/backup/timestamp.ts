/** Parses the argument of `--until`. */
import { CliError } from '../../common/cli-error.ts';

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(Z|[+-]\d\d:?\d\d)$/;
/** The time of a line in a JSON log, and in a text log, which has local time. */
const JSON_LOG_TIME = /^\d{13}$/;
const TEXT_LOG_TIME = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d\.\d{3})$/;

/**
 * Returns Unix time in ms. Returns NaN for a time without a time zone, unless it has the exact form of a log
 * line: guessing the zone could restore the wrong hour.
 */
export function parseTimestamp(text: string): number {
  const trimmed = text.trim().toUpperCase();
  if (JSON_LOG_TIME.test(trimmed)) return Number(trimmed);
  const [, day = '', time = '', zone = ''] = TIMESTAMP.exec(trimmed) ?? TEXT_LOG_TIME.exec(trimmed) ?? [];
  const ms = Date.parse(`${day}T${time}${zone}`);
  // `Date.parse` accepts 30 February as a day in March.
  return !Number.isNaN(ms) && new Date(day).toISOString().startsWith(day) ? ms : NaN;
}

export function readTimestamp(text: string): number {
  const ms = parseTimestamp(text);
  if (!Number.isNaN(ms)) return ms;
  throw new CliError(
    `--until: ${JSON.stringify(text)} is not a time with a time zone; use for example 2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00, or the time of a log line`,
  );
}
