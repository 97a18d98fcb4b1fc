/** Times as operators type them behind `--until`. */
import { CommandError } from '../command-error.ts';

const MOMENT = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(Z|[+-]\d\d:?\d\d)$/;

/** Returns ms since 1970. A time without its zone is refused: a wrong guess would restore another hour. */
export function readMoment(text: string): number {
  const [, day = '', time = '', zone = ''] = MOMENT.exec(text.trim().toUpperCase()) ?? [];
  const ms = Date.parse(`${day}T${time}${zone}`);
  // JavaScript takes 30 February for a day of March.
  if (!Number.isNaN(ms) && new Date(day).toISOString().startsWith(day)) return ms;
  throw new CommandError(
    `--until: ${JSON.stringify(text)} is no time with a zone; use for example 2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00`,
  );
}
