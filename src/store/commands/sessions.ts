/**
 * Sessions, for clients that need each write to run exactly once; see `exactly-once.ts`. RESUME, which
 * assigns sequence numbers to a connection's writes, is implemented by the connection.
 */
import type { DataCommand } from '../command.ts';
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import { unknownSession } from '../replicated/exactly-once.ts';
import { replyFields } from '../reply.ts';
import { clampedArgument } from './option-reader.ts';
import { NO_KEYS } from './positions.ts';
import { commandsOf } from './rows.ts';

/** Before log format 5, the log does not record the owner of a session, so any user can use it. */
function ownerOf({ format, user }: Context): string | null {
  return format < FORMAT_OF.sessionUsers ? null : user;
}

const shared = {
  ofUser: true,
  keys: NO_KEYS,
  since: '7.0.0',
  complexity: 'O(1)',
} as const;

export const sessionCommands: readonly DataCommand[] = commandsOf('kvorum', [
  {
    ...shared,
    name: 'kvorum.session|open',
    arity: 2,
    flags: ['write', 'no_multi', 'fast'],
    summary: 'Opens a session and returns its ID; IDs are never reused.',
    // The session ID is this write's number, counted from the start of the log, so it is the same on every
    // node.
    run(context, _args, reply) {
      context.once.open(context.keyspace.writeNumber, ownerOf(context));
      reply.integer(context.keyspace.writeNumber);
    },
  },
  {
    ...shared,
    name: 'kvorum.session|close',
    scope: 'everyShard',
    usage: '<id>',
    arity: 3,
    flags: ['write', 'no_multi', 'fast'],
    summary: 'Closes a session and removes the replies kept for it; returns 0 if the session does not exist.',
    run(context, args, reply) {
      const id = clampedArgument(args[2]);
      reply.integer(context.once.close(id, ownerOf(context)) ? 1 : 0);
    },
  },
  {
    ...shared,
    name: 'kvorum.session|info',
    needsRound: true,
    scope: 'everyShard',
    usage: '<id>',
    arity: 3,
    flags: ['readonly', 'no_multi', 'fast'],
    summary:
      'Returns the sequence number that the next write of a session must have, and the lowest one whose reply is kept.',
    run(context, args, reply) {
      const id = clampedArgument(args[2]);
      const facts = context.once.facts(id, ownerOf(context));
      if (facts === null) rejectWith(unknownSession(id));
      reply.map(3);
      replyFields(reply, { id, next: facts.next, oldest: facts.oldest });
    },
  },
]);
