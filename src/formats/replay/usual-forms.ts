/**
 * Normalizes the commands of append-only files. Servers log some commands in forms that clients may not send,
 * or that only the newest servers accept.
 */
import { withFieldsLast } from '../../store/commands/hash-expiry.ts';
import { EXPIRY_MAX } from '../../store/types/hash.ts';
import type { Command } from '../commands.ts';

/**
 * Returns an equivalent command that every target accepts, with its expiry time in milliseconds. `isLogged`:
 * whether the file is an append-only file.
 */
export function inUsualForm(args: Command, isLogged: boolean): Command {
  switch (args[0]?.toUpperCase()) {
    // A node of Redis Cluster logs this for each key that it receives in a resharding.
    case 'RESTORE-ASKING':
      return args.with(0, 'RESTORE');
    case 'XADD':
    case 'XTRIM':
      return withoutLimit(args);
    case 'SET':
      return isLogged ? withoutInvalidConditions(args) : args;
    case 'MSETEX':
      return withOneExpiry(args);
    // Servers log all other ways to set the expiry time of a field as one of these.
    case 'HPEXPIREAT':
    case 'HSETEX':
      return isLogged ? withCappedExpiry(withFieldsLast(args)) : withFieldsLast(args);
    default:
      return withFieldsLast(args);
  }
}

/** Valkey accepts later expiry times for hash fields than Redis and kvorum do. */
function withCappedExpiry(args: Command): Command {
  const end = args.findIndex((arg, at) => at > 1 && /^fields$/i.test(arg));
  // The time is the only number between the key and FIELDS.
  return args.map((arg, at) => (at > 1 && at < end && Number(arg) > EXPIRY_MAX ? String(EXPIRY_MAX) : arg));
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

/**
 * Redis accepts NX or XX after a comparison, and servers drop a compared value "get" together with the option
 * GET. The conditions of a logged SET were true, so they are not needed.
 */
function withoutInvalidConditions(args: Command): Command {
  const at = args.findIndex((arg, index) => index > 2 && /^ifd?(?:eq|ne)$/i.test(arg));
  if (at === -1) return args;
  const rest = args.slice(at + 2);
  if (at + 1 < args.length && !rest.some((arg) => /^[nx]x$/i.test(arg))) return args;
  return [...args.slice(0, at), ...rest.filter((arg) => !/^[nx]x$/i.test(arg))];
}

const SHORTEN_FIELDS = `for i = 2, #ARGV do
  if redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[i])[1] > 0 then
    redis.call('HPEXPIREAT', KEYS[1], ARGV[1], 'LT', 'FIELDS', 1, ARGV[i])
  end
end`;

/**
 * Converts an HPEXPIREAT with several conditions, which only Valkey accepts. GT implies XX, but LT does not.
 */
export function withOneCondition(args: Command): Command {
  const end = args.findIndex((arg, at) => at > 2 && /^fields$/i.test(arg));
  if (end <= 4) return args;
  const conditions = args.slice(3, end).map((word) => word.toUpperCase());
  if (conditions.includes('XX') && conditions.includes('LT'))
    return ['EVAL', SHORTEN_FIELDS, '1', ...args.slice(1, 3), ...args.slice(end + 2)];
  return args.toSpliced(3, conditions.length, conditions.find((word) => word !== 'XX') ?? 'XX');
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
