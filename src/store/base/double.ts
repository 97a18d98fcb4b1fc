/**
 * Doubles as C's `strtod` reads them and as RESP writes them: decimal and hexadecimal, with exponents, and
 * infinities by name. JavaScript's own conversion reads neither hexadecimal fractions nor `inf`, and accepts
 * whitespace and an empty string.
 */
import { cString } from './c-string.ts';
import { type Decimal, grisuDigits, grisuFindsShortest } from './grisu.ts';

// In these regular expressions, a given digit can be matched in only one way. Otherwise backtracking would
// take quadratic time on a long text.
const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITY = /^([+-]?)inf(?:inity)?$/i;
/** Matches a number that has no digit but 0 before its exponent. */
const ZERO = /^[+-]?(?:0x)?[0.]+(?:[ep].*)?$/i;

/** Every integer with this many decimal digits is exactly representable as a double. */
const EXACT_DIGITS_MAX = 15;
/**
 * Number of leading hexadecimal digits that decide the rounding. Of later digits, it only matters whether all
 * are zero.
 */
const DIGITS_MAX = 16;
/** Bits of a double's mantissa, and the power of two of the last bit of the smallest double. */
const MANTISSA_BITS = 53;
const EXPONENT_MIN = -1074;
const EXPONENT_MAX = 1023;
/** The largest integer that Redis prints with all its digits. */
export const WHOLE_MAX: number = 2 ** 62;
/** Below this, numbers with three decimal places are many doubles apart. */
const SHORT_MAX = 2 ** 41;

/**
 * Parses a number. Returns undefined if `text` is invalid or NaN, or if the number overflows to infinity or
 * underflows to 0.
 */
export function parseDouble(text: string): number | undefined {
  const plain = readPlain(text);
  if (plain !== undefined) return plain;
  const value = read(text);
  if (value === 0) return ZERO.test(text) ? value : undefined;
  if (value === Infinity || value === -Infinity) return INFINITY.test(text) ? value : undefined;
  return value;
}

/**
 * Parses the bound of a range, where Redis is less strict: leading whitespace is allowed, an overflow gives
 * infinity, an underflow or an empty string gives 0, and a zero byte ends the string.
 */
export function parseBoundDouble(text: string): number | undefined {
  const plain = readPlain(text);
  if (plain !== undefined) return plain;
  const whole = cString(text);
  return whole === '' ? 0 : read(whole.replace(/^[ \t\n\v\f\r]+/, ''));
}

/**
 * A double as Redis 8 writes it: integers up to 2^62 with all digits, and other numbers with enough digits to
 * read back the same.
 */
export function doubleText(value: number): string {
  if (Number.isSafeInteger(value) || !Number.isFinite(value)) return javaScriptText(value);
  const size = Math.abs(value);
  // Three decimal places are always further from the ends of the rounding interval than Grisu2 can err.
  if (size < SHORT_MAX && Math.floor(size * 1000 + 0.5) / 1000 === size) return String(value);
  if (Number.isInteger(value)) {
    if (size <= WHOLE_MAX) return String(BigInt(value));
  } else if (size >= 1e-3) {
    const text = String(value);
    const decimals = text.length - 1 - text.indexOf('.');
    if (grisuFindsShortest(size, decimals)) return decimals < 7 || size < 1e4 ? text : value.toExponential();
  }
  return decimalText(value, grisuDigits(size));
}

/**
 * The shortest digits in JavaScript's notation. Dumps have scores like this, and so do scripts and ZSCAN
 * before log format 13.
 */
export function javaScriptText(value: number): string {
  if (value === Infinity) return 'inf';
  if (value === -Infinity) return '-inf';
  if (Number.isNaN(value)) return 'nan';
  return Object.is(value, -0) ? '-0' : String(value);
}

/**
 * Like {@link doubleText} for a finite number, but always with the shortest digits, and with -0 as 0. Log
 * formats 8 to 12 use it for coordinates and for the arguments that scripts pass to commands.
 */
export function shortestText(value: number): string {
  const size = Math.abs(value);
  if (Number.isSafeInteger(value) || (size >= 1e-3 && size < 1e4)) return String(value);
  if (Number.isInteger(value) && size <= WHOLE_MAX) return String(BigInt(value));
  const [mantissa = '', power = ''] = size.toExponential().split('e');
  const digits = mantissa.replace('.', '');
  return decimalText(value, { digits, lastPower: Number(power) - digits.length + 1 });
}

/** Writes the digits of `value` with its sign. Redis switches to an exponent elsewhere than JavaScript. */
function decimalText(value: number, { digits, lastPower }: Decimal): string {
  const sign = value < 0 ? '-' : '';
  const power = lastPower + digits.length - 1;
  if (lastPower >= 0 && lastPower < 8) return sign + digits + '0'.repeat(lastPower);
  if (lastPower < 0 && (lastPower > -7 || Math.abs(power) < 4)) {
    const padded = digits.padStart(1 - lastPower, '0');
    return `${sign}${padded.slice(0, lastPower)}.${padded.slice(lastPower)}`;
  }
  const fraction = digits.length > 1 ? `.${digits.slice(1)}` : '';
  return `${sign}${digits.slice(0, 1)}${fraction}e${power < 0 ? '' : '+'}${power}`;
}

/**
 * Formats a number as C's `%.<decimals>f`. `decimals`: at least 1. Rounds to the nearest, and halfway cases
 * to the even digit. JavaScript's `toFixed` rounds halfway cases up, and uses an exponent from 10^21 on.
 */
export function fixedText(value: number, decimals: number): string {
  if (!Number.isFinite(value)) return doubleText(value);
  if (Math.abs(value) >= 1e21) return `${BigInt(value)}.${'0'.repeat(decimals)}`;
  if (Object.is(value, -0)) return `-${(0).toFixed(decimals)}`;
  // A value is exactly halfway between two results if it has exactly `decimals` + 1 binary places. It then
  // has that many decimal places too, so `toFixed` can print it exactly.
  const half = value * 2 ** (decimals + 1);
  if (Number.isInteger(half) && half % 2 !== 0) {
    const exact = value.toFixed(decimals + 1);
    if (Number(exact.at(-2)) % 2 === 0) return exact.slice(0, -1);
  }
  return value.toFixed(decimals);
}

/**
 * Fast path for a few digits with an optional decimal point. Returns undefined for anything else. The digits
 * and the power of ten are exact doubles, so their quotient is correctly rounded.
 */
function readPlain(text: string): number | undefined {
  const { length } = text;
  if (length === 0 || length > EXACT_DIGITS_MAX) return undefined;
  let digits = 0;
  let scale = 0;
  for (let at = 0; at < length; at++) {
    const code = text.charCodeAt(at);
    if (code >= 0x30 && code <= 0x39) {
      digits = digits * 10 + (code - 0x30);
      scale *= 10;
    } else if (code === 0x2e && scale === 0 && at > 0) scale = 1;
    else return undefined;
  }
  return scale === 0 ? digits : digits / scale;
}

function read(text: string): number | undefined {
  if (DECIMAL.test(text)) return Number(text);
  const infinity = INFINITY.exec(text);
  if (infinity !== null) return infinity[1] === '-' ? -Infinity : Infinity;
  const hexadecimal = HEXADECIMAL.exec(text);
  if (hexadecimal === null) return undefined;
  const [, sign = '', whole = '', fraction = '', power = '0'] = hexadecimal;
  const value = readHexadecimal(whole, fraction, Number(power));
  return sign === '-' ? -value : value;
}

/** 0x`whole`.`fraction` × 2^`power`, rounded to the nearest double, halfway cases to the even one. */
function readHexadecimal(whole: string, fraction: string, power: number): number {
  const digits = (whole + fraction).replace(/^0+/, '');
  if (digits === '') return 0;
  const kept = digits.slice(0, DIGITS_MAX);
  // Replace the dropped digits with one sticky digit, which is non-zero if any of them is.
  const rest = digits.length <= DIGITS_MAX ? '' : /[^0]/.test(digits.slice(DIGITS_MAX)) ? '1' : '0';
  const mantissa = BigInt(`0x${kept}${rest}`);
  const exponent = power + 4 * (digits.length - kept.length - rest.length - fraction.length);
  const bits = mantissa.toString(2).length;
  const highest = exponent + bits - 1;
  if (highest > EXPONENT_MAX) return Infinity;
  if (highest < EXPONENT_MIN - 1) return 0;
  const last = Math.max(highest - (MANTISSA_BITS - 1), EXPONENT_MIN);
  const shift = last - exponent;
  if (shift <= 0) return Number(mantissa) * 2 ** exponent;
  const quotient = mantissa >> BigInt(shift);
  const twice = (mantissa - (quotient << BigInt(shift))) * 2n;
  const divisor = 1n << BigInt(shift);
  const up = twice > divisor || (twice === divisor && quotient % 2n === 1n);
  return Number(up ? quotient + 1n : quotient) * 2 ** last;
}
