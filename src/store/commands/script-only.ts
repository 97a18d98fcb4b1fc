/** The forms in which scripts can call commands that a node otherwise handles locally. */
import type { DataCommand, Run } from '../command.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith, SUBSCRIBERS_UNKNOWN } from '../errors.ts';
import type { Space } from '../replicated/subscriber-table.ts';
import { integerArgument } from './option-reader.ts';
import { internalCommand } from './rows.ts';

/**
 * WAIT and WAITAOF cannot block in a script, and the number of nodes that have stored a write is not part of
 * the replicated state, so they always report 0.
 */
const runWait: Run = (_context, args, reply) => {
  const counts = args.slice(1, -1);
  for (const count of counts) integerArgument(count);
  const timeout = integerArgument(args.at(-1), 'ERR timeout is not an integer or out of range');
  if (timeout < 0) rejectWith('ERR timeout is negative');
  if (counts.length > 1) reply.array(counts.length);
  counts.forEach(() => reply.integer(0));
};

function waitCommand(name: string, arity: number): DataCommand {
  const categories = ['slow', 'connection'];
  return internalCommand({
    name,
    arity,
    write: false,
    categories,
    clusterVersion: FORMAT_OF.redis8,
    run: runWait,
  });
}

function countCommand(name: string, space: Space): DataCommand {
  return internalCommand({
    name,
    arity: -2,
    write: false,
    categories: ['pubsub', 'slow'],
    clusterVersion: FORMAT_OF.subscriberTable,
    run(context, args, reply) {
      const names = args.slice(2);
      const counts = names.map(
        (each) => context.countSubscribers?.(space, each) ?? rejectWith(SUBSCRIBERS_UNKNOWN),
      );
      reply.array(2 * names.length);
      for (const [at, count] of counts.entries()) {
        reply.bulk(names[at] ?? '');
        reply.integer(count);
      }
    },
  });
}

export const waitCalls: readonly DataCommand[] = [waitCommand('wait', 3), waitCommand('waitaof', 4)];
export const pubsubCalls: readonly DataCommand[] = [
  countCommand('pubsub|numsub', 'channels'),
  countCommand('pubsub|shardnumsub', 'shards'),
];

const byName = new Map([...waitCalls, ...pubsubCalls].map((command) => [command.name, command]));

export function scriptOnlyCallOf([first = '', second = '']: readonly string[]): DataCommand | undefined {
  const name = first.toLowerCase();
  if (name.includes('|')) return undefined;
  return byName.get(name === 'pubsub' ? `${name}|${second.toLowerCase()}` : name);
}
