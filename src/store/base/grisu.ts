/**
 * The digits that Redis prints for a double. It uses Loitsch's algorithm Grisu2, which scales the number and
 * the ends of its rounding interval with only 64 bits. The digits always read back as the same double. But
 * for about one number in a thousand, they are not the shortest and closest ones, which JavaScript prints.
 */

/** The number `digits` × 10^`lastPower`. The last digit is not 0. */
export interface Decimal {
  readonly digits: string;
  readonly lastPower: number;
}

const LOG10_OF_2 = 0.301_029_995_663_981_2;
/** Grisu2 scales by 10^4, 10^12, 10^-4 and so on, such that at most this many bits follow the point. */
const POINT_BITS_MAX = 60;
/** Decimal places that tell apart all numbers with that many binary places. */
const PLACES = 19;
const TENS = Array.from({ length: 2 * PLACES }, (_, power) => 10n ** BigInt(power));
const EXACT_TENS = Array.from({ length: 23 }, (_, power) => Number(`1e${power}`));

/** A power of ten, rounded to `factor` × 2^`exponent` with a factor of 64 bits. */
interface Scale {
  readonly factor: bigint;
  readonly exponent: number;
}

/** Holds at most 80 powers, because doubles span 632 decimal places. */
const scales = new Map<number, Scale>();
const view = new DataView(new ArrayBuffer(8));

function scaleOf(power: number): Scale {
  let scale = scales.get(power);
  if (scale === undefined) {
    const spare = 4 * Math.abs(power) + 65;
    const tens = 10n ** BigInt(Math.abs(power));
    const long = power < 0 ? (1n << BigInt(spare)) / tens : tens << BigInt(spare);
    const dropped = long.toString(2).length - 64;
    scale = { factor: ((long >> BigInt(dropped - 1)) + 1n) >> 1n, exponent: dropped - spare };
    scales.set(power, scale);
  }
  return scale;
}

/** The upper 64 bits of a product, rounded. */
function product(left: bigint, right: bigint): bigint {
  return (left * right + 0x8000_0000_0000_0000n) >> 64n;
}

/** `size`: finite and above 0. */
export function grisuDigits(size: number): Decimal {
  view.setFloat64(0, size);
  const biased = view.getUint16(0) >> 4;
  const fraction = BigInt.asUintN(52, view.getBigUint64(0));
  const mantissa = biased === 0 ? fraction : fraction + 0x10_0000_0000_0000n;
  const shift = biased === 0 ? 64 - fraction.toString(2).length : 11;
  const exponent = Math.max(biased, 1) - 1075 - shift;
  const middle = mantissa << BigInt(shift);
  const halfGap = 1n << BigInt(shift - 1);

  const power = 4 + 8 * Math.ceil(((-POINT_BITS_MAX - 1 - exponent) * LOG10_OF_2 - 4) / 8);
  const scale = scaleOf(power);
  const pointBits = BigInt(-(exponent + scale.exponent + 64));
  // Both ends move inwards by the possible error. Below a power of two, doubles are twice as dense.
  const high = product(middle + halfGap, scale.factor) - 1n;
  const low = product(middle - (fraction === 0n ? halfGap / 2n : halfGap), scale.factor) + 1n;
  const places = TENS[PLACES] ?? 1n;
  const top = high * places;
  const width = (high - low) * places;

  // At most one multiple of this unit is in the interval. The lower end counts only if it is whole.
  let zeros = String(width >> pointBits).length;
  let unit = (TENS[zeros] ?? 1n) << pointBits;
  let rest = top % unit;
  if (rest > width || (rest === width && BigInt.asUintN(Number(pointBits), low) !== 0n)) {
    zeros--;
    unit /= 10n;
    rest %= unit;
    const toMiddle = (high - product(middle, scale.factor)) * places;
    while (rest + unit <= width && 2n * (toMiddle - rest) > unit) rest += unit;
  }
  const all = String((top - rest) / unit);
  const digits = all.replace(/0+$/, '');
  return { digits, lastPower: zeros - PLACES - power + all.length - digits.length };
}

/** Multiplying by this splits a double into two halves whose products are exact (Veltkamp and Dekker). */
const SPLITTER = 2 ** 27 + 1;

function upperHalf(value: number): number {
  const spread = value * SPLITTER;
  return spread - (spread - value);
}

/**
 * Whether Grisu2 certainly finds the shortest digits of `size`, which have `decimals` places, at most 22.
 * This is over ten times as fast as {@link grisuDigits}, and true for nearly all numbers.
 *
 * Grisu2 errs by at most 1/256 of the distance to an end of the interval, or by 0.03 in the 17th digit. So it
 * can miss only digits that are that close to an end, or to a tie with the next digits.
 */
export function grisuFindsShortest(size: number, decimals: number): boolean {
  const tens = EXACT_TENS[decimals] ?? NaN;
  const scaled = size * tens;
  const sizeHigh = upperHalf(size);
  const sizeLow = size - sizeHigh;
  const tensHigh = upperHalf(tens);
  const tensLow = tens - tensHigh;
  const lost = sizeHigh * tensHigh - scaled + sizeHigh * tensLow + sizeLow * tensHigh + sizeLow * tensLow;
  const beyond = scaled - Math.floor(scaled) + lost;
  // How far the digits are from the number, in units of the last one.
  const error = Math.floor(beyond + 0.5) - beyond;
  return Math.abs(error) < 0.47 && size + (1.01 * error) / tens === size;
}
