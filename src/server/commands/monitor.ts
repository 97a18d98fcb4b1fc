/** MONITOR; see `monitors.ts` of the server. */
import type { LocalCommand } from './context.ts';
import { localCommands } from './container.ts';

export const monitorCommands: readonly LocalCommand[] = localCommands('server', [
  {
    name: 'monitor',
    databases: 'all',
    arity: 1,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    summary: 'Shows every command that this node receives, until RESET or QUIT',
    differs: 'Includes the commands that other nodes have forwarded to this node.',
    since: '1.0.0',
    complexity: 'O(1)',
    // The permission to see other clients' commands may just have been revoked.
    consistency: 'cluster',
    awaitsLeader: true,
    alone: true,
    run(connection, _args, reply) {
      connection.port.engine.activity.monitors.add(connection);
      reply.ok();
    },
  },
]);
