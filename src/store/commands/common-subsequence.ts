/** LCS: the longest common subsequence of two strings. */
import type { DataCommand, Run } from '../command.ts';
import { CommonSubsequence, isTooLongForTable } from '../base/common-subsequence.ts';
import { SYNTAX_ERROR, rejectWith } from '../errors.ts';
import type { ReplyWriter } from '../reply.ts';
import { allPairs } from '../scripts/costs.ts';
import { isString, textOf } from '../types/value.ts';
import { OptionReader } from './option-reader.ts';
import { TWO_KEYS } from './positions.ts';
import { commandsOf } from './rows.ts';
import { times } from '../estimate.ts';

interface Options {
  /** The LEN option. */
  length: boolean;
  /** The IDX option. */
  ranges: boolean;
  /** The MINMATCHLEN option. */
  rangeMin: number;
  /** The WITHMATCHLEN option. */
  rangeLengths: boolean;
}

/** Parses the options that follow the keys. */
function parseOptions(args: readonly string[]): Options {
  const options: Options = { length: false, ranges: false, rangeMin: 0, rangeLengths: false };
  const reader = new OptionReader(args, 3);
  while (reader.left > 0) {
    const word = reader.word();
    if (word === 'len') options.length = true;
    else if (word === 'idx') options.ranges = true;
    else if (word === 'withmatchlen') options.rangeLengths = true;
    else if (word === 'minmatchlen') options.rangeMin = reader.clamped();
    else rejectWith(SYNTAX_ERROR);
  }
  if (options.length && options.ranges)
    rejectWith('ERR If you want both the length and indexes, please just use IDX.');
  return options;
}

const runLcs: Run = (context, args, reply) => {
  const values = args.slice(1, 3).map((key) => context.keyspace.get(key, context.now)?.value ?? '');
  const [first = '', second = ''] = values;
  if (!isString(first) || !isString(second)) rejectWith('ERR The specified keys must contain string values');
  const options = parseOptions(args);
  const [one, other] = [textOf(first), textOf(second)];
  if (isTooLongForTable(one, other))
    rejectWith('ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len');
  const common = new CommonSubsequence(one, other);
  if (options.ranges) replyRanges(common, options, reply);
  else if (options.length) reply.integer(common.length);
  else reply.bulk(common.text());
};

function replyRanges(common: CommonSubsequence, options: Options, reply: ReplyWriter): void {
  const lengthOf = (range: readonly [number, number]): number => range[1] - range[0] + 1;
  const ranges = common.ranges().filter(({ first }) => lengthOf(first) >= options.rangeMin);
  reply.map(2);
  reply.bulk('matches');
  reply.array(ranges.length);
  for (const { first, second } of ranges) {
    reply.array(options.rangeLengths ? 3 : 2);
    for (const range of [first, second]) {
      reply.array(2);
      for (const position of range) reply.integer(position);
    }
    if (options.rangeLengths) reply.integer(lengthOf(first));
  }
  reply.bulk('len');
  reply.integer(common.length);
}

export const commonSubsequenceCommands: readonly DataCommand[] = commandsOf('string', [
  {
    name: 'lcs',
    estimate: times(5, allPairs),
    arity: -3,
    flags: ['readonly'],
    keys: TWO_KEYS,
    scriptSteps: allPairs,
    usage: '<key1> <key2> [LEN] [IDX] [MINMATCHLEN <len>] [WITHMATCHLEN]',
    summary: 'Finds the longest common subsequence of two strings',
    since: '7.0.0',
    complexity: 'O(N*M) where N and M are the lengths of the strings',
    run: runLcs,
  },
]);
