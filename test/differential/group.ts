/**
 * Groups of commands for the differential test: generators of random commands, and comparisons of their
 * replies.
 */
import type { Comparison } from './compare.ts';

/**
 * The generators and comparisons for the commands of one data type or topic. Each group is defined in a file
 * in `groups/`.
 */
export interface Group {
  readonly name: string;
  /** Each function returns one command. A more frequent command appears several times. */
  readonly commands: readonly ((source: Source) => string[])[];
  /** Each function returns several commands that belong together. These are used occasionally. */
  readonly scenes?: readonly ((source: Source) => string[][])[];
  /** How often a scene is used instead of a single command. The default is 0.05. */
  readonly sceneChance?: number;
  /**
   * Comparisons other than byte by byte, by the command's name in lower case (`xinfo|stream` for a
   * subcommand).
   */
  readonly compare?: Readonly<Record<string, Comparison>>;
  /** Sent before each sequence, so that both servers start with the same state. */
  readonly before?: readonly (readonly string[])[];
  /** True if nodes handle these commands without the store, and reject them in a transaction. */
  readonly local?: true;
  /** Whether a command must be sent unchanged, without an added or dropped argument. */
  readonly sendUnchanged?: (args: readonly string[]) => boolean;
}

/**
 * Marker in front of a command that sends it on a second connection. That connection is reopened for each
 * sequence, and whenever the server has closed it.
 */
export const SECOND = '@second';

/** Keys shared by all groups, so that commands of different types operate on the same keys. */
export const KEYS: readonly string[] = ['a', 'b', 'c', 'd', 'e', 'f', '', 'h[a-z]*o', '\x00\xff\r\n'];

const INTEGERS = [
  '0',
  '1',
  '-1',
  '2',
  '5',
  '10',
  '-7',
  '100',
  '255',
  '-0',
  '+5',
  ' 5',
  '5 ',
  '007',
  '',
  'abc',
  '1.5',
  '1e3',
  '9223372036854775807',
  '-9223372036854775808',
  '9223372036854775808',
  '-9223372036854775809',
  '9007199254740991',
  '9007199254740993',
  '4294967296',
  '2147483648',
  '-2147483649',
  '18446744073709551616',
];
const FLOATS = [
  '0',
  '0.1',
  '-0.25',
  '1.5',
  '1e3',
  '.5',
  '5.',
  '-0',
  '+7.25',
  'inf',
  '-inf',
  '+inf',
  'nan',
  '0x10',
  '1e400',
  '',
  'abc',
  ' 1',
  '1 ',
  '3.14159265358979',
  '12345678901234567890.5',
  '1e-20',
  '(1',
  '9007199254740993',
  '1e17',
];
const VALUES = [
  '',
  'x',
  'hello world',
  '\x00\x01\xfe\xff',
  'v'.repeat(60),
  'w'.repeat(70),
  '12',
  '-3',
  '10.5',
  'line\r\nbreak',
];

/** Random arguments from a seed. */
export class Source {
  #state: number;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e37_79b1) | 0;
  }

  /** Returns a whole number in [0, bound): xorshift32 over a Weyl sequence. */
  below(bound: number): number {
    this.#state = (this.#state + 0x6d2b_79f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000) * bound);
  }

  chance(probability: number): boolean {
    return this.below(1_000_000) < probability * 1_000_000;
  }

  pick<T>(from: readonly T[]): T {
    return from[this.below(from.length)] as T;
  }

  /** Calls `make` one to `max` times. */
  some(make: () => string | string[], max = 3): string[] {
    return Array.from({ length: 1 + this.below(max) }, make).flat();
  }

  /** None, one or several of the options, in any order and case. */
  options(makers: readonly (() => string[])[]): string[] {
    const chosen: string[] = [];
    for (let left = this.pick([0, 0, 1, 1, 2, 3]); left > 0; left--) {
      const [name = '', ...rest] = this.pick(makers)();
      chosen.push(this.chance(0.3) ? name.toLowerCase() : name, ...rest);
    }
    return chosen;
  }

  key(): string {
    return this.pick(KEYS);
  }

  /** Returns an arbitrary byte string. */
  value(): string {
    return this.chance(0.2) ? this.member() : this.pick(VALUES);
  }

  /**
   * Returns one of a few members, so that commands often use the same ones. About half are small integers.
   */
  member(): string {
    if (this.chance(0.4)) return String(this.below(12));
    return this.chance(0.1) ? this.pick(VALUES) : `m${this.below(10)}`;
  }

  /** Returns a small integer (see `small`), a boundary value, or a string that is not a 64-bit integer. */
  integer(): string {
    return this.chance(0.5) ? this.small() : this.pick(INTEGERS);
  }

  /** Returns a small integer, which may be negative. */
  small(): string {
    return String(this.below(14) - 5);
  }

  float(): string {
    if (this.chance(0.3)) return this.pick(FLOATS);
    const number = this.below(2000) / 4 - 250;
    return String(number);
  }
}

/** Commands whose last argument is a timeout. With another argument after it, they could block forever. */
const TIMED_LAST = /^b[lrz]pop/i;

/**
 * Returns a random command of a group. Occasionally its name is in lower case, or an argument is added or
 * dropped.
 */
export function commandOf(group: Group, source: Source): string[] {
  const args = source.pick(group.commands)(source);
  if (group.sendUnchanged?.(args) === true) return args;
  const dice = source.below(60);
  if (dice === 0 && args.length > 1) return args.slice(0, -1);
  if (dice === 1) return [...args, TIMED_LAST.test(args[0] ?? '') ? 'x' : source.value()];
  if (dice < 8) return [(args[0] ?? '').toLowerCase(), ...args.slice(1)];
  return args;
}
