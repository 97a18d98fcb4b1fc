/**
 * A command that is blocked on several keys runs again for the one key that has something now. As in Redis,
 * the client is served from that key, whatever the keys before it hold by then. The arguments have been run
 * before, so they are well-formed.
 */

/** Returns the arguments for `key` alone, which is one of the keys that the command waits for. */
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

/** Whether the command may block with these arguments: XREAD and XREADGROUP block only with BLOCK. */
export function mayWait({ flags }: { readonly flags: readonly string[] }, args: readonly string[]): boolean {
  if (!flags.includes('blocking')) return false;
  const name = (args[0] ?? '').toLowerCase();
  return (name !== 'xread' && name !== 'xreadgroup') || streamsOf(args).blocks;
}

/** Returns the group of an XREADGROUP; `null` for any other command. */
export function groupOf(args: readonly string[]): string | null {
  return (args[0] ?? '').toLowerCase() === 'xreadgroup' ? streamsOf(args).group : null;
}

/**
 * Reads the options before the streams of XREAD and XREADGROUP. `first`: position of the first stream, or the
 * number of arguments if there is none. `claimMs`: the idle time behind CLAIM; Infinity without.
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
        // The number is not skipped, so that older entries find the same keys as ever.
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
