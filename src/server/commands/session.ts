/**
 * KVORUM.SESSION: runs each write exactly once, whatever happens to connections and nodes. See
 * `exactly-once.ts`.
 */
import { sessionCommands as replicated } from '../../store/commands/sessions.ts';
import { NOT_AN_INTEGER, rejectWith } from '../../store/errors.ts';
import { clampInteger, parseInteger } from '../../store/base/integer.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { container } from './container.ts';

export const sessionCommands: readonly LocalCommand[] = [
  container(
    'kvorum',
    {
      name: 'kvorum.session',
      categories: ['slow', 'connection'],
      summary: 'Groups subcommands that make it safe to retry a write',
      since: '7.0.0',
    },
    [
      {
        name: 'resume',
        consistency: 'node',
        usage: '<id> <sequence>',
        arity: 4,
        flags: ['loading', 'stale', 'fast'],
        summary:
          'Resumes a session: gives the next write of this connection the sequence number, and each further one the next.',
        since: '7.0.0',
        complexity: 'O(1)',
        alone: true,
        run: resume,
      },
    ],
    replicated,
  ),
];

function resume(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const id = parseInteger(args[2] ?? '');
  const sequence = parseInteger(args[3] ?? '');
  if (id === undefined || sequence === undefined) rejectWith(NOT_AN_INTEGER);
  const [first, next] = [clampInteger(id), clampInteger(sequence)];
  if (first < 1 || next < 1 || first === Number.MAX_SAFE_INTEGER || next === Number.MAX_SAFE_INTEGER)
    rejectWith('ERR session and sequence are whole numbers from 1 on, below 2^53 - 1');
  connection.resume(first, next);
  reply.ok();
}
