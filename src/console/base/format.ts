/** Formats numbers with their units. */

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3, notation: 'compact' });
const RANGES_MAX = 12;

/** Maps each unit to how many of it make the next larger unit. */
type Units = Readonly<Record<string, number>>;

function scaled(value: number, units: Units): string {
  let rest = value;
  for (const [unit, next] of Object.entries(units)) {
    if (Math.abs(rest) < next) return `${(rest < 100 ? SHORT : WHOLE).format(rest)} ${unit}`;
    rest /= next;
  }
  return '–';
}

export const count = (value: number): string => WHOLE.format(value);
export const counted = (value: number, noun: string): string =>
  `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
export const compact = (value: number): string => COMPACT.format(value);
export const rate = (perSecond: number): string => `${compact(perSecond)}/s`;
export const size = (bytes: number): string =>
  scaled(bytes, { B: 1024, KiB: 1024, MiB: 1024, GiB: 1024, TiB: Infinity });
export const duration = (ms: number): string => scaled(ms, { ms: 1000, s: 60, min: 60, h: 24, d: Infinity });

/** Local date and time, with milliseconds; empty if `ms` is beyond the range of dates. */
export function preciseTime(ms: number): string {
  const date = new Date(ms);
  if (Number.isNaN(date.getTime())) return '';
  return `${date.toLocaleString('sv')}.${String(date.getMilliseconds()).padStart(3, '0')}`;
}

/** Local time, with the date unless it is today. */
export function localTime(ms: number): string {
  const date = new Date(ms);
  const day = date.toDateString() === new Date().toDateString() ? '' : `${date.toLocaleDateString('sv')} `;
  return day + date.toLocaleTimeString('en-GB');
}

/** Formats a list of slot ranges, and truncates a long one. */
export function slotRanges(slots: string): string {
  const ranges = slots.split(',');
  const more = ranges.length - RANGES_MAX;
  return ranges.slice(0, RANGES_MAX).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
