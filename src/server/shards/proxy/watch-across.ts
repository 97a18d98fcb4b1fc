/**
 * Runs a WATCH whose keys are in several shards. The versions need not be of one point in time: a key that
 * changes after its version was fetched fails the transaction, as if the WATCH had taken effect then.
 */
import { ByteReader } from '../../../store/base/bytes.ts';
import type { Watch } from '../../../store/command.ts';
import { writeEncodedReply } from '../../../store/encoding/encoded-reply.ts';
import { noReply, type ReplyWriter } from '../../../store/reply.ts';
import { keySlot } from '../../../store/slots/slot.ts';
import { ClientDelegate, type ClientWrapper } from '../../engine/client-delegate.ts';
import type { Request } from '../../engine/request.ts';
import { isError } from '../../transactions/split-replies.ts';
import type { RemoteShards } from '../map/remote-shards.ts';
import type { ShardClient } from './shard-client.ts';

/** Keeps the versions from the client until all shards have sent theirs. */
class VersionCollector extends ClientDelegate implements ClientWrapper {
  // Its requests have buffered replies, so their relays handle all other outcomes.
  readonly repeated = undefined;
  readonly elsewhere = undefined;
  readonly order = undefined;
  readonly takeBack = undefined;
  readonly isCongested = undefined;
  readonly postpones = undefined;
  readonly replyLimit = undefined;
  readonly unknown = undefined;
  readonly lost = undefined;
  readonly reply: ReplyWriter = noReply;
  readonly found: (readonly Watch[])[] = [];

  watched(watches: readonly Watch[]): void {
    this.found.push(watches);
  }

  settled(): void {}

  refused(): void {}
}

/**
 * Writes the reply and resolves to true, or to false if a shard is unavailable. `since`: the current time.
 */
export async function watchAcrossShards(
  { remoteShards, shardClient }: { readonly remoteShards: RemoteShards; readonly shardClient: ShardClient },
  request: Request & { kind: 'watch' },
  since: number,
): Promise<boolean> {
  const client = new VersionCollector(request.client);
  for (let pending = request.keys; ; ) {
    const groups = [...Map.groupBy(pending, (key) => remoteShards.ownerOf(keySlot(key)))];
    const replies = await Promise.all(
      groups.map(([shard, keys]) => shardClient.send(shard, { ...request, client, keys }, 'shared')),
    );
    const error = replies.filter((reply) => reply !== null).find(isError);
    if (error !== undefined) {
      writeEncodedReply(new ByteReader(error), request.client.reply);
      return true;
    }
    const notRun = groups.filter((_, at) => replies[at] === null);
    if (notRun.length === 0) break;
    const retries = await Promise.all(notRun.map(([shard]) => shardClient.backOff(shard, since)));
    if (retries.includes(false)) return false;
    pending = notRun.flatMap(([, keys]) => keys);
  }
  request.client.watched?.(client.found.flat());
  request.client.reply.ok();
  return true;
}
