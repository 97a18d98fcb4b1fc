/** Lets Redis clients read the versions that HTTP clients get in headers. */
import type { DataCommand } from '../command.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { replyFields } from '../reply.ts';
import { commandsOf } from './rows.ts';

export const versionCommands: readonly DataCommand[] = commandsOf('generic', [
  {
    name: 'kvorum.version',
    arity: 2,
    flags: ['readonly', 'fast'],
    keyUse: 'RO',
    usage: '<key>',
    summary: 'Returns the numbers of the writes that last changed a key and that created it',
    since: '7.0.0',
    complexity: 'O(1)',
    clusterVersion: FORMAT_OF.createVersions,
    run({ keyspace, now }, [, key = ''], reply) {
      const entry = keyspace.find(key, now);
      if (entry === undefined) return reply.bulk(null);
      reply.map(2);
      replyFields(reply, { version: keyspace.versionOf(entry), createVersion: entry.createVersion });
    },
  },
]);
