/** Formats numbers with their units. */

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3, notation: 'compact' });
const TENTHS = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const RANGES_MAX = 12;

/** Two units, how many of the first make the second, and how many of the second make the next. */
const LONG_UNITS = [
  ['s', 'min', 60, 60],
  ['min', 'h', 60, 24],
  ['h', 'd', 24, Infinity],
] as const;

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
export const size = (bytes: number): string =>
  scaled(bytes, { B: 1024, KiB: 1024, MiB: 1024, GiB: 1024, TiB: Infinity });

export function rate(perSecond: number): string {
  if (perSecond > 0 && perSecond < 0.05) return '<0.1/s';
  return `${(perSecond < 10 ? TENTHS : perSecond < 100 ? WHOLE : COMPACT).format(perSecond)}/s`;
}

/** From a minute on, a second unit takes the place of a fraction: "1 min 57 s". From 10 on, it is omitted. */
export function duration(ms: number): string {
  if (ms < 59_950) return scaled(ms, { ms: 1000, s: Infinity });
  let rest = ms / 1000;
  for (const [small, large, ratio, next] of LONG_UNITS) {
    const parts = Math.round(rest);
    rest /= ratio;
    if (Math.round(rest) >= next) continue;
    if (parts >= 10 * ratio || parts % ratio === 0) return `${count(rest)} ${large}`;
    return `${Math.floor(parts / ratio)} ${large} ${parts % ratio} ${small}`;
  }
  return '–';
}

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
