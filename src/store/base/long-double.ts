/**
 * The arithmetic of INCRBYFLOAT. Redis computes in the 80-bit floating point of x86 (64 bits of mantissa) and
 * prints 17 decimals, so that 0.1 + 0.2 is `0.3`. With JavaScript's doubles the sum would be
 * 0.30000000000000004. BigInts give Redis's results, on every machine alike.
 */
import { meter } from './meter.ts';

/** `mantissa` × 2^`exponent`, with |mantissa| below 2^65. */
export interface FiniteLongDouble {
  readonly mantissa: bigint;
  readonly exponent: number;
}

export type LongDouble = FiniteLongDouble | 'infinite';

const MANTISSA_BITS = 64;
/** Numbers from 2^16384 on are infinite, numbers below 2^-16445 zero. */
const EXPONENT_MAX = 16384;
const EXPONENT_MIN = -16445;
export const LONG_DOUBLE_MAX: FiniteLongDouble = {
  mantissa: 2n ** BigInt(MANTISSA_BITS) - 1n,
  exponent: EXPONENT_MAX - MANTISSA_BITS,
};
/** Redis reads a number into a buffer of this many bytes. */
const CHARACTERS_MAX = 5 * 1024 - 1;
const DECIMALS = 17;
const DECIMAL_SCALE = 10n ** BigInt(DECIMALS);

// A given digit can be matched in only one way, so that backtracking can't take quadratic time.
/** Steps to parse or add a number, and for each of its digits. */
const NUMBER_STEPS = 1000;
const DIGIT_STEPS = 20;

const DECIMAL = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;
const HEXADECIMAL = /^([+-]?)0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITY = /^[+-]?inf(?:inity)?$/i;

/** Parses a number as C's `strtold` does. Undefined if `text` is invalid or out of range. */
export function parseLongDouble(text: string): LongDouble | undefined {
  if (text.length > CHARACTERS_MAX) return undefined;
  if (INFINITY.test(text)) return 'infinite';
  const hexadecimal = HEXADECIMAL.exec(text);
  const [, sign = '', whole = '', fraction = '', power = '0'] = hexadecimal ?? DECIMAL.exec(text) ?? [];
  const digits = whole + fraction;
  if (digits === '') return undefined;
  const magnitude = BigInt(hexadecimal === null ? digits : `0x${digits}`);
  if (magnitude === 0n) return { mantissa: 0n, exponent: 0 };
  const exponent = Number(power);
  // Beyond this exponent, the value is out of range however many digits it has. Rejecting it here avoids
  // computing huge powers.
  if (Math.abs(exponent) > EXPONENT_MAX + 4 * CHARACTERS_MAX) return undefined;
  const scale = hexadecimal === null ? exponent - fraction.length : exponent - 4 * fraction.length;
  meter.work(NUMBER_STEPS + DIGIT_STEPS * (digits.length + Math.abs(scale)));
  const base = hexadecimal === null ? 10n : 2n;
  const rounded =
    scale >= 0
      ? roundToMantissa(magnitude * base ** BigInt(scale), 1n, 0)
      : roundToMantissa(magnitude, base ** BigInt(-scale), 0);
  const top = topBit(rounded);
  if (top > EXPONENT_MAX || top < EXPONENT_MIN) return undefined;
  return sign === '-' ? negated(rounded) : rounded;
}

/** The nearest double. A number other than 0 never becomes 0. */
export function toDouble(value: LongDouble): number {
  if (value === 'infinite') return Infinity;
  const { mantissa, exponent } = value;
  const double = Number(mantissa) * 2 ** exponent;
  if (double !== 0 || mantissa === 0n) return double;
  return mantissa < 0n ? -Number.MIN_VALUE : Number.MIN_VALUE;
}

/** The sum as Redis prints it, or undefined when it is not finite. */
export function addLongDoubles(left: LongDouble, right: LongDouble): string | undefined {
  if (left === 'infinite' || right === 'infinite') return undefined;
  const sum = roundedSum(left, right);
  return topBit(sum) > EXPONENT_MAX ? undefined : longDoubleText(sum);
}

/** The sum, which may exceed {@link LONG_DOUBLE_MAX}. */
export function roundedSum(left: FiniteLongDouble, right: FiniteLongDouble): FiniteLongDouble {
  meter.work(NUMBER_STEPS + (DIGIT_STEPS * (Math.abs(left.exponent) + Math.abs(right.exponent))) / 4);
  const { mantissa, exponent } = exactSum(left, right);
  if (mantissa === 0n) return { mantissa, exponent: 0 };
  const rounded = roundToMantissa(absolute(mantissa), 1n, exponent);
  return mantissa < 0n ? negated(rounded) : rounded;
}

export function negated({ mantissa, exponent }: FiniteLongDouble): FiniteLongDouble {
  return { mantissa: -mantissa, exponent };
}

/** Negative if `left` is less than `right`, positive if it is greater, otherwise 0. */
export function compareLongDoubles(left: FiniteLongDouble, right: FiniteLongDouble): number {
  meter.work(NUMBER_STEPS);
  return Number(exactSum(left, negated(right)).mantissa);
}

/** The number as Redis prints it. */
export function longDoubleText({ mantissa, exponent }: FiniteLongDouble): string {
  const text = print(absolute(mantissa), exponent);
  return mantissa < 0n && text !== '0' ? `-${text}` : text;
}

function exactSum(left: FiniteLongDouble, right: FiniteLongDouble): { mantissa: bigint; exponent: number } {
  const exponent = Math.min(left.exponent, right.exponent);
  const mantissa =
    (left.mantissa << BigInt(left.exponent - exponent)) +
    (right.mantissa << BigInt(right.exponent - exponent));
  return { mantissa, exponent };
}

/** The exponent of the lowest power of two above the number's magnitude. */
function topBit({ mantissa, exponent }: FiniteLongDouble): number {
  return exponent + bitLength(absolute(mantissa));
}

function absolute(value: bigint): bigint {
  return value < 0n ? -value : value;
}

/** numerator / denominator × 2^exponent with 64 bits of mantissa, ties to even. Both must be positive. */
function roundToMantissa(
  numerator: bigint,
  denominator: bigint,
  exponent: number,
): { mantissa: bigint; exponent: number } {
  let shift = bitLength(numerator) - bitLength(denominator) - MANTISSA_BITS;
  let scaled = divide(numerator, denominator, shift);
  if (bitLength(scaled.quotient) > MANTISSA_BITS) scaled = divide(numerator, denominator, ++shift);
  return { mantissa: roundHalfEven(scaled), exponent: exponent + shift };
}

interface Division {
  readonly quotient: bigint;
  readonly remainder: bigint;
  readonly divisor: bigint;
}

/** numerator / (denominator × 2^shift) */
function divide(numerator: bigint, denominator: bigint, shift: number): Division {
  const dividend = shift < 0 ? numerator << BigInt(-shift) : numerator;
  const divisor = shift > 0 ? denominator << BigInt(shift) : denominator;
  return { quotient: dividend / divisor, remainder: dividend % divisor, divisor };
}

function roundHalfEven({ quotient, remainder, divisor }: Division): bigint {
  const twice = remainder * 2n;
  return twice > divisor || (twice === divisor && quotient % 2n === 1n) ? quotient + 1n : quotient;
}

/** `%.17f` without trailing zeros. */
function print(mantissa: bigint, exponent: number): string {
  const scaled = roundHalfEven(divide(mantissa * DECIMAL_SCALE, 1n, -exponent));
  const whole = String(scaled / DECIMAL_SCALE);
  const fraction = String(scaled % DECIMAL_SCALE)
    .padStart(DECIMALS, '0')
    .replace(/0+$/, '');
  return fraction === '' ? whole : `${whole}.${fraction}`;
}

function bitLength(value: bigint): number {
  const digits = value.toString(16);
  return 4 * (digits.length - 1) + (32 - Math.clz32(Number.parseInt(digits[0] ?? '0', 16)));
}
