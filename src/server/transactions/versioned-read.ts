/**
 * Reads from several shards without locks. The first round fetches the versions of the keys. The second round
 * reads in each shard, in a transaction that watches those versions. If no watch fails, every key had its
 * value throughout, so all replies were valid at one point in time: between the two rounds.
 */
import { ByteReader } from '../../store/base/bytes.ts';
import { keysOf } from '../../store/command.ts';
import type { Client } from '../engine/request.ts';
import { type Participants, readHead } from './participants.ts';
import { partsOf } from './parts.ts';
import type { Plan } from './plan.ts';

/**
 * Resolves to the reply, or to `changed` if a key has changed meanwhile. Resolves to null after any other
 * failure, which a transaction then handles.
 */
export async function readWithoutLocks(
  participants: Participants,
  plan: Plan,
  client: Client,
): Promise<Uint8Array | 'changed' | null> {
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
  const results = await Promise.all(
    Array.from(parts, async ([shard, part], at) => {
      const reply = await participants.send(shard, part.request(client, versions[at] ?? []), 'shared');
      if (reply === null) return 'failed';
      const reader = new ByteReader(reply);
      const { type } = readHead(reader);
      if (type !== 'array') return type === 'error' ? 'failed' : 'changed';
      part.place(part.readReplies(reader, reply), replies);
      return 'read';
    }),
  );
  if (results.includes('failed')) return null;
  if (results.includes('changed')) return 'changed';
  const last = steps.next(replies);
  return last.done === true ? last.value.reply : null;
}
