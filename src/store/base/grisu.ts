/**
 * The digits that Redis prints for a double. It uses Loitsch's algorithm Grisu2, which scales the number and
 * the ends of its rounding interval with only 64 bits. The digits always read back as the same double. But
 * for about one number in a thousand, they are not the shortest and closest ones, which JavaScript prints.
 *
 * A 64-bit integer is kept in two doubles here, because bigints are several times slower.
 */

/** The number `digits` × 10^`lastPower`. The last digit is not 0. */
export interface Decimal {
  readonly digits: string;
  readonly lastPower: number;
}

const LOG10_OF_2 = 0.301_029_995_663_981_2;
/** Grisu2 scales by 10^4, 10^12, 10^-4 and so on, such that at most this many bits follow the point. */
const POINT_BITS_MAX = 60;
const RANGE_16 = 0x1_0000;
const RANGE_32 = 0x1_0000_0000;
const TENS = Array.from({ length: 23 }, (_, power) => Number(`1e${power}`));
const TWOS = Array.from({ length: 64 }, (_, power) => Number(1n << BigInt(power)));

/** A power of ten, rounded to (`upper` × 2^32 + `lower`) × 2^`exponent`. */
interface Scale {
  readonly upper: number;
  readonly lower: number;
  readonly exponent: number;
}

/** Holds at most 80 powers, because doubles span 632 decimal places. */
const scales = new Map<number, Scale>();
const view = new DataView(new ArrayBuffer(8));
const digits = Buffer.alloc(20);
/** Three scaled numbers, each as its upper 48 bits and its lower 16 bits. */
const scaled = new Float64Array(6);
const [HIGH, MIDDLE, LOW] = [0, 2, 4];

function scaleOf(power: number): Scale {
  let scale = scales.get(power);
  if (scale === undefined) {
    const spare = 4 * Math.abs(power) + 65;
    const tens = 10n ** BigInt(Math.abs(power));
    const long = power < 0 ? (1n << BigInt(spare)) / tens : tens << BigInt(spare);
    const dropped = long.toString(2).length - 64;
    const factor = ((long >> BigInt(dropped - 1)) + 1n) >> 1n;
    scale = { upper: Number(factor >> 32n), lower: Number(factor & 0xffff_ffffn), exponent: dropped - spare };
    scales.set(power, scale);
  }
  return scale;
}

/** Stores at `at` the rounded upper 64 bits of (`upper` × 2^32 + `lower`) × `scale`, plus `added`. */
function multiply(at: number, upper: number, lower: number, scale: Scale, added: number): void {
  const second = Math.floor(lower / RANGE_16);
  const first = lower - second * RANGE_16;
  const above = upper + Math.floor(second / RANGE_16);
  const middle = second - (above - upper) * RANGE_16;
  const fourth = Math.floor(above / RANGE_16);
  const third = above - fourth * RANGE_16;
  // Long multiplication with digits of 16 bits.
  let sum = first * scale.lower;
  sum = Math.floor(sum / RANGE_16) + middle * scale.lower;
  sum = Math.floor(sum / RANGE_16) + third * scale.lower + first * scale.upper;
  sum = Math.floor(sum / RANGE_16) + fourth * scale.lower + middle * scale.upper + RANGE_16 / 2;
  sum = Math.floor(sum / RANGE_16) + third * scale.upper + added;
  const carry = Math.floor(sum / RANGE_16);
  scaled[at] = carry + fourth * scale.upper;
  scaled[at + 1] = sum - carry * RANGE_16;
}

function distanceToHigh(at: number): number {
  const upper = (scaled[HIGH] ?? 0) - (scaled[at] ?? 0);
  return upper * RANGE_16 + ((scaled[HIGH + 1] ?? 0) - (scaled[at + 1] ?? 0));
}

/** `size`: finite and above 0. */
export function grisuDigits(size: number): Decimal {
  view.setFloat64(0, size);
  const biased = view.getUint16(0) >> 4;
  const fraction = (view.getUint32(0) & 0xf_ffff) * RANGE_32 + view.getUint32(4);
  const mantissa = biased === 0 ? fraction : fraction + 2 ** 52;
  const shift = biased === 0 ? 64 - fraction.toString(2).length : 11;
  const exponent = Math.max(biased, 1) - 1075 - shift;
  const gap = TWOS[shift] ?? 0;
  const upper = Math.floor((mantissa * gap) / RANGE_32);
  const lower = mantissa * gap - upper * RANGE_32;

  const power = 4 + 8 * Math.ceil(((-POINT_BITS_MAX - 1 - exponent) * LOG10_OF_2 - 4) / 8);
  const scale = scaleOf(power);
  // Both ends move inwards by the possible error. Below a power of two, doubles are twice as dense.
  multiply(HIGH, upper, lower + gap / 2, scale, -1);
  multiply(MIDDLE, upper, lower, scale, 0);
  multiply(LOW, upper, lower - gap / (fraction === 0 ? 4 : 2), scale, 1);
  return digitsInInterval(1 / (TWOS[-(exponent + scale.exponent + 64)] ?? 0), power);
}

/**
 * Takes digits of the interval's high end until they are inside it, and then moves the last one towards the
 * middle. `bit`: the value of the lowest bit of the numbers, which were multiplied by 10^`power`.
 */
function digitsInInterval(bit: number, power: number): Decimal {
  let width = distanceToHigh(LOW) * bit;
  let toMiddle = distanceToHigh(MIDDLE) * bit;
  // What the digits so far leave of the high end is `upper` + `lower` × `bit`.
  let upper = (scaled[HIGH] ?? 0) * RANGE_16 * bit;
  let lower = (scaled[HIGH + 1] ?? 0) | 0;
  let place = 0;
  while ((TENS[place + 1] ?? Infinity) <= upper) place++;
  for (let count = 0, unit = 1; ; place--) {
    if (place >= 0) unit = TENS[place] ?? 0;
    else {
      lower *= 10;
      upper = 10 * upper + (lower & ~0xffff) * bit;
      lower &= 0xffff;
      width *= 10;
      toMiddle *= 10;
    }
    let digit = Math.floor(place > 0 ? upper / unit : upper);
    upper -= digit * unit;
    let rest = upper + lower * bit;
    const isInside = place >= 0 ? rest <= width : rest < width;
    if (isInside) for (; rest + unit <= width && 2 * (toMiddle - rest) > unit; rest += unit) digit--;
    digits[count++] = 0x30 + digit;
    if (isInside) return { digits: digits.latin1Slice(0, count), lastPower: place - power };
  }
}

/** Multiplying by this splits a double into two halves whose products are exact (Veltkamp and Dekker). */
const SPLITTER = 2 ** 27 + 1;

function upperHalf(value: number): number {
  const spread = value * SPLITTER;
  return spread - (spread - value);
}

/**
 * Whether Grisu2 certainly finds the shortest digits of `size`, which have `decimals` places, at most 22.
 * This is true for most numbers, which then take less than half the time to print.
 *
 * Grisu2 errs by at most 1/256 of the distance to an end of the interval, or by 0.03 in the 17th digit. So it
 * can miss only digits that are that close to an end, or to a tie with the next digits.
 */
export function grisuFindsShortest(size: number, decimals: number): boolean {
  const tens = TENS[decimals] ?? NaN;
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
