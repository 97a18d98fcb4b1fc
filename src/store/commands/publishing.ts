/**
 * PUBLISH and SPUBLISH. Messages go through the log, so subscribers on all nodes receive them in the same
 * order.
 */
import type { DataCommand } from '../command.ts';
import { NO_KEYS, ONE_KEY } from './positions.ts';
import { perArgument } from '../estimate.ts';
import { commandsOf, type DataRow } from './rows.ts';

function publish(name: string, since: string, sharded: boolean, differs: string): DataRow {
  return {
    name,
    direct: 'bounded',
    arity: 3,
    // The time depends on the node's subscribers and patterns, so only a measurement can tell it.
    estimate: perArgument(100),
    replyVaries: true,
    ...(sharded ? { lockedKeys: () => [] } : { anywhere: true, isPreparable: true }),
    channels: 'first',
    flags: ['pubsub', 'loading', 'stale', 'fast', 'may_replicate'],
    keys: sharded ? ONE_KEY : NO_KEYS,
    keyUse: 'not_key',
    usage: `<${sharded ? 'shard' : ''}channel> <message>`,
    summary: `Sends a message to a ${sharded ? 'shard ' : ''}channel and returns the number of its receivers`,
    differs,
    since,
    complexity: 'O(N + M) where N is the number of subscribers and M that of patterns',
    run(context, args, reply) {
      const [, channel = '', message = ''] = args;
      context.publish(channel, message, sharded, reply);
    },
  };
}

export const publishingCommands: readonly DataCommand[] = commandsOf('pubsub', [
  publish(
    'publish',
    '2.0.0',
    false,
    'Messages go through the log: subscribers on all nodes see the same order.',
  ),
  publish('spublish', '7.0.0', true, 'See PUBLISH.'),
]);
