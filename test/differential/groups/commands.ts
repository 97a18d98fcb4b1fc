/** COMMAND: information about commands, and about the keys among their arguments, which may be malformed. */
import { versionNumber } from '../../../src/store/base/redis-version.ts';
import { dataCommands, dataSubcommands } from '../../../src/store/table.ts';
import type { Value } from '../compare.ts';
import type { Group, Source } from '../group.ts';

/** The commands of Redis 7.0 itself, without those whose arity has changed since. */
const NAMES: readonly string[] = [...dataCommands.values(), ...dataSubcommands.values()]
  .filter(({ since }) => versionNumber(since) < versionNumber('7.1.0'))
  .filter(({ name }) => !/^(delete|kvorum|config|zrank|zrevrank|bf|json)/.test(name))
  .map(({ name }) => name);

const LOCAL = [
  'multi',
  'exec',
  'watch',
  'subscribe',
  'ssubscribe',
  'publish',
  'client|list',
  'command|getkeys',
];

const WORDS = ['STORE', 'storedist', 'GET', 'by', 'STREAMS', 'count', 'limit', 'group', 'set', 'u8', 'm'];

function words(source: Source): string[] {
  return source.some(() => {
    if (source.chance(0.4)) return source.key();
    return source.chance(0.5) ? source.pick(WORDS) : source.small();
  }, 8);
}

/** Returns a name and nonsense arguments. */
function request(source: Source): string[] {
  return [...source.pick(NAMES).split('|'), ...words(source)];
}

/** Typical forms of commands whose keys have no fixed positions. */
const MOVABLE: readonly ((source: Source) => string[])[] = [
  (source) => [
    'set',
    source.key(),
    source.value(),
    ...source.options([() => ['GET'], () => ['EX', '9'], () => ['NX']]),
  ],
  (source) => [
    'bitfield',
    source.key(),
    ...source.some(() =>
      source.pick([
        ['GET', 'u8', '0'],
        ['SET', 'u8', '0', '1'],
        ['OVERFLOW', 'SAT'],
      ]),
    ),
  ],
  (source) => [
    'sort',
    source.key(),
    ...source.options([() => ['BY', 'store'], () => ['STORE', source.key()], () => ['LIMIT', '0', '1']]),
  ],
  (source) => [
    'georadius',
    source.key(),
    '1',
    '2',
    '3',
    'm',
    ...source.pick([[], ['STORE', source.key()], ['storedist', source.key(), 'STORE', source.key()]]),
  ],
  (source) => ['eval', 'x', String(source.below(3)), ...source.some(() => source.key())],
  (source) => ['zunionstore', source.key(), String(source.below(4)), ...source.some(() => source.key())],
  (source) => ['lmpop', String(source.below(4)), ...source.some(() => source.key()), 'LEFT'],
  (source) => [
    'xread',
    ...source.options([() => ['COUNT', '1'], () => ['BLOCK', '0']]),
    'STREAMS',
    ...source.some(() => source.key(), 4),
  ],
  (source) => ['xreadgroup', 'GROUP', 'g', 'c', 'STREAMS', ...source.some(() => source.key(), 4)],
];

/** Compares replies of COMMAND INFO except for the command tips, which depend on kvorum's own routing. */
function sameInfo(expected: Value, actual: Value): boolean {
  return JSON.stringify(withoutHints(expected)) === JSON.stringify(withoutHints(actual));
}

function withoutHints(value: Value): unknown {
  if (!('items' in value)) return value;
  const items = value.items.filter((_, at) => !(value.type === '*' && value.items.length === 10 && at === 7));
  const inner = items.map(withoutHints);
  // Categories are not ordered.
  return value.items.every((item) => 'text' in item && item.text.startsWith('@'))
    ? inner.map(String).sort()
    : inner;
}

export const group: Group = {
  name: 'commands',
  local: true,
  commands: [
    (source) => ['COMMAND', 'INFO', ...source.some(() => source.pick([...NAMES, ...LOCAL, 'nope', 'get|x']))],
    (source) => ['COMMAND', 'GETKEYSANDFLAGS', ...source.pick(MOVABLE)(source)],
    (source) => ['COMMAND', 'GETKEYSANDFLAGS', ...source.pick(MOVABLE)(source)],
    (source) => ['COMMAND', 'GETKEYSANDFLAGS', ...request(source)],
    (source) => ['COMMAND', 'GETKEYS', ...request(source)],
    () => ['COMMAND', 'LIST', 'FILTERBY', 'ACLCAT', 'transaction'],
    () => ['COMMAND', 'LIST', 'FILTERBY', 'PATTERN', 'X[gi]*'],
    (source) => ['COMMAND', 'LIST', ...source.some(() => source.pick(['FILTERBY', 'MODULE', 'nope']))],
  ],
  // Without arguments, some subcommands return all commands, and the two servers support different ones.
  sendUnchanged: ([, subcommand]) => subcommand === 'INFO' || subcommand === 'LIST',
  compare: { 'command|info': sameInfo, 'command|list': 'unordered' },
};
