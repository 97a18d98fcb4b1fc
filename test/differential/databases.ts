/**
 * Commands that refer to a database by number. They are mixed into every run, so that all groups are tested
 * with several databases.
 */
import { type Group, SECOND, type Source } from './group.ts';

function database(source: Source): string {
  return source.chance(0.1) ? source.pick(['16', '-1', 'x', '']) : source.pick(['0', '1', '15']);
}

const select = (source: Source): string[] => ['SELECT', database(source)];
const move = (source: Source): string[] => ['MOVE', source.key(), database(source)];

const COMMANDS: Group['commands'] = [
  select,
  select,
  move,
  move,
  (source) => ['SWAPDB', database(source), database(source)],
  (source) => ['COPY', source.key(), source.key(), 'DB', database(source), ...source.pick([[], ['REPLACE']])],
  (source) => (source.chance(0.4) ? ['FLUSHDB'] : ['DBSIZE']),
];

/**
 * Returns commands that take a database number, mixed with commands whose replies show which database is
 * selected.
 */
function calls(source: Source): string[][] {
  return Array.from({ length: 1 + source.below(3) }).flatMap(() => [
    source.pick(COMMANDS)(source),
    source.pick([['DBSIZE'], ['TYPE', source.key()], ['SET', source.key(), source.value()]]),
  ]);
}

/** Runs the commands in ARGV, each preceded by its argument count. */
const SCRIPT = `local replies, at = {}, 1
while at <= #ARGV do
  table.insert(replies, redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])))
  at = at + ARGV[at] + 1
end
return replies`;

function script(source: Source): string[] {
  return ['EVAL', SCRIPT, '0', ...calls(source).flatMap((args) => [String(args.length), ...args])];
}

function watched(source: Source): string[][] {
  const key = source.key();
  const change = source.pick([
    ['SET', key, 'other'],
    ['MOVE', key, database(source)],
    ['COPY', key, key, 'DB', database(source), 'REPLACE'],
    [
      'SWAPDB',
      ...source.pick([
        ['0', '1'],
        ['15', '1'],
        ['0', '15'],
      ]),
    ],
    ['FLUSHDB'],
  ]);
  const by = source.pick([[], [SECOND]]);
  return [
    ['WATCH', key],
    [...by, ...select(source)],
    [...by, ...change],
    ['MULTI'],
    ...calls(source),
    ['EXEC'],
  ];
}

export const databases: Group = {
  name: 'databases',
  commands: COMMANDS,
  scenes: [
    (source) => [['MULTI'], ...calls(source), script(source), ['DBSIZE'], ['EXEC']],
    (source) => [script(source), ['DBSIZE']],
    watched,
  ],
};
