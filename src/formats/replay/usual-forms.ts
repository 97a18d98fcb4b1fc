/**
 * Normalizes the commands of append-only files. Servers log some commands in forms that clients may not send,
 * or that only the newest servers accept.
 */
import { withFieldsLast } from '../../store/commands/hash-expiry.ts';
import type { Command } from '../commands.ts';

/** Returns an equivalent command that every target accepts, with its expiry time in milliseconds. */
export function inUsualForm(args: Command): Command {
  switch (args[0]?.toUpperCase()) {
    // A node of Redis Cluster logs this for each key that it receives in a resharding.
    case 'RESTORE-ASKING':
      return args.with(0, 'RESTORE');
    case 'XADD':
    case 'XTRIM':
      return withoutLimit(args);
    case 'MSETEX':
      return withOneExpiry(args);
    default:
      return withFieldsLast(args);
  }
}

/** Of a repeated expiry option of MSETEX, servers use and rewrite only the last. They may also keep EXAT. */
function withOneExpiry(args: Command): Command {
  const start = 2 + 2 * Number(args[1]);
  const isExpiry = (at: number): boolean => at >= start && /^[ep]x(?:at)?$/i.test(args[at] ?? '');
  const last = args.findLastIndex((_, at) => isExpiry(at));
  const [unit, time] = [args[last]?.toUpperCase(), args[last + 1]];
  if ((unit !== 'EXAT' && unit !== 'PXAT') || time === undefined) return args;
  return [
    ...args.filter((_, at) => !isExpiry(at) && !isExpiry(at - 1)),
    'PXAT',
    unit === 'EXAT' ? `${time}000` : time,
  ];
}

/** An approximate trim is logged as the equivalent exact trim but keeps its LIMIT, which is removed here. */
function withoutLimit(args: Command): Command {
  const { options, end } = streamOptions(args);
  const isExact = options.some(([word, sign]) => (word === 'MAXLEN' || word === 'MINID') && sign === '=');
  if (!isExact) return args;
  return [...args.slice(0, 2), ...options.filter(([word]) => word !== 'LIMIT').flat(), ...args.slice(end)];
}

const VALUES_OF_OPTION: Readonly<Record<string, number>> = {
  MAXLEN: 1,
  MINID: 1,
  LIMIT: 1,
  IDMPAUTO: 1,
  IDMP: 2,
};

/**
 * Returns the options of XADD or XTRIM, each as its name in upper case and its values. `end`: the position of
 * XADD's entry ID, which does not start with a letter.
 */
export function streamOptions(args: Command): { readonly options: Command[]; readonly end: number } {
  const options: Command[] = [];
  let end = 2;
  while (/^[a-z]/i.test(args[end] ?? '')) {
    const word = (args[end++] ?? '').toUpperCase();
    const hasSign = (word === 'MAXLEN' || word === 'MINID') && /^[~=]$/.test(args[end] ?? '');
    const values = args.slice(end, end + (hasSign ? 2 : (VALUES_OF_OPTION[word] ?? 0)));
    options.push([word, ...values]);
    end += values.length;
  }
  return { options, end };
}
