/**
 * WAIT and WAITAOF in scripts. They cannot block there, and the number of nodes that have stored a write is
 * not part of the replicated state, so they always report 0.
 */
import type { DataCommand, Run } from '../command.ts';
import { integerArgument } from './option-reader.ts';
import { internalCommand } from './rows.ts';
import { rejectWith } from '../errors.ts';

const run: Run = (_context, args, reply) => {
  const counts = args.slice(1, -1);
  for (const count of counts) integerArgument(count);
  const timeout = integerArgument(args.at(-1), 'ERR timeout is not an integer or out of range');
  if (timeout < 0) rejectWith('ERR timeout is negative');
  if (counts.length > 1) reply.array(counts.length);
  counts.forEach(() => reply.integer(0));
};

/** WAIT and WAITAOF by name. Scripts may call them from log format 8 on. */
export const scriptOnlyCalls: ReadonlyMap<string, DataCommand> = new Map(
  Object.entries({ wait: 3, waitaof: 4 }).map(([name, arity]) => [
    name,
    internalCommand({ name, arity, write: false, categories: ['slow', 'connection'], run }),
  ]),
);
