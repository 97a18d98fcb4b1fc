/** The mutator of all parser fuzzers. Inputs are byte strings: one latin1 character per byte. */
import type { Random } from '../../sim/random.ts';

/** Valid inputs of a parser, and fragments of its syntax. */
export interface Corpus {
  readonly samples: readonly string[];
  readonly tokens?: readonly string[];
}

const INPUT_BYTES_MAX = 64 * 1024;

/** Boundaries of integers and floating point numbers, in binary and as text. */
const BOUNDARIES: readonly string[] = [
  ...'00 01 3f 40 7f 80 81 c0 c3 fe ff ffff ff7f 0080 00000000 ffffffff ffffff7f 7fffffff 00000080 80ffffffff'
    .concat(' 81ffffffffffffffff 810020000000000000 ffffffffffffffff ffffffffffffff7f 0000000000000080')
    .concat(' 0000000000000000 0000000000002000 000000000000f07f 000000000000f87f f4ffffffffffffff7f')
    .split(' ')
    .map((hex) => Buffer.from(hex, 'hex').toString('latin1')),
  ...'0 -1 -0 99 255 65536 2147483647 2147483648 -2147483649 4294967296 9007199254740993 9223372036854775807'
    .concat(' -9223372036854775808 18446744073709551616 1e308 1e999 1e-999 nan inf')
    .split(' '),
];

/** Returns a sample with one to four random changes. */
export function mutate(random: Random, { samples, tokens = BOUNDARIES }: Corpus): string {
  let input = random.pick(samples);
  for (let left = Math.floor(random.spread(1, 5)); left > 0; left--) {
    const at = random.below(input.length + 1);
    const length = Math.floor(random.spread(1, 16));
    const token = random.pick(random.chance(0.5) ? tokens : BOUNDARIES);
    const other = random.pick(samples);
    const from = random.below(other.length);
    const byte = input.charCodeAt(at) || 0;
    const [removed, inserted] = random.pick<() => readonly [number, string]>([
      () => [1, String.fromCharCode(byte ^ (1 << random.below(8)))],
      () => [1, String.fromCharCode((byte + random.pick([1, 255])) & 0xff)],
      () => [1, String.fromCharCode(random.below(256))],
      () => [token.length, token],
      () => [1, token],
      () => [0, token],
      () => [random.chance(0.2) ? input.length : length, ''],
      () => [random.below(length), other.slice(from, from + 4 * length)],
      () => [0, (random.chance(0.5) ? token : input.slice(at, at + length)).repeat(random.spread(1, 20_000))],
    ])();
    input = (input.slice(0, at) + inserted + input.slice(at + removed)).slice(0, INPUT_BYTES_MAX);
  }
  return input;
}
