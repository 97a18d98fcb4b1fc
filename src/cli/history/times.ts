/** The times that `kvorum history` and `kvorum undo` read and print. */
import { CliError } from '../../common/cli-error.ts';
import { parseDuration } from '../../server/config/values.ts';
import { parseTimestamp } from '../backup/timestamp.ts';

const TIME_OF_DAY = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d(?:\.\d{1,3})?))?$/;
const MS_PER_MINUTE = 60_000;
const YESTERDAY_MS_MAX = 12 * 60 * MS_PER_MINUTE;

/** Returns Unix time in ms. A time of day is local. It is yesterday's only shortly after midnight. */
export function readTime(flag: string, text: string, now: number): number {
  const [, hours, minutes, seconds = '0'] = TIME_OF_DAY.exec(text.trim()) ?? [];
  const today = new Date(now);
  today.setHours(Number(hours), Number(minutes), 0, Math.round(1000 * Number(seconds)));
  if (today.getTime() > now && now - today.setDate(today.getDate() - 1) > YESTERDAY_MS_MAX)
    throw new CliError(
      `${flag}: ${text} is in the future, as it is ${localTimeText(now)} here; for another day or time zone, use that form`,
    );
  const time = [today.getTime(), now - parseDuration(text.trim()), parseTimestamp(text)].find(
    Number.isFinite,
  );
  if (time !== undefined) return time;
  throw new CliError(
    `${flag}: ${JSON.stringify(text)} is not a time; use an age such as 90m, a local time such as 14:02, or one with a date and a time zone such as 2026-03-01T14:02:00Z`,
  );
}

/** In the local time zone, so that the time of day can be passed on alone. */
export function localTimeText(time: number): string {
  const offset = -new Date(time).getTimezoneOffset();
  const local = new Date(time + offset * MS_PER_MINUTE).toISOString();
  const zone = new Date(Math.abs(offset) * MS_PER_MINUTE).toISOString().slice(11, 16);
  return offset === 0 ? local : local.replace('Z', `${offset < 0 ? '-' : '+'}${zone}`);
}
