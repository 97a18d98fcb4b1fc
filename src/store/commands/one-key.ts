/**
 * Rewrites a command that is blocked on several keys, so that it is retried for only the key that now has
 * data. As in Redis, the client is served from that key, even if keys earlier in its list have data by then.
 * The command has already run once, so its arguments are valid.
 */
import { hasLockOption } from './lock-arguments.ts';

/** Returns the arguments restricted to `key`, which is one of the keys that the command is blocked on. */
export function forOneKey(args: readonly string[], key: string): readonly string[] {
  const [name = '', second = ''] = args;
  switch (name.toLowerCase()) {
    case 'blpop':
    case 'brpop':
    case 'bzpopmin':
    case 'bzpopmax':
      return [name, key, args.at(-1) ?? ''];
    case 'blmpop':
    case 'bzmpop':
      return [name, second, '1', key, ...args.slice(3 + Number(args[2]))];
    case 'xread':
    case 'xreadgroup': {
      const { first } = streamsOf(args);
      const count = (args.length - first) / 2;
      const at = args.indexOf(key, first);
      return [...args.slice(0, first), key, args[at + count] ?? ''];
    }
    default:
      return args;
  }
}

/**
 * Whether the command may block with these arguments: XREAD and XREADGROUP block only with BLOCK, and
 * KVORUM.LOCK only with WAIT.
 */
export function mayWait({ flags }: { readonly flags: readonly string[] }, args: readonly string[]): boolean {
  if (!flags.includes('blocking')) return false;
  const name = (args[0] ?? '').toLowerCase();
  if (name === 'kvorum.lock') return hasLockOption(args, 'wait');
  return (name !== 'xread' && name !== 'xreadgroup') || streamsOf(args).blocks;
}

/** Returns the group of an XREADGROUP; `null` for any other command. */
export function groupOf(args: readonly string[]): string | null {
  return (args[0] ?? '').toLowerCase() === 'xreadgroup' ? streamsOf(args).group : null;
}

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
