/** Commands about this node, for the console's command line. `POST /v1/command` rejects them. */
import { rejectionOf } from '../../store/errors.ts';
import type { ClientConnection, PortContext, ServerView } from '../commands/context.ts';
import { resolve } from '../commands/table.ts';
import { JsonReply } from '../json/json-reply.ts';

/**
 * These commands reply synchronously, and use only the connection fields in {@link Caller} and {@link
 * ServerView}.
 */
export const LOCAL_COMMANDS: readonly string[] = [
  'info',
  'role',
  'lastsave',
  'bgsave',
  ...Object.entries({
    acl: ['cat', 'dryrun', 'genpass', 'getuser', 'list', 'log', 'users', 'whoami'],
    client: ['list'],
    cluster: ['info', 'keyslot', 'myid', 'nodes', 'shards', 'slots'],
    command: ['count', 'docs', 'info', 'list'],
    config: ['get', 'resetstat'],
    hotkeys: ['get', 'reset', 'start', 'stop'],
    latency: ['doctor', 'histogram', 'history', 'latest', 'reset'],
    memory: ['doctor', 'stats'],
    pubsub: ['channels', 'numpat', 'numsub'],
    slowlog: ['get', 'len', 'reset'],
  }).flatMap(([container, names]) => names.map((name) => `${container}|${name}`)),
];

type Caller = Pick<ClientConnection, 'userName' | 'secure' | 'localAddress'>;

/** The user's permissions must already have been checked. */
export async function runLocal(
  port: PortContext,
  caller: Caller,
  args: readonly string[],
): Promise<JsonReply> {
  const reply = new JsonReply();
  reply.isTyped = true;
  const command = resolve(args);
  if (typeof command === 'string') reply.error(command);
  else if (command.kind !== 'local' || !LOCAL_COMMANDS.includes(command.name))
    reply.error(`ERR '${command.name}' is not run here; send it to POST /v1/command`);
  else {
    port.engine.activity.counts(command);
    await command.prefetch?.(port, args);
    const { proxy, isPrimary, settings } = port;
    const view: ServerView = { proxy, isPrimary, clusterEnabled: settings.clusterEnabled };
    const connection = {
      ...caller,
      ...view,
      port,
      protocol: 3,
      countAllocated: (_bytes) => {},
    } as ClientConnection;
    const rejection = rejectionOf(() => command.run(connection, args, reply));
    if (rejection !== null) reply.error(rejection);
  }
  return reply;
}
