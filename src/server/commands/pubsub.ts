/** Subscriptions, which each node manages itself, and PUBSUB, which reports them. */
import { NameFilter } from '../../store/commands/scan-options.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { ALL_KEYS } from '../../store/commands/positions.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { needMemory } from './need-memory.ts';
import { type Space, subscriptionBytes, type SubscriptionView } from '../pubsub/subscriptions.ts';
import { container, localCommands, type LocalSpec, withDefaults } from './container.ts';
import { writeValue } from './reply-value.ts';

/** Returns the count in a confirmation: of channels and patterns together, or of shard channels. */
function countOf({ subscribed }: ClientConnection, space: Space): number {
  if (space === 'shards') return subscribed.shards.size;
  return subscribed.channels.size + subscribed.patterns.size;
}

function confirm(connection: ClientConnection, kind: string, space: Space, name: string | null): void {
  const reply = connection.openPush(3);
  reply.bulk(kind);
  reply.bulk(name);
  reply.integer(countOf(connection, space));
}

/** Waits, because a lagging node would deliver messages from before the subscription. */
function subscribe(kind: string, space: Space): Pick<LocalSpec, 'awaitsMessages' | 'run'> {
  return {
    awaitsMessages: true,
    run: (connection, args) => {
      const names = args.slice(1);
      let bytes = 0;
      for (const name of names)
        if (!connection.subscribed[space].has(name)) bytes += subscriptionBytes(space, name);
      needMemory(connection, bytes, 'more subscriptions');
      for (const name of names) {
        connection.port.subscriptions.subscribe(connection, space, name);
        confirm(connection, kind, space, name);
      }
    },
  };
}

function unsubscribe(kind: string, space: Space): LocalSpec['run'] {
  return (connection, args) => {
    const names = args.length > 1 ? args.slice(1) : [...connection.subscribed[space].keys()];
    for (const name of names) {
      connection.port.subscriptions.unsubscribe(connection, space, name);
      confirm(connection, kind, space, name);
    }
    if (names.length === 0) confirm(connection, kind, space, null);
  };
}

const shared = {
  consistency: 'cluster',
  flags: ['pubsub', 'noscript', 'loading', 'stale'],
  complexity: 'O(N) where N is the number of names',
} as const;

/**
 * Declares a subscribe command and its unsubscribe command. `word` names their argument in the usage string,
 * and `what` names it in the summary.
 */
function pair(
  prefix: string,
  space: Space,
  word: string,
  what: string,
  since: string,
): [LocalSpec, LocalSpec] {
  return [
    {
      ...shared,
      name: `${prefix}subscribe`,
      channels: space === 'patterns' ? 'patterns' : 'all',
      arity: -2,
      usage: `<${word}> [<${word}> ...]`,
      summary: `Subscribes to ${what}`,
      since,
      ...(space === 'shards' ? { keys: ALL_KEYS, keyUse: 'not_key' as const } : {}),
      ...subscribe(`${prefix}subscribe`, space),
    },
    {
      ...shared,
      name: `${prefix}unsubscribe`,
      unsubscribes: true,
      arity: -1,
      usage: `[<${word}> ...]`,
      summary: `Unsubscribes from ${what}, or from all of them`,
      since,
      ...(space === 'shards' ? { keys: ALL_KEYS, keyUse: 'not_key' as const } : {}),
      run: unsubscribe(`${prefix}unsubscribe`, space),
    },
  ];
}

/** Clients of a Redis Cluster add up the replies of all nodes, so there each node reports only its own. */
function viewOf({ clusterEnabled, port }: ClientConnection): SubscriptionView {
  return clusterEnabled ? port.subscriptions : port.subscriberCounts;
}

/** Replies with the names that match, sorted so that the order of subscription does not matter. */
function replyMatching(names: Iterable<string>, pattern: string | undefined, reply: ReplyWriter): void {
  const filter = new NameFilter({ format: FORMAT_MAX, extraSteps: 0 }, pattern ?? '*');
  // As in Redis, `*` does not match the empty name.
  const found = [...names].filter((name) => filter.matches(name) && (name !== '' || pattern !== '*'));
  if (filter.error === null) writeValue(reply, found.sort());
  else reply.error(filter.error);
}

function replyCounts(
  connection: ClientConnection,
  space: Space,
  names: readonly string[],
  reply: ReplyWriter,
): void {
  // An array in RESP3, too, as in Redis.
  reply.array(2 * names.length);
  for (const name of names) {
    reply.bulk(name);
    reply.integer(viewOf(connection).count(space, name));
  }
}

const about = {
  consistency: 'cluster',
  flags: ['pubsub', 'loading', 'stale'],
  differs: 'Covers all nodes with --cluster-enabled no; otherwise this node, as in Redis Cluster.',
  complexity: 'O(N) where N is the number of channels',
} as const;

export const pubsubCommands: readonly LocalCommand[] = [
  ...localCommands('pubsub', [
    ...pair('', 'channels', 'channel', 'channels', '2.0.0'),
    ...pair('p', 'patterns', 'pattern', 'patterns of channel names', '2.0.0'),
    ...pair('s', 'shards', 'shardchannel', 'shard channels', '7.0.0'),
  ]),
  container(
    'pubsub',
    {
      name: 'pubsub',
      summary: 'Groups subcommands that inspect subscriptions',
      since: '2.8.0',
    },
    withDefaults(about, [
      {
        name: 'channels',
        usage: '[<pattern>]',
        arity: -2,
        summary: 'Lists the channels with subscribers.',
        since: '2.8.0',
        run: (connection, args, reply) => replyMatching(viewOf(connection).names('channels'), args[2], reply),
      },
      {
        name: 'numsub',
        usage: '[<channel> ...]',
        arity: -2,
        summary: 'Returns the number of subscribers of each channel, without those of patterns.',
        since: '2.8.0',
        run: (connection, args, reply) => replyCounts(connection, 'channels', args.slice(2), reply),
      },
      {
        name: 'numpat',
        arity: 2,
        summary: 'Returns the number of patterns with subscribers.',
        since: '2.8.0',
        complexity: 'O(N) where N is the number of patterns',
        run: (connection, _args, reply) => reply.integer(viewOf(connection).patterns),
      },
      {
        name: 'shardchannels',
        usage: '[<pattern>]',
        arity: -2,
        summary: 'Lists the shard channels with subscribers.',
        since: '7.0.0',
        run: (connection, args, reply) => replyMatching(viewOf(connection).names('shards'), args[2], reply),
      },
      {
        name: 'shardnumsub',
        usage: '[<shardchannel> ...]',
        arity: -2,
        summary: 'Returns the number of subscribers of each shard channel.',
        since: '7.0.0',
        run: (connection, args, reply) => replyCounts(connection, 'shards', args.slice(2), reply),
      },
    ]),
  ),
];
