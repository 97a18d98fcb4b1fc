/**
 * Reads from several shards without locks. The first round fetches the versions of the keys. The second round
 * reads in each shard, in a transaction that watches those versions. If no watch fails, every key had its
 * value throughout, so all replies were valid at one point in time: between the two rounds.
 *
 * A read takes locks after all if its keys keep changing. So does a read-only transaction that has a WATCH, a
 * script or a command without keys.
 */
import { ByteReader } from '../../store/base/bytes.ts';
import { keysOf } from '../../store/command.ts';
import type { Client } from '../engine/request.ts';
import { errorCodeOf } from '../errors.ts';
import { BUFFERED_REPLY_BYTES_MAX } from '../routing/leader.ts';
import { crossShardReplyTooLong, type GatheredReplies } from './gathered-replies.ts';
import { type Participants, readHead } from './participants.ts';
import { partsOf } from './parts.ts';
import type { Plan } from './plan.ts';

/**
 * Resolves to the reply, or to `changed` if a key has changed meanwhile, or to `withheld` if the replies need
 * a reservation. Resolves to null after any other failure, which a transaction then handles.
 */
export async function readWithoutLocks(
  participants: Participants,
  plan: Plan,
  client: Client,
  gathered: GatheredReplies,
): Promise<Uint8Array | 'changed' | 'withheld' | { readonly error: string } | null> {
  const steps = plan.steps();
  const first = steps.next();
  if (first.done === true) return null;
  const parts = partsOf(first.value, (slot) => participants.ownerOf(slot));
  const versions = await Promise.all(
    Array.from(parts, ([shard, { pieces }]) => {
      const read = pieces.flatMap(({ command, args, database }) =>
        keysOf(command, args).map((key) => ({ key, database })),
      );
      return participants.versions(shard, read);
    }),
  );
  if (!versions.every((each) => each !== null)) return null;
  const replies = Array.from<Uint8Array>({ length: first.value.length });
  gathered.beginRound();
  const results = await Promise.all(
    Array.from(parts, async ([shard, part], at) => {
      const reply = await participants.send(
        shard,
        part.request(client, versions[at] ?? []),
        'shared',
        gathered,
      );
      if (reply === null) return 'failed';
      const reader = new ByteReader(reply);
      const { type, text } = readHead(reader);
      if (type === 'error' && errorCodeOf(text) === 'TOOLONG') return 'tooLong';
      if (type !== 'array') return type === 'error' ? 'failed' : 'changed';
      part.insertReplies(part.readReplies(reader, reply), replies);
      return 'read';
    }),
  );
  const error = gathered.rejection(replies.length);
  if (error !== null) return { error };
  if (gathered.isExceeded && !gathered.isGranted) return 'withheld';
  if (results.includes('tooLong')) return { error: crossShardReplyTooLong(BUFFERED_REPLY_BYTES_MAX) };
  if (results.includes('failed')) return null;
  if (results.includes('changed')) return 'changed';
  const last = steps.next(replies);
  if (last.done !== true) return null;
  const { reply } = last.value;
  return reply.length > BUFFERED_REPLY_BYTES_MAX ? { error: crossShardReplyTooLong(reply.length) } : reply;
}
