/** Finds the options and streams of XREAD and XREADGROUP without running the command. */
import type { Layout } from '../slots/split.ts';

/**
 * Parses the options that precede the streams in XREAD and XREADGROUP. `first` is the position of the first
 * stream, or the number of arguments if there is none. `claimMs` is the idle time of the CLAIM option, or
 * Infinity without that option.
 */
export function streamsOf(args: readonly string[]): {
  first: number;
  blocks: boolean;
  group: string | null;
  claimMs: number;
} {
  let claimMs = Infinity;
  let blocks = false;
  let group: string | null = null;
  for (let at = 1; at < args.length; at++) {
    switch ((args[at] ?? '').toLowerCase()) {
      case 'streams':
        return { first: at + 1, blocks, group, claimMs };
      case 'block':
        blocks = true;
        at += 1;
        break;
      case 'claim':
        // Unlike for BLOCK and COUNT, `at` does not advance past the option's value, because older log
        // entries must resolve to the same keys in every release.
        claimMs = Number(args[at + 1]);
        break;
      case 'count':
        at += 1;
        break;
      case 'group':
        group = args[at + 1] ?? '';
        at += 2;
    }
  }
  return { first: args.length, blocks, group, claimMs };
}

/** Options, STREAMS, all keys, and all IDs. */
export const streamLayout: Layout = (args) => {
  const { first } = streamsOf(args);
  const count = (args.length - first) / 2;
  if (!Number.isInteger(count)) return null;
  const repeated = args.slice(1, first);
  return {
    items: args.slice(first, first + count).map((key, at) => [key, args[first + count + at] ?? '']),
    repeated,
    argsOf: (some) => [...repeated, ...some.map(([key]) => key), ...some.map(([, id = '']) => id)],
  };
};

/** See `DataCommand.withOnlyKey`. */
export function withOnlyStream(args: readonly string[], key: string): readonly string[] {
  const { first } = streamsOf(args);
  const count = (args.length - first) / 2;
  return [...args.slice(0, first), key, args[args.indexOf(key, first) + count] ?? ''];
}
