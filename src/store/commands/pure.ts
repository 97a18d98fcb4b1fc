/**
 * Commands that need neither keys nor node state: their replies depend only on their arguments and the time.
 * A node replies to them immediately; see `src/server/commands/pure.ts`. In a script they run as part of the
 * log entry.
 */
import type { Call, CommandSpec, DataCommand } from '../command.ts';
import type { Context } from '../context.ts';
import { rejectionOf, wrongArity } from '../errors.ts';
import { parseDatabase, selectedCommand } from './databases.ts';
import type { ReplyWriter } from '../reply.ts';
import { NO_KEYS } from './positions.ts';
import { complete, internalCommand, type Row } from './rows.ts';
import { followsRedis8, FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { REDIS_VERSION, REDIS_VERSION_BEFORE_FORMAT_8 } from '../base/redis-version.ts';

export type TimeSource = Pick<Context, 'microseconds'>;

/** `format` is the format of the log entry, if the command runs in one. */
export interface PureSpec extends CommandSpec, Pick<DataCommand, 'inScript' | 'readsTime'> {
  readonly writeReply: (
    args: readonly string[],
    clock: TimeSource,
    reply: ReplyWriter,
    format?: number,
  ) => void;
}

const MICROSECONDS_PER_SECOND = 1_000_000;

const shared = { complexity: 'O(1)' };

const rows: readonly (Row<PureSpec> & Pick<PureSpec, 'group'>)[] = [
  {
    ...shared,
    name: 'ping',
    arity: -1,
    flags: ['fast'],
    usage: '[<message>]',
    summary: 'Returns PONG, or the given message',
    since: '1.0.0',
    group: 'connection',
    writeReply(args, _clock, reply) {
      if (args.length === 1) reply.simple('PONG');
      else if (args.length === 2) reply.bulk(args[1] ?? '');
      else reply.error(wrongArity('ping'));
    },
  },
  {
    ...shared,
    name: 'echo',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    usage: '<message>',
    summary: 'Returns the given message',
    since: '1.0.0',
    group: 'connection',
    writeReply: (args, _clock, reply) => reply.bulk(args[1] ?? ''),
  },
  {
    ...shared,
    name: 'time',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    summary: 'Returns the time as seconds since 1970 and microseconds',
    since: '2.6.0',
    group: 'server',
    readsTime: true,
    writeReply(_args, clock, reply) {
      const time = clock.microseconds();
      const fraction = time % MICROSECONDS_PER_SECOND;
      reply.array(2);
      reply.bulk(String((time - fraction) / MICROSECONDS_PER_SECOND));
      reply.bulk(String(fraction));
    },
  },
  {
    ...shared,
    name: 'select',
    databases: (at) => at === 1,
    inScript: {
      run(context, args, reply) {
        context.database = parseDatabase(args[1], context.databases.count);
        reply.ok();
      },
    },
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    usage: '<index>',
    summary: 'Selects the database of this connection',
    since: '1.0.0',
    group: 'connection',
    // For callers that have only one database. Connections implement SELECT themselves.
    writeReply(args, _clock, reply) {
      const error = rejectionOf(() => parseDatabase(args[1], 1));
      if (error === null) reply.ok();
      else reply.error(error);
    },
  },
  {
    ...shared,
    name: 'lolwut',
    arity: -1,
    flags: ['readonly', 'fast'],
    usage: '[VERSION <version>]',
    summary: 'Returns the Redis version that the commands are compatible with',
    differs: 'Draws no picture.',
    since: '5.0.0',
    group: 'server',
    writeReply: (_args, _clock, reply, format = FORMAT_MAX) =>
      reply.verbatim(
        'txt',
        `Redis ver. ${followsRedis8({ format }) ? REDIS_VERSION : REDIS_VERSION_BEFORE_FORMAT_8}\n`,
      ),
  },
];

export const pureSpecs: readonly PureSpec[] = rows.map((row) => complete({ keys: NO_KEYS, ...row }));

/** The same commands by name, for use in transactions and scripts. */
export const pureCalls: ReadonlyMap<string, DataCommand> = new Map(
  pureSpecs.map(({ writeReply, ...spec }) => [
    spec.name,
    {
      ...spec,
      kind: 'data',
      write: false,
      run: (context, args, reply) => writeReply(args, context, reply, context.format),
    },
  ]),
);

/** UNWATCH between MULTI and EXEC. As in Redis, it is queued and has no effect when it runs. */
export const queuedUnwatch: DataCommand = internalCommand({
  write: false,
  name: 'unwatch',
  arity: 1,
  run: (_context, _args, reply) => reply.ok(),
});

/**
 * Internal command that replaces a denied request, so that the error is sent in the position of that
 * request's reply. Clients cannot send it.
 */
export const rejectedCommand: DataCommand = internalCommand({
  write: false,
  name: 'kvorum.refused',
  arity: 2,
  run(context, args, reply) {
    context.rejections += 1;
    reply.error(args[1] ?? '');
  },
});

/**
 * Internal command that precedes a call which stands in for part of another command, such as the LPOP of an
 * LMOVE across shards. Its arguments are that command, whose permissions then apply instead of the call's.
 * Clients cannot send it.
 */
export const permitCommand: DataCommand = internalCommand({
  write: false,
  name: 'kvorum.permit',
  arity: -2,
  clusterVersion: FORMAT_OF.crossShardTransactions,
  // MONITOR omits commands with the `admin` flag.
  flags: ['admin'],
  run: (_context, _args, reply) => reply.ok(),
});

/** All keyless commands that can occur in a transaction, by name. */
export const keylessCalls: ReadonlyMap<string, DataCommand> = new Map([
  ...pureCalls,
  ...[queuedUnwatch, rejectedCommand, selectedCommand, permitCommand].map(
    (command) => [command.name, command] as const,
  ),
]);

/** See {@link rejectedCommand}. */
export function rejectedCall(error: string): Call {
  return { command: rejectedCommand, args: [rejectedCommand.name, error] };
}
